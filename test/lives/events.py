"""What happens to a cluster. An event is a function of a Life and random numbers. It returns when all nodes run and can hear each
other again, and takes the data of at most one node between two calls of life.sync, unless it waits for /readyz.
To add one, write it and name it in `draw`."""
import os
import signal
import threading
import time

from apps.ballast import COUNTER_S
from apps.sessions import TTL_S
from strays import Stray
from limits import Outage
from nodes import info, until

LONG_S = TTL_S + 6.5  # an absent node has seen sessions expire, and has had 5 s to act on it


def draw(rng, with_upgrade):
    """Each life has a long absence of a node without users, and a cut with users on the smaller side."""
    absence, cut = rng.choice((idle_node_frozen, idle_node_partitioned)), rng.choice((users_with_minority, users_on_both_sides))
    short = (restart, kill, new_machine, freeze, users_with_majority)
    if with_upgrade:
        return [rng.choice(short), rng.choice((upgrade, upgrade, upgrade_after_going_back)), rng.choice((absence, cut))]
    chosen = [absence, cut, *rng.sample(short, 2)]
    rng.shuffle(chosen)
    return chosen


def draw_for_members(rng, has_diskless):
    replaced = [node_without_disk_replaced] * (has_diskless and rng.random() < 0.5)
    return [stop_while_peers_stall, *replaced, rng.choice((copy_starts, misfit_knocks))]


def cluster_key_changes(life, rng):
    """In the three rounds of the manual, by SIGHUP. One node restarts meanwhile."""
    def changes():
        return [node.server.output().count('cluster-key-file has changed') for node in life.nodes]

    with open(life.cluster.key) as f:
        old, fresh = f.read().strip(), rng.randbytes(32).hex()
    rounds = [old, fresh], [fresh, old], [fresh]
    with_restart = rng.choice(rounds)
    for keys in rounds:
        with open(life.cluster.key, 'w') as f:
            f.write('\n'.join(keys))
        before = changes()
        for node in life.nodes:
            os.kill(node.server.pid(), signal.SIGHUP)
        until(life.patience_s, lambda: life.check() or all(a > b for a, b in zip(changes(), before)), lambda: 'SIGHUP changes no keys')
        life.go_on(0.3)
        if keys is with_restart:
            restart(life, rng)
    life.sync()


def stop_while_peers_stall(life, rng):
    """A node with users is stopped while its writes reach no peer. The stall ends within shutdown-timeout, so no write may be lost."""
    node = rng.choice(life.nodes)
    others = life.others([node])
    life.send_users_to([node])
    life.go_on(0.3)
    if life.cluster.network.apart and rng.random() < 0.5:
        life.begin_cut([node])
        end = threading.Timer(rng.uniform(1, 2), life.cluster.set_rules, [{}])
    else:
        for other in others:
            other.pause()
        end = threading.Timer(rng.uniform(1, 2), lambda: [other.resume() for other in others])
    end.start()
    try:
        life.go_on(0.7)
        node.stop()
    finally:
        end.join()
    node.start()


def node_without_disk_replaced(life, rng):
    """As a pod without a volume is. No operator tells the others, and they must not keep the dead member."""
    def dead():
        return {node.name: states for node in life.nodes if (states := set(node.member_states()) - {'self', 'up', 'left', 'gone'})}

    diskless = [node for node in life.nodes if not (node.policy or node.has_ssd or node.saves)]
    if not diskless:
        new_machine(life, rng)
        return
    node = rng.choice(diskless)
    node.kill()
    node.wipe()
    life.go_on(rng.uniform(0, 1))
    node.start()
    life.sync()
    until(2 * life.patience_s, lambda: life.check() or not dead(), lambda: f'dead members are kept: {dead()}')


def expect_refusal(life, stray, cause):
    """The stray process is not ready, and both sides name the cause. It stays for a while, and no member may lose its data by that."""
    def logs():
        return {'stray': cause in stray.server.output(), 'members': any(cause in node.server.output() for node in life.nodes)}

    def resets():
        return [info(node)['gossip_resets'] for node in life.nodes]

    before = resets()
    until(life.patience_s, lambda: life.check() or all(logs().values()), lambda: f'the logs that name "{cause}": {logs()}')
    life.go_on(4)
    if stray.is_ready() or resets() != before:
        raise RuntimeError(f'the stray process is ready, or members have resynced: {before}, then {resets()}')


def copy_starts(life, rng):
    """As from the image of a machine: a second process starts with the directory of a member that runs."""
    node = rng.choice(life.nodes)
    life.go_on(1)  # of two processes that start together, either may stay
    with Stray(node, rng.choice(life.others([node])), copies_data=True) as stray:
        expect_refusal(life, stray, 'another process' if life.plan.store else 'node id')  # the store refuses it first


def misfit_knocks(life, rng):
    """It has no object store, which would refuse it before any member could."""
    option, value = rng.choice((('cluster-name', 'other'), ('shards', 7)))
    with Stray(*rng.sample(life.nodes, 2), ['--' + option, value, '--object-store', '']) as stray:
        expect_refusal(life, stray, f'has {option}')


def restart(life, rng):
    node = rng.choice(life.nodes)
    node.stop()
    life.go_on(rng.uniform(0, 2))
    node.start()


def kill(life, rng):
    node = rng.choice(life.nodes)
    life.go_on(rng.uniform(0, 1))
    node.kill()
    life.go_on(rng.choice((0, 1, TTL_S + 1)))
    node.start()


def new_machine(life, rng):
    """A node leaves, or is lost and forgotten. A node with an empty disk gets its address."""
    node = rng.choice(life.nodes)
    if rng.random() < 0.5:
        life.order(node, 'ANNEAL', 'LEAVE', again_on='send ANNEAL LEAVE again')
        node.stop(has_left=True)
    else:
        node_id, other = info(node)['node_id'], rng.choice(life.others([node]))
        node.kill()
        life.forget(other, node_id)
        fellow = next(fellow for fellow in life.fellows(node) if fellow is not node)
        if 'members_in_grace' in info(fellow):  # else its group keeps expired keys for it
            life.forget(fellow, node_id, 'FINAL')
    node.wipe()
    life.go_on(rng.uniform(0, 1))
    node.start()


def large_nodes_restart_in_turn(life, rng):
    """The operator waits for nothing but /readyz. Two rounds, because a node may happen to copy all values from the other large one."""
    for node in 2 * [node for node in life.nodes if not life.plan.limits[node.i]]:
        node.stop()
        node.start()
        until(life.patience_s, node.is_ready, lambda: f'{node.name} does not get ready')


def counters_outgrow_small_nodes(life, rng):
    """With evict-everywhere, no write may get OOM. A node that deletes keys of large nodes for that must count them."""
    def deleted():
        return sum(int(info(node).get('evicted_keys_everywhere', 0)) for node in life.nodes)

    for node in life.nodes:
        node.options += ['--evict-everywhere', 'yes']
        life.order(node, 'CONFIG', 'SET', 'evict-everywhere', 'yes')
    ballast, before, began = life.applications['ballast'], deleted(), time.monotonic()
    ballast.outgrows = True
    life.go_on(rng.uniform(0.5, 1) * COUNTER_S)
    ballast.outgrows = False
    ballast.unfilled_bytes = life.plan.ordinary_bytes  # pages take the room of the counters that expire
    life.go_on(COUNTER_S + 2)
    life.sync()
    if deleted() > before:
        life.outages.append(Outage('outgrown', [], began))


def freeze(life, rng):
    """Requests that wait for the node run when it goes on."""
    node = rng.choice(life.nodes)
    node.pause()
    life.go_on(rng.uniform(1, TTL_S + 1))
    node.resume()


def idle_node_frozen(life, rng):
    node = rng.choice(life.nodes)
    life.send_users_to(life.others([node]))
    life.go_on(0.3)
    node.pause()
    life.go_on(LONG_S)
    node.resume()


def idle_node_partitioned(life, rng):
    node = rng.choice(life.nodes)
    life.send_users_to(life.others([node]))
    life.cut_off([node], LONG_S)


def minority(life, rng):
    """Less than half of the nodes, or one of two. Without networks of their own, nodes can only be cut off singly."""
    nodes = rng.sample(life.nodes, rng.randint(1, max(1, (len(life.nodes) - 1) // 2)))
    return nodes if life.cluster.network.apart else nodes[:1]


def users_with_minority(life, rng):
    nodes = minority(life, rng)
    life.send_users_to(nodes)
    life.cut_off(nodes, rng.choice((3, TTL_S + 1, LONG_S)))


def users_with_majority(life, rng):
    nodes = minority(life, rng)
    life.send_users_to(life.others(nodes))
    life.cut_off(nodes, rng.uniform(1, TTL_S + 1))


def users_on_both_sides(life, rng):
    life.cut_off(minority(life, rng), rng.uniform(2.5, TTL_S + 2))


def replace_program(life, nodes, program):
    for node in nodes:
        life.note(f'{node.name} gets {program}')
        node.stop()
        node.program = program
        node.start()
        life.sync()


def upgrade(life, rng):
    replace_program(life, rng.sample(life.nodes, len(life.nodes)), life.program)


def upgrade_after_going_back(life, rng):
    nodes = rng.sample(life.nodes, rng.randint(1, min(3, len(life.nodes))))
    old = nodes[0].program
    replace_program(life, nodes, life.program)
    replace_program(life, nodes, old)
    upgrade(life, rng)
