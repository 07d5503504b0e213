"""What the readers of each library must see in three regions and on a leaf, with only the options and the ACL that the manual gives it."""
import concurrent.futures
import itertools
import time

from sessions.stories import expect

from . import shops
from .shops import EDGE, FAR, HOME, PLACES, REGIONS, Row, far, until

ITEMS, LATER_S, FIRST_ID = 20, 1.5, 100
TOMBSTONE_S = 12  # MediaWiki's tombstones have expired by then
LEAF_S = 5  # a leaf serves no copy that has been outdated for longer


def cache(shop, place, rows):
    def are_hits():
        first = shop.read(place, rows)
        time.sleep(0.2)  # MediaWiki reuses any value for 0.1 s, also one that it does not keep
        return shop.read(place, rows) == first

    until(far.PATIENCE_S, are_hits, lambda: f"{rows[0].way}: {place} does not cache the rows")


def stale(shop, rows, version, places=PLACES):
    """The number of old copies in each place that has any."""
    def count(place):
        return sum(copy.version != version for copy in shop.read(place, rows))

    shop.store.settle()
    shop.store.settle()  # a member drops a late fill by a write of its own
    counts = {place: count(place) for place in places}
    if counts.get(EDGE):
        time.sleep(LEAF_S)
        counts[EDGE] = count(EDGE)
    return {place: n for place, n in counts.items() if n}


def change_behind_partition(shop, rows):
    """The far region caches the rows, half of them through its leaf. Then the home region changes them."""
    shop.store.set_links(cut_off=FAR if isinstance(shop.store, shops.Anneal) else None)
    shop.read(FAR, rows[::2])
    cache(shop, EDGE, rows)
    time.sleep(LATER_S)
    shop.change(HOME, rows, 1)
    time.sleep(TOMBSTONE_S * (rows[0].way == "tombstone"))
    shop.store.set_links()


def check_way(shop, rows, older):
    """Each way gets its own partition, since any invalidation drops all late fills. No drop may cost an older entry its tags."""
    way = rows[0].way
    cache(shop, HOME, older)
    shop.store.settle()
    expect(f"{way}: the copies of another region", shop.read(FAR, older), shop.read(HOME, older))
    change_behind_partition(shop, rows)
    expect(f"{way}: stale after the partition", stale(shop, rows, 1), {})
    cache(shop, FAR, rows)
    shop.store.settle()
    shop.change(EDGE, rows + older, 2)
    expect(f"{way}: stale after the next change", stale(shop, rows + older, 2), {})


def check_lock(shop):
    with concurrent.futures.ThreadPoolExecutor(len(PLACES)) as pool:
        answers = list(pool.map(lambda place: shop.get(place, "/lock")[0], PLACES))
    expect("holders of a lock", answers.count("held"), 1)


def check_acl(store, library):
    """The ACL has each command that the library sends, and no other. INFO does not count the commands of scripts."""
    expect("ACL LOG", [entry for client in store.clients.values() for entry in client.ask("ACL", "LOG")], [])
    sent = {name.replace("cmdstat_", "+") for client in store.clients.values() for name in client.info("commandstats")}
    expect("needless rights", {rule for rule in library.acl.split() if rule[0] == "+"} - sent - set(library.in_scripts.split()), set())


def stale_without_rule(shop, library, batches):
    """Shows that the story can fail, unless the library names each key that it invalidates."""
    for client in shop.store.clients.values():
        client.ask_all([["CONFIG", "SET", "cache-keys", ""]])
    counts = {}
    for rows in batches:
        change_behind_partition(shop, rows)
        counts[rows[0].way] = max(stale(shop, rows, 1, REGIONS).values(), default=0)
    expect(f"whether rows are stale without the rule, in {counts}", any(counts.values()), not library.names_keys)
    return ", ".join(f"{way} {count}" for way, count in counts.items())


def tell(store, library):
    def new_rows(way, count=ITEMS):
        return [Row(way, next(ids)) for _ in range(count)]

    shop, ids, ways = shops.Shop(store, library), itertools.count(FIRST_ID), library.ways + library.rare_ways
    for place in HOME, EDGE:
        expect("the library's other calls", shop.get(place, "/others"), ["ok"])
        store.settle()
    if library.has_lock:
        check_lock(shop)
    for way in ways:
        check_way(shop, new_rows(way), new_rows(way, 2))
    if isinstance(store, shops.Redis):
        return f"none of {ITEMS} rows is stale after {', '.join(ways)}"
    check_acl(store, library)
    return f"none of {ITEMS} rows is stale after a partition; without the rule: {stale_without_rule(shop, library, [*map(new_rows, ways)])}"


def run(library, on_redis):
    with (shops.Redis if on_redis else shops.Anneal)([library], 1) as store:
        try:
            if on_redis:
                store.one_way_s = 0  # each row of a page would take round trips
                store.set_links()
            shops.start(store)
            return tell(store, library)
        except Exception as e:
            e.add_note("".join(f"--- {name}\n{text[-1000:]}" for name, text in store.logs().items() if text))
            raise
