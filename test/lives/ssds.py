"""What happens to nodes with SSDs. The promises are those of net/docs/memory.md."""
import contextlib
import os
import pathlib
import random
from typing import Any

from nodes import info, until

FOLDER = 'ssd'  # in a node's dir
DAMAGE_EVERY_BYTES = 5000
TOUCH = "return #(redis.call('DUMP', KEYS[1]) or '')"


def with_ssd(life: Any) -> list[Any]:
    return [node for node in life.nodes if node.has_ssd]


def files(node: Any) -> list[pathlib.Path]:
    return sorted(pathlib.Path(node.data, FOLDER).glob('anneal-ssd.*'))


def warm_restart(life: Any, rng: random.Random) -> None:
    """Nothing is written while the node is away. So it must find its values in its files, and not fetch them."""
    node = rng.choice(with_ssd(life))
    life.rest_users()
    life.sync()
    node.ask('DEBUG', 'EVICT')
    node.stop()
    node.start()
    life.sync()
    until(life.patience_s, lambda: info(node)['ssd_state'] == 'ok', lambda: f'the SSD of {node.name} is {info(node)["ssd_state"]}')
    found, fetched = (int(info(node)[name]) for name in ('ssd_found_keys', 'gossip_fetches_answered'))
    life.note(f'{node.name} has found {found} keys in its files, and fetched {fetched}')
    if fetched:
        raise RuntimeError(f'the restart is cold: {life.notes[-1][1]}')


def files_damaged(life: Any, rng: random.Random) -> None:
    """Under a node that runs. With an object store it may meet all nodes at once."""
    nodes = with_ssd(life) if life.plan.store and life.plan.ssds_have_room and rng.random() < 0.7 else [rng.choice(with_ssd(life))]
    for node in nodes:
        node.note_outage('damage')
        life.note(f'the files of {node.name} are damaged')
        for path in files(node):
            with contextlib.suppress(FileNotFoundError), path.open('r+b') as f:
                for at in range(rng.randrange(DAMAGE_EVERY_BYTES), path.stat().st_size - 8, DAMAGE_EVERY_BYTES):
                    os.pwrite(f.fileno(), rng.randbytes(8), at)
    life.go_on(2)
    for node in nodes:
        scrub(life, node)


def scrub(life: Any, node: Any) -> None:
    """Damage is noticed when a record is read. So the operator reads all keys, before a further fault takes the last good copy."""
    def is_done() -> bool:
        commands = [words for db, key in left for words in (['SELECT', db], ['EVAL', TOUCH, 1, key])]
        left[:] = [place for place, reply in zip(left, node.ask_all(commands)[1::2]) if not isinstance(reply, int)]
        return not left

    keys = {op.key for op in life.ops}
    left = sorted((int(key.split(':')[1]) if key.startswith(('record:', 'article:')) else 0, key) for key in keys)
    node.ask('DEBUG', 'EVICT')
    until(life.patience_s, is_done, lambda: f'{node.name} cannot read {left[:5]}')


def files_removed(life: Any, rng: random.Random) -> None:
    """While the node is down, all or about half of them. Its dir stays."""
    node, share = rng.choice(with_ssd(life)), rng.choice((0.5, 1))
    rng.choice((node.stop, node.kill))()
    node.note_outage('damage')
    for path in files(node):
        if rng.random() < share:
            path.unlink()
    node.start()


def draw(rng: random.Random) -> list[Any]:
    return rng.sample((warm_restart, files_removed, files_damaged), 2)
