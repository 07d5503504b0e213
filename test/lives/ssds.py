"""What happens to nodes whose SSDs have room for all values. The promises are those of net/docs/ssd.md."""
import contextlib
import pathlib
import random
from typing import Any

from nodes import info, until

FOLDER = 'ssd'  # in a node's dir
DAMAGE_EVERY_BYTES = 5000
FETCHED_AT_MOST = 10  # keys, or a tenth of those found: some writes are on their way when the users leave


def with_ssd(life: Any) -> list[Any]:
    return [node for node in life.nodes if node.has_ssd]


def files(node: Any) -> list[pathlib.Path]:
    return sorted(pathlib.Path(node.data, FOLDER).glob('anneal-ssd.*'))


def warm_restart(life: Any, rng: random.Random) -> None:
    """Nothing is written while the node is away. So it must find its values in its files, and not fetch them."""
    node = rng.choice(with_ssd(life))
    life.send_users_to([])
    life.sync()
    node.ask('DEBUG', 'EVICT')
    node.stop()
    node.start()
    life.sync()
    until(life.patience_s, lambda: info(node)['ssd_state'] == 'ok', lambda: f'the SSD of {node.name} is {info(node)["ssd_state"]}')
    found, fetched = (int(info(node)[name]) for name in ('ssd_found_keys', 'gossip_fetches_answered'))
    life.note(f'{node.name} has found {found} keys in its files, and fetched {fetched}')
    if fetched > max(FETCHED_AT_MOST, found // 10):
        raise RuntimeError(f'the restart is cold: {life.notes[-1][1]}')
    life.tally.count('warm-restart-fetches', fetched)


def files_damaged(life: Any, rng: random.Random) -> None:
    """Under a node that runs. With an object store it may meet all nodes at once."""
    for node in with_ssd(life) if life.plan.store and rng.random() < 0.7 else [rng.choice(with_ssd(life))]:
        life.note(f'the files of {node.name} are damaged')
        for path in files(node):
            with contextlib.suppress(FileNotFoundError), path.open('r+b') as f:
                for at in range(rng.randrange(DAMAGE_EVERY_BYTES), path.stat().st_size - 8, DAMAGE_EVERY_BYTES):
                    f.seek(at)
                    f.write(rng.randbytes(8))
    life.go_on(2)


def files_removed(life: Any, rng: random.Random) -> None:
    """While the node is down, all or about half of them. Its dir stays."""
    node, share = rng.choice(with_ssd(life)), rng.choice((0.5, 1))
    rng.choice((node.stop, node.kill))()
    for path in files(node):
        if rng.random() < share:
            path.unlink()
    node.start()


def draw(rng: random.Random) -> list[Any]:
    """They end a life: damage stays unnoticed until a record is read, so no other node may lose its data afterwards."""
    return [rng.choice((warm_restart, files_removed)), files_damaged] if rng.random() < 0.6 else [warm_restart, files_removed]
