"""A member with users is away for long, or the object store is."""
import contextlib
import os
import pathlib
import tempfile
import time

from apps.baskets import TTL_S
from history import SLACK_S
from limits import Outage
from nodes import Broken, info, until
from users import Client

EXPELLED_S = 15  # a member is down after 10 s, and full nodes may give it up then


def draw(rng, is_full, has_store):
    apart = rng.choice((member_apart, member_forgotten, *[member_outstays_full_nodes] * is_full))
    return [apart] + [store_away] * (has_store and rng.random() < 0.7)


def visit(life, node, job):
    """The history has a request whose connection broke, and the judges decide on it."""
    with contextlib.suppress(Broken), contextlib.closing(Client(node, life.ops)) as client:
        job(client)


def two_fellows(life, rng):
    return rng.sample(life.fellows(rng.choice(life.nodes)), 2)


def keep_apart(life, home, far, seconds=0, operate=lambda: None):
    """Both sides have users."""
    def meanwhile():
        visit(life, home, baskets.prolong)
        visit(life, home, lambda client: races.act(client, 'home'))
        life.go_on(TTL_S + 2 * SLACK_S)
        visit(life, far, lambda client: races.act(client, 'far'))
        visit(life, far, baskets.use_far)
        operate()

    baskets, races = life.applications['basket'], life.applications['race']
    visit(life, home, baskets.fill)
    visit(life, home, races.fill)
    life.sync()
    life.cut_off([far], max(0.5, seconds - TTL_S - 2 * SLACK_S), meanwhile)
    life.sync()  # see is_everywhere in apps/races.py


def member_apart(life, rng):
    keep_apart(life, *two_fellows(life, rng))


def member_outstays_full_nodes(life, rng):
    keep_apart(life, *two_fellows(life, rng), EXPELLED_S)


def member_forgotten(life, rng):
    """The operator takes it for lost. It comes back, and must bring its writes and deletes."""
    def forget():
        life.outages.append(Outage('forgotten', [far.name], time.monotonic()))
        life.forget(home, node_id)

    home, far = two_fellows(life, rng)
    node_id = info(far)['node_id']
    keep_apart(life, home, far, operate=forget)


def refuse_writes(temporary, aside):
    """Each object begins as a file in this folder. A link to nowhere takes its place, before a node can make it anew."""
    while True:
        with contextlib.suppress(FileNotFoundError):
            temporary.rename(tempfile.mkdtemp(dir=aside))
        with contextlib.suppress(FileExistsError):
            return temporary.symlink_to('nowhere')


def refuse_all_writes(life):
    """Returns a function that ends the outage."""
    folders = [pathlib.Path(folder, '.tmp') for folder, names, _ in os.walk(os.path.join(life.cluster.dir, 'store')) if '.tmp' in names]
    for folder in folders:
        refuse_writes(folder, life.cluster.dir)
    return lambda: [folder.unlink() for folder in folders]


def store_away(life, rng):
    """It takes no writes for as long as ballast needs to fill a small node. INFO must tell of that, and it must catch up afterwards."""
    def behind_s():
        return {node.name: int(info(node)['object_store_behind_ms']) / 1000 for node in life.nodes}

    with life.trouble('store'):
        end_outage = refuse_all_writes(life)
        life.go_on(rng.uniform(6, 12))
        until(life.patience_s, lambda: max(behind_s().values()) > 2, lambda: f'no node misses the store: {behind_s()}')
        end_outage()
        back = time.monotonic()
        until(life.patience_s, lambda: life.check() or time.monotonic() - back > max(behind_s().values()),
              lambda: f'the store does not catch up: {behind_s()}')
