"""Has written kept/ce438d6e. To see how, give it a folder that does not exist:

    sh test/deps/release.sh ce438d6e
    ANNEAL_SERVER=$PWD/build/releases/ce438d6e/anneal-server /usr/bin/python3 -B test/integration/kept/write_ce438d6e.py FOLDER

The folder gets all that write_64a174d5.py writes, and the data that test_kept_crashes.py opens."""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
import servers  # noqa: E402
import test_aof  # noqa: E402
import write_64a174d5  # noqa: E402
from kept_clusters import COMMON, KeptCluster  # noqa: E402
from test_crash_atomicity import crash_within  # noqa: E402
from test_kept_crashes import ACCOUNTS, MEMBERS  # noqa: E402
from test_kept_level_3 import LOADED  # noqa: E402
from write_f74675ce import SYNCED, clients_of, keep  # noqa: E402


def write_transaction(target):
    """The script overflows the replication log, so the write-ahead log gets images between the markers of a group."""
    with KeptCluster("transaction", *SYNCED, "--gossip-log-bytes", "1mb") as cluster:
        client, = clients_of(cluster)
        client.mset(dict.fromkeys(ACCOUNTS, "old"))
        client.eval("""for _, key in ipairs(KEYS) do
                           for i = 1, 30000 do redis.call('HSET', '{' .. key .. '}', i, i) redis.call('HDEL', '{' .. key .. '}', i) end
                           redis.call('SET', key, 'new')
                       end""", len(ACCOUNTS), *ACCOUNTS)
        cluster.nodes[0].kill()
        keep(cluster, target)


def write_intent(target):
    with KeptCluster("cut-rename", *SYNCED) as cluster:
        client, = clients_of(cluster)
        client.sadd("target", "old")
        client.sadd("source", *MEMBERS)
        client.save()
        crash_within(cluster, 0, lambda: client.rename("source", "target"))
        keep(cluster, target)


def write_awaited_load(target):
    with test_aof.Moved({"dump.rdb": test_aof.snapshot(*LOADED)}, *COMMON, *SYNCED, nodes=2) as cluster:
        cluster.name = "awaited-load"
        cluster.start(1, "--join-patience-ms", "0")
        assert "OOM" in cluster.refusal("--maxmemory", "4kb", "--maxmemory-policy", "noeviction")
        cluster.nodes[1].kill()
        keep(cluster, target)


def main(target):
    write_64a174d5.main(target)
    servers.given.clear()  # or the unused ports run out
    write_transaction(target)
    write_intent(target)
    write_awaited_load(target)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).resolve())
