"""The events of a cluster with voters."""
import math
import os
import time

from apps.records import AT_TIMES_DECIDED
from nodes import info, until

# These keys go to the voters and back: counters, sets, sessions of all types with their revocations, and cold records.
MOVED = ('ledger:', 'sess:', 'login:', *AT_TIMES_DECIDED)
PROBE = 'lock:probe'


def draw(rng):
    return rng.sample((rule_changes, voters_restart_in_turn), rng.randint(1, 2))


def decide(life, prefixes):
    """A command cannot have keys of both kinds. So its reply tells which rule a node follows."""
    def states():
        return {node.name: (info(node)['decided_rule'], node.ask('SUNION', PROBE, MOVED[0] + 'probe')) for node in life.nodes}

    def is_settled():
        return all(state == 'settled' and (reply == [] if prefixes else 'both kinds' in reply) for state, reply in states().values())

    rule = ' '.join((life.plan.decided_keys, *prefixes))
    life.note(f'decided-keys {rule}')
    for node in life.nodes:
        life.order(node, 'CONFIG', 'SET', 'decided-keys', rule)
    until(life.patience_s, lambda: life.check() or is_settled(), lambda: f'the rule does not become "{rule}": {states()}')


def rule_changes(life, rng):
    """Users go on, and the judges of their applications must find nothing amiss."""
    life.rule_changes.append([time.monotonic(), math.inf])
    decide(life, MOVED)
    life.go_on(rng.uniform(1, 3))
    life.read_everywhere([key for app in life.applications.values() for key in app.watched() if key.startswith(MOVED)])
    decide(life, ())
    life.rule_changes[-1][1] = time.monotonic()


def expect_majority(life, node):
    until(life.patience_s, lambda: life.check() or node.ask('SET', PROBE, 1, 'PX', 1) == 'OK',
          lambda: f'the restart has taken the majority: {node.ask("ANNEAL", "VOTERS")}')


def voters_restart_in_turn(life, rng):
    """The operator waits for nothing but /readyz. Some voters lose their Raft log. While each is down, the others must decide."""
    for node in rng.sample(life.seats.voters, life.plan.voters):
        node.stop()
        expect_majority(life, rng.choice(life.others([node])))
        if rng.random() < 0.5:
            life.note(f'{node.name} loses anneal-votes')
            os.remove(os.path.join(node.data, 'anneal-votes'))
        node.start()
        until(life.patience_s, node.is_ready, lambda: f'{node.name} does not get ready')
