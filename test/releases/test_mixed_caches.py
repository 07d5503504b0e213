"""A node with cache-keys beside one of 0.4.0, which knows no such rule."""
import time

import pytest
from nodes import Mixed, release
from servers import SERVER, agree, connected, until
from stores import contents

pytestmark = pytest.mark.older


def test_the_old_node_follows_the_deletes_and_shows_only_the_keys_of_clients():
    with Mixed([release("ce438d6e"), SERVER], own={1: ["--cache-keys", "cache:"]}) as cluster:
        old, new = clients = cluster.clients()
        connected(clients)
        new.set("cache:added", "fresh", nx=True)
        agree(clients)
        old.execute_command("DEBUG", "GOSSIP", "PAUSE")
        old.mset({"cache:row": "stale", "cache:late": "stale", "cart": "deleted", "user": "kept"})
        time.sleep(1.5)  # more than the rule's time
        new.delete("cache:row", "cart")
        old.execute_command("DEBUG", "GOSSIP", "RESUME")
        until(lambda: not old.exists("cache:row", "cache:late"))  # only cache-keys removes the second one
        agree(clients)
        assert contents(old) == contents(new)
        assert (sorted(old.keys()), old.dbsize()) == ([b"cache:added", b"user"], 2)
        for info in old.info("gossip"), new.info("gossip"):
            assert (info["gossip_audit_mismatches"], info["gossip_messages_malformed"]) == (0, 0)
