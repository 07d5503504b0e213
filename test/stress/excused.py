"""The excuses of a stress run, and how often judge.py has needed them. Each name has a row in test/hunt/excuses.md."""
from judge import History, acknowledged, by, found_nothing, judge, lost_to_earlier, refused, survivors

NAMES = ('write-lost-by-kill', 'write-lost-by-stop', 'write-lost-with-disk', 'empty-delete-undone', 'stop-reports-lost-writes',
         'loading', 'request-unanswered', 'earlier-set-wins', 'counter-read-unchecked', 'counter-falls-after-restart',
         'final-state-read-again', 'rss-under-sanitizer', 'no-network-faults')


def why_unsure(write):
    if found_nothing(write):
        return 'empty-delete-undone'
    if write.start.log:
        return 'write-lost-with-disk'
    return 'write-lost-by-stop' if write.start.how == 'stop' else 'write-lost-by-kill'


def count_losses(history, node, tally):
    """Judges the final values again, as if more and more of the acknowledged writes had to survive."""
    writes, sure = [op for op in history.ops if op.kind in ('add', 'put', 'cut', 'set', 'del')], survivors(history)
    for name, ops in by(lambda op: op.name, writes):
        def find_faults():
            due = {op for op in ops if op in sure or (acknowledged(op) and not tally.allows(why_unsure(op)))}
            return judge(History(ops, history.starts, {'any': node}), due)

        tally.count_needed(find_faults)
        tally.count('earlier-set-wins', bool(lost_to_earlier(node.values.get(name), ops, sure)))


def count_counter_reads(ops, tally):
    """`ops` are all requests for one counter."""
    if any(op.kind == 'add' and op.value < 0 for op in ops):
        tally.count('counter-read-unchecked', sum(op.kind == 'sum' and acknowledged(op) for op in ops))
        return
    shown = dict(by(lambda op: (op.start.node, op.start.number), filter(acknowledged, ops)))
    for (node, number), before in shown.items():
        if after := shown.get((node, number + 1)):
            tally.count('counter-falls-after-restart', min(op.reply for op in after) < max(op.reply for op in before))


def count(history, tally):
    tally.count('loading', sum(refused(op) and op.reply.startswith('LOADING') for op in history.ops))
    tally.count('request-unanswered', sum(op.done is None for op in history.ops))
    count_losses(history, next(iter(history.nodes.values())), tally)
    for _, ops in by(lambda op: op.name, [op for op in history.ops if op.kind in ('add', 'sum')]):
        count_counter_reads(ops, tally)
