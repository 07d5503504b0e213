"""A group of the last release beside one of today's program. test_rolling.py has the migration of slots between them."""
from groups import client, key_in, serve
from nodes import TWO_GROUPS, Mixed
from servers import SERVER


def test_either_release_renames_and_copies_across_groups(old):
    with Mixed([SERVER, old], "--groups", "2", own=TWO_GROUPS) as cluster:
        clients, keys = [client(cluster, 0), client(cluster, 1)], [key_in(0, 2), key_in(1, 2)]
        serve(clients, "ab")
        for c in clients:
            for source, target in keys, keys[::-1]:
                assert c.set(source, "value") and c.rename(source, target)
                assert c.mget(source, target) == [None, "value"]
                assert c.copy(target, source)
                assert c.getdel(source) == c.getdel(target) == "value"
