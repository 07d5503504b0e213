"""A bad day for machines and their store. The promises are those of net/docs/backup.md and memory.md."""
import concurrent.futures
import threading

import absences
import ssds
from nodes import until


def draw(plan):
    return [all_stop_beside_slow_store] * plan.store + [ssd_nodes_replaced_in_turn] * (sum(plan.ssds) > 1)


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
