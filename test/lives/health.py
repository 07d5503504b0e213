"""Judges the health conditions both ways, by the log files: a fault that clients feel for 15 s shows, and each condition has a fault."""
import collections
import datetime
import math
import re
import time

from shared import by
from nodes import info, until

FELT_S = 15
GAP_S = 5  # errors that are further apart belong to two faults
AFTER_S = 10  # a condition may begin so long after its fault has ended

Span = collections.namedtuple('Span', 'name began ended')

# The kinds of faults that explain a condition. A life gives no cause for any other condition.
CAUSES = {'not_serving': 'start outage overload', 'refused_writes': 'errors disk', 'no_leader': 'start outage overload stall',
          'leaf_offline': 'uplink outage', 'leaf_blocked': 'uplink outage overload', 'failing_saves': 'disk',
          'failing_ssd': 'errors', 'failing_commands': 'errors start outage uplink', 'failing_join': 'outage', 'members_down': 'outage',
          'voters_down': 'outage overload lost_voter', 'region_behind': 'outage overload', 'store_behind': 'store disk outage stall',
          'waiting_rule': 'start outage rule', 'dropped_fills': 'outage overload',
          'differing_options': 'rule outage'}


def conditions_in(log, offset_s, ends=()):
    """`offset_s` is the wall clock less the monotonic one. `ends` has the times at which the node's processes ended."""
    lines = [(name, datetime.datetime.fromisoformat(stamp + '+00:00').timestamp() - offset_s, rest == ':')
             for stamp, name, rest in re.findall(r'^(\S+)Z # health: (\w+)(:| has ended)', log, re.M)]
    return [Span(name, at, min([t for other, t, _ in lines if other == name and t > at] + [t for t in ends if t > at] + [math.inf]))
            for name, at, begins in lines if begins]


def runs_of(times):
    runs = []
    for at in sorted(times):
        began = runs.pop().began if runs and at - runs[-1].ended <= GAP_S else at
        runs.append(Span('errors', began, at))
    return runs


def overlap(spans, began, ended):
    return [span for span in spans if span.began <= ended and began <= span.ended]


def judge_node(name, shown, felt, faults, verdict):
    """A stall of the machine or a freeze gives the node more time, but it must show the fault while that lasts."""
    for fault in (span for span in felt if span.ended - span.began >= FELT_S):
        held_s = sum(min(span.ended, fault.ended) - max(span.began, fault.began)
                     for span in overlap(faults, fault.began, fault.began + FELT_S) if span.name in ('stall', 'freeze'))
        if (due := fault.began + FELT_S + held_s) <= fault.ended:
            verdict.check('a long fault shows', overlap(shown, fault.began, due), 'fault not shown', name, fault)
    for span in shown:
        near = {fault.name for fault in overlap(felt + faults, span.began - AFTER_S, span.began)}
        verdict.check('a condition has a cause', near & set(CAUSES.get(span.name, '').split()), 'condition without a cause', name, span)
    return verdict


def judge(life, verdict):
    offset_s = time.time() - time.monotonic()
    faults = life.troubles + [Span('rule', *span) for span in life.rule_changes]
    faults += [Span('outage', outage.began, outage.ended) for outage in life.outages]
    faults += [Span('stall', *span) for span in life.stalls] + [Span('overload', *span) for span in life.overloads]
    faults += [Span('start', start.began, min([sync.done for sync in life.syncs if sync.done > start.began] + [math.inf]))
               for start in life.cluster.starts()]
    forgotten = [outage for outage in life.outages if outage.how == 'forgotten']  # the operator knows of that partition
    errors = dict(by(lambda op: op.leaf or op.start, [op for op in life.ops if op.refused]))
    for node in life.nodes:
        starts = [start for start in life.cluster.starts() if start.node == node.name]
        felt = []
        for start in starts:
            felt += runs_of([op.done for op in errors.get(start, ())] + [sent for sent, _ in start.refusals])
            felt += [cut for cut in life.troubles if cut.name == 'partition' and start.began < cut.began and cut.ended < start.ended]
        felt = [span for span in felt if span.name != 'partition' or not overlap(forgotten, span.began, span.ended)]
        frozen = [Span('freeze', o.began, o.ended) for o in life.outages if o.how == 'freeze' and node.name in o.away]
        with open(f'{node.dir}/log', errors='replace') as log:
            judge_node(node.name, conditions_in(log.read(), offset_s, [start.ended for start in starts]), felt, faults + frozen, verdict)
    for leaf in life.edge.leaves if life.edge else ():
        felt = [run for start, ops in errors.items() if start.node == leaf.name for run in runs_of(op.done for op in ops)]
        own = [Span('uplink', *span) for span in leaf.troubles]
        judge_node(leaf.name, conditions_in(leaf.server.output(), offset_s, leaf.ends), felt, faults + own, verdict)


def shown_by(node):
    return {name[7:] for name, value in info(node).items() if name.startswith('health_') and value != '0'}


def await_healthy(life):
    def shown():
        return {node.name: names for node in life.nodes + (life.edge.leaves if life.edge else []) if (names := shown_by(node))}

    until(life.patience_s, lambda: not shown(), lambda: f'a healthy cluster shows {shown()}')
