"""The excuses of a stress run, and how often judge.py has needed them. Each name has a row in test/hunt/excuses.md."""
from judge import History, acknowledged, by, found_nothing, judge, lost_to_earlier, survivors

NAMES = ('write-lost-by-kill', 'write-lost-with-disk', 'empty-delete-undone', 'earlier-set-wins', 'counter-falls-after-restart',
         'final-state-read-again', 'rss-under-sanitizer', 'no-network-faults')


def why_unsure(write):
    if found_nothing(write):
        return 'empty-delete-undone'
    return 'write-lost-with-disk' if write.start.log else 'write-lost-by-kill'


def count_losses(history, node, tally):
    """Judges the final values again, as if more and more of the acknowledged writes had to survive."""
    writes, sure = [op for op in history.ops if op.kind in ('add', 'put', 'cut', 'set', 'del')], survivors(history)
    promised = {op for op in writes if acknowledged(op) and not op.start.exit_code}  # an exit code has reported the loss of the others
    for name, ops in by(lambda op: op.name, writes):
        def find_faults():
            due = {op for op in ops if op in sure or (op in promised and not tally.allows(why_unsure(op)))}
            return judge(History(ops, history.starts, {'any': node}), due)

        tally.count_needed(find_faults)
        tally.count('earlier-set-wins', bool(lost_to_earlier(node.values.get(name), ops, sure)))


def count_counter_reads(ops, tally):
    """`ops` are all requests for one counter."""
    if any(op.kind == 'add' and op.value < 0 for op in ops):
        return
    shown = dict(by(lambda op: (op.start.node, op.start.number), filter(acknowledged, ops)))
    for (node, number), before in shown.items():
        if after := shown.get((node, number + 1)):
            tally.count('counter-falls-after-restart', min(op.reply for op in after) < max(op.reply for op in before))


def count(history, tally):
    count_losses(history, next(iter(history.nodes.values())), tally)
    for _, ops in by(lambda op: op.name, [op for op in history.ops if op.kind in ('add', 'sum')]):
        count_counter_reads(ops, tally)
