"""A tenant keeps all its keys under one hash tag. Its shard is so large that a node catches up on it in slices."""
from nodes import until

KEYS = [f'{{tenant}}:{n}' for n in range(30000)]
DELETED, REWRITTEN = KEYS[::3], KEYS[1::3] + KEYS[2::3]
LOGGED_OUT = REWRITTEN[::100]


def text(reply):
    return reply.decode() if isinstance(reply, bytes) else reply


def expect(node, commands, wanted):
    for command, reply, value in zip(commands, node.ask_all(commands), wanted):
        if text(reply) != value:
            raise RuntimeError(f'{node.name} answers {" ".join(command)} with {reply}, and not with {value}')


def write(node, keys, value):
    expect(node, [['SET', key, value] for key in keys], ['OK'] * len(keys))


def delete(node, keys):
    expect(node, [['DEL', key] for key in keys], [1] * len(keys))


def large_shard_catches_up(life, rng):
    """Users delete keys on the returning node as soon as it shows their new values, which may be in the middle of its merge."""
    def change_all():
        delete(writer, DELETED)
        write(writer, REWRITTEN, 'new')

    node, writer = rng.sample(life.nodes, 2)
    write(writer, KEYS, 'old')
    life.sync()
    life.cut_off([node], 3, change_all)
    for key in LOGGED_OUT:
        until(life.patience_s, lambda: text(node.ask('GET', key)) == 'new', lambda: f'{node.name} does not get {key}')
        delete(node, [key])
    life.sync()
    kept = set(REWRITTEN) - set(LOGGED_OUT)
    for other in life.nodes:
        expect(other, [['GET', key] for key in KEYS], ['new' if key in kept else None for key in KEYS])
    delete(writer, sorted(kept))
