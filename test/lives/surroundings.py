"""Trouble around a node that lasts long enough for the health conditions. It costs no acknowledged write."""
import glob
import os
import resource
import time

import absences
import health
from nodes import until


def draw(rng, plan):
    """A node with a full disk also refuses what groups, leaves and voters bring it, and their judges expect no MISCONF."""
    may_fill = any(plan.logs) and not (plan.has_groups or plan.has_leaves or plan.voters or plan.has_small_nodes or plan.regions)
    return [disk_fills] * may_fill + [rng.choice([long_partition] + [log_removed] * any(plan.logs))] * (rng.random() < 0.5)


def long_partition(life, rng):
    absences.keep_apart(life, *absences.two_fellows(life, rng), health.FELT_S + 1)


def log_removed(life, rng):
    def files(kind):
        return set(glob.glob(f'{node.data}/anneal-{kind}.0*'))

    node = rng.choice([node for node in life.nodes if node.policy])
    node.pause()
    logs = files('log')
    for path in logs:
        os.remove(path)
    node.resume()
    until(life.patience_s, lambda: any(path[-20:] > max(logs)[-20:] for path in files('checkpoint')), lambda: 'the log is not replaced')
    life.go_on(1)
    node.kill()
    node.start()


def disk_fills(life, rng):
    """The balancer sends the users elsewhere, and the node goes on getting their writes."""
    def set_room(most):
        resource.prlimit(node.server.pid(), resource.RLIMIT_FSIZE, (most, resource.RLIM_INFINITY))

    node = rng.choice([node for node in life.nodes if node.policy])
    life.rest_users()
    life.send_users_to(life.others([node]))
    with life.trouble('disk'):
        began = time.monotonic()
        set_room(0)
        until(life.patience_s, lambda: 'refused_writes' in health.shown_by(node), lambda: f'{node.name} hides its full disk')
        life.go_on(rng.uniform(0, 5))
        set_room(resource.RLIM_INFINITY)
        life.full_disks.append((began, time.monotonic()))
        until(life.patience_s, node.is_ready, lambda: f'{node.name} takes no writes, although there is room')
        if 'failing_saves' in health.shown_by(node):
            life.order(node, 'SAVE')
    life.send_users_to(life.nodes)
    life.go_on(1)
    node.kill()
    node.start()
