"""Has written kept/64a174d5. To see how, give it a folder that does not exist:

    sh test/deps/release.sh 64a174d5
    ANNEAL_SERVER=$PWD/build/releases/64a174d5/anneal-server /usr/bin/python3 -B test/integration/kept/write_64a174d5.py FOLDER

The folder gets all that write_f74675ce.py writes, and the data that test_kept_level_3.py opens."""
import concurrent.futures
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
import groups  # noqa: E402
import kept_values as values  # noqa: E402
import test_aof  # noqa: E402
import voters  # noqa: E402
import write_f74675ce  # noqa: E402
from kept_clusters import COMMON, KeptCluster  # noqa: E402
from kept_features import REVOKED_S, run  # noqa: E402
from made_up_aws import Aws  # noqa: E402
from servers import agree, connected, until  # noqa: E402
from stores import checkpointed, connect, wipe  # noqa: E402
from test_backup import tool  # noqa: E402
from test_decided_stored import stored  # noqa: E402
from test_groups_stale_maps import drain_without  # noqa: E402
from test_kept_level_3 import LARGE, LOADED, PAGE, TAG  # noqa: E402
from test_store_memory import on_bucket  # noqa: E402
from write_f74675ce import SYNCED, clients_of, finish, keep  # noqa: E402


def write_without_log(target, name):
    with KeptCluster(name) as cluster:
        clients_of(cluster)
        values.write_early(cluster)
        finish(cluster, target)


def write_backup(target):
    """Renames during a backup give it further passes, which replace keys of the first one."""
    path = target / "backup"
    with KeptCluster("alone") as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        client, = clients_of(cluster)
        values.write_early(cluster)
        values.write_late(cluster)
        while not path.exists() or path.read_bytes().count(b"overwritten") < 2:
            backup = pool.submit(tool, "backup", path, cluster.ports[0])
            while not backup.done():
                client.pipeline().rename("overwritten", "away").rename("away", "overwritten").execute()
            backup.result()


def write_receipts(target):
    """Node 1 is forgotten in a partition, and changes keys that have migrated without it."""
    with KeptCluster("receipts", *SYNCED) as cluster:
        clients_of(cluster)
        a, stale, b = clients = [groups.client(cluster, i) for i in range(3)]
        groups.serve(clients, "aab")
        run(a, f"""
            MSET {TAG}same old {TAG}deleted old
            SADD {TAG}set stays goes
            INCRBY {TAG}count 100""")
        agree([a, stale])
        drain_without(stale, [a, b])
        until(lambda: a.info()["groups_receipt_bytes"])
        run(stale, f"""
            DEL {TAG}deleted
            SREM {TAG}set goes
            INCRBY {TAG}count 20""")
        b.incrby(TAG + "count", 3)
        a.save()
        for node in cluster.nodes:
            node.kill()
        keep(cluster, target)


def write_regions(target):
    """The west has a ghost in its checkpoint, and the fetched value and a patch of it in its log."""
    with KeptCluster("regions", *SYNCED) as cluster:
        east, west = clients_of(cluster)
        connected([east, west])
        cluster.nodes[1].kill()
        east.set("page", PAGE)
        cluster.start(1, "--maxmemory", "1", "--maxmemory-policy", "allkeys-lru")
        west = connect(cluster, 1)
        agree([east, west])
        west.save()
        assert west.info("all")["evicted_values"] == 1
        west.config_set("maxmemory", "64mb")
        until(lambda: west.info("all")["evicted_values"] == 0)
        west.incrby("reset", 100)
        agree([east, west])
        run(east, f"""
            APPEND page more
            SET reset 5
            INCR reset
            ACL SETUSER app on nopass ~* +@all db=0
            AUTH app any
            REVOKE revoked EX {REVOKED_S}
            REVOKE unrevoked EX {REVOKED_S}
            UNREVOKE unrevoked
            SET unrevoked again
            AUTH default any""")
        agree([east, west])
        run(west, "SET last 1\nWAITAOF 1 0 0")
        cluster.nodes[1].kill()
        write_idle_store(cluster)
        keep(cluster, target)


def write_idle_store(cluster):
    """Only a bucket gets an idle mark, and only a killed node leaves it there."""
    with Aws() as aws:
        cluster.nodes[0].kill()
        cluster.start(0, *on_bucket(aws))
        checkpointed(connect(cluster, 0))
        until(lambda: any("verdict/" in key and key.endswith("/" + "0" * 20) for key in list(aws.objects)))
        cluster.nodes[0].kill()
        test_aof.write(pathlib.Path(cluster.dir, "store"), {key.removeprefix("p/"): body for key, body in aws.objects.items()})


def decide_and_crash(cluster, keys):
    """The Raft log also gets a keyspace event. Returns the leader's index."""
    clients = clients_of(cluster)
    voters.settled(clients, 3)
    with clients[3].pubsub(ignore_subscribe_messages=True) as events:
        events.psubscribe("*")
        until(lambda: clients[0].set("q:event", 1) and events.get_message(timeout=1))
    clients[0].mset(keys)
    stored(clients[0], f"{cluster.dir}/store", min(keys))
    leader = voters.leader_of(clients)
    for node in cluster.nodes:
        node.kill()
    return leader


def write_restored_voters(target):
    """A restore gives the followers compressed entries, and the store a snapshot in parts. The leader's disk has 5 MB, and is left out."""
    with KeptCluster("restored-voters", "--decided-keys", "q:", "--notify-keyspace-events", "KEA", has_store=True) as cluster:
        decide_and_crash(cluster, LARGE)
        for i in range(len(cluster.nodes)):
            wipe(cluster, i)
            cluster.start(i)
        wipe(cluster, decide_and_crash(cluster, {"q:last": 1}))
        keep(cluster, target)


def write_cut_load(target):
    with test_aof.Moved({"dump.rdb": test_aof.snapshot(*LOADED)}, *COMMON, *SYNCED) as cluster:
        cluster.name = "cut-load"
        assert "OOM" in cluster.refusal("--maxmemory", "4kb", "--maxmemory-policy", "noeviction")
        keep(cluster, target)


def main(target):
    write_f74675ce.main(target)
    write_without_log(target, "saved")
    write_without_log(target, "warm")
    write_backup(target)
    write_receipts(target)
    write_regions(target)
    write_restored_voters(target)
    write_cut_load(target)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).resolve())
