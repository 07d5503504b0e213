"""A bad day for machines and their store. The promises are those of net/docs/backup.md, cluster.md and memory.md."""
import concurrent.futures
import threading
import time

import absences
import ssds
from nodes import until


def draw(plan):
    starts = [node_starts_behind] * (not any(plan.limits) and not plan.has_groups)
    return [all_stop_beside_slow_store] * plan.store + [ssd_nodes_replaced_in_turn] * (sum(plan.ssds) > 1) + starts


def node_starts_behind(life, rng):
    """A node's first answer has the writes that its peers took before it started. So a new node in a partition gives none."""
    def first_answer():
        reply = node.ask('EXISTS', *keys)
        return [] if 'LOADING' in str(reply) else [reply]

    node = rng.choice(life.nodes)
    peers, keys = life.others([node]), [f'before-start:{n}' for n in range(500)]
    is_new = life.cluster.network.apart and not life.plan.store and not life.seats and rng.random() < 0.7
    if is_new:
        life.order(node, 'ANNEAL', 'LEAVE', again_on='send ANNEAL LEAVE again')
    node.stop(has_left=is_new)
    life.order(peers[0], 'MSET', *(word for key in keys for word in (key, 1)))
    until(life.patience_s, lambda: all(peer.ask('EXISTS', *keys) == len(keys) for peer in peers),
          lambda: 'a write does not reach all nodes')
    if is_new:
        node.wipe()
        life.begin_cut([node])
    node.start()
    answer = []
    if is_new:
        with life.trouble('partition'):
            end = time.monotonic() + 8
            while not (answer := first_answer()) and time.monotonic() < end:
                life.go_on(0.2)
        life.cluster.set_rules({})
    found, = answer or until(life.patience_s, first_answer, lambda: f'{node.name} does not serve')
    if found != len(keys):
        raise RuntimeError(f'{node.name} serves after its start with {found} of the {len(keys)} keys that its peers had before')
    peers[0].ask('DEL', *keys)


def all_stop_beside_slow_store(life, rng):
    """The store is back within shutdown-timeout. So each exit code must be 0, and no write may be lost."""
    with life.trouble('store'):
        end = threading.Timer(rng.uniform(3, 5), absences.refuse_all_writes(life))
        life.go_on(2)
        life.rest_users()
        end.start()
        with concurrent.futures.ThreadPoolExecutor(len(life.nodes)) as pool:
            list(pool.map(lambda node: node.stop(), life.nodes))
        end.join()
        for node in life.nodes:
            node.start()


def ssd_nodes_replaced_in_turn(life, rng):
    """As in a rolling update of machines. The operator waits for nothing but /readyz."""
    for node in ssds.with_ssd(life):
        life.order(node, 'ANNEAL', 'LEAVE', again_on='send ANNEAL LEAVE again')
        node.stop(has_left=True)
        node.wipe()
        node.start()
        if life.seats:
            life.seats.fill()  # a new machine is not ready before it has its vote
        until(life.patience_s, node.is_ready, lambda: 'a new node with an SSD does not get ready')
