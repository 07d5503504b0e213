"""Commands whose work goes in vectors, runs or batches, at sizes around those steps. Redis or a simple count gives the right reply."""
import contextlib
import random
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

from rest import Rest, serving
from servers import Cluster, until

LENGTHS = [*range(1, 40), *range(60, 70), *range(120, 135), 255, 256, 257, 1000, 5000]


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1, "--threads", "3", "--appendonly", "no", redis=True) as nodes:
        yield nodes


@pytest.fixture
def ours(cluster):
    client = redis.Redis(port=cluster.ports[0])
    client.flushall()
    return client


@pytest.fixture
def same(cluster, ours):
    """Runs commands on both servers, and compares the replies."""
    theirs = redis.Redis(port=cluster.redis.port)
    theirs.flushall()

    def run(*commands):
        pipelines = [client.pipeline(transaction=False) for client in (ours, theirs)]
        for command in commands:
            for pipeline in pipelines:
                pipeline.execute_command(*command)
        for command, found, right in zip(commands, *(pipeline.execute() for pipeline in pipelines)):
            assert found == right, command[:6]
    return run


def test_bits_are_counted_found_and_joined_at_each_length(same):
    for length in LENGTHS:
        first, offset = random.randrange(length), random.randrange(8 * length)
        same(("SET", "a", random.randbytes(length)), ("SET", "b", random.randbytes(random.choice(LENGTHS))),
             ("BITCOUNT", "a"), ("BITCOUNT", "a", first, -1), ("BITCOUNT", "a", first, offset, "BIT"),
             *(command for op in ("AND", "OR", "XOR") for command in (("BITOP", op, "c", "a", "b"), ("GET", "c"))),
             ("BITOP", "NOT", "c", "a"), ("GET", "c"))
        for bit, byte in (1, b"\0"), (0, b"\xff"):
            same(("SET", "a", byte * length), ("BITPOS", "a", bit), ("SETBIT", "a", offset, bit), ("BITPOS", "a", bit),
                 ("BITPOS", "a", bit, first), ("BITPOS", "a", bit, first, max(0, offset - 1), "BIT"))


def test_sparse_and_dense_hyperloglogs_count_and_merge_as_in_redis(same):
    sizes = [0, 1, 20, 500, 1500, 3000, 40000]
    for size in sizes:
        same(("PFADD", f"p{size}", *(random.random() for _ in range(size))), ("PFCOUNT", f"p{size}"))
    for a, b in zip(sizes, sizes[1:] + [20]):
        same(("PFCOUNT", f"p{a}", f"p{b}"), ("DEL", "m"), ("PFMERGE", "m", f"p{a}", f"p{b}"), ("PFCOUNT", "m"), ("GETRANGE", "m", 16, -1))


def test_searches_of_a_long_list_skip_no_match(same):
    def value():
        return random.choice(["", "x" * 300, *map(str, random.sample(range(900), 30))])

    same(*((random.choice(["LPUSH", "RPUSH"]), "l", *(value() for _ in range(100))) for _ in range(40)))
    for _ in range(150):
        same(("LPOS", "l", value(), "COUNT", 0),
             ("LPOS", "l", value(), "RANK", random.choice([-2, -1, 2]), "MAXLEN", random.randrange(4000)),
             ("LINSERT", "l", "AFTER", value(), value()), ("LREM", "l", random.choice([-2, 1, 0]), random.randrange(900)))
    same(("LRANGE", "l", 0, -1))


def test_commands_with_many_keys_find_each(same):
    def keys(count):
        return [random.choice(["k%d", "{tag}%d"]) % random.randrange(30000) for _ in range(count)]

    same(("MSET", *(word for i in range(20000) for word in (f"k{i}", i))))
    for database in 0, 3:
        same(("SELECT", database))
        for count in 2, 3, 8, 9, 16, 17, 32, 33, 300:
            some = keys(count) * 2
            same(("MGET", *some), ("EXISTS", *some), ("MSETNX", *some), ("MSET", *some), ("MGET", *some[::-1]), ("DEL", *some[1::3]),
                 ("MGET", *some), ("DBSIZE",))


def test_deleting_collections_around_the_size_of_a_tally_leaves_the_checksums_of_an_empty_node(ours):
    empty = ours.execute_command("ANNEAL", "DIGEST")
    for size in 255, 256, 511, 512, 513, 514, 1000:
        ours.pipeline().rpush("l", *range(size)).hset("h", mapping=dict.fromkeys(range(size), 1)).sadd("s", *range(size)).execute()
        assert ours.ltrim("l", size // 2, -1) and ours.delete("l", "h", "s") == 3
        assert ours.execute_command("ANNEAL", "DIGEST") == empty
    until(lambda: ours.info("memory")["lazyfree_pending_objects"] == 0)


def test_many_clients_with_one_request_each_get_their_own_replies(cluster, ours):
    """A slow script among them steps aside while others have been read, and have not run yet."""
    slow = b'EVAL "for i = 1, 1000000 do end return redis.call(\'incrby\', KEYS[1], 1)" 1 n%d\r\n'
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(socket.create_connection(("127.0.0.1", cluster.ports[0]), 60)) for _ in range(120)]
        replies = [stack.enter_context(client.makefile("rb")) for client in clients]
        for turn in range(1, 13):
            for i, client in enumerate(clients):
                client.sendall((slow if i % 40 == turn else b"INCR n%d\r\n") % i + b"ECHO %d\r\n" % i)
            for i, lines in enumerate(replies):
                assert [lines.readline() for _ in range(3)][::2] == [b":%d\r\n" % turn, b"%d\r\n" % i]


def test_scripts_that_write_side_by_side_stay_atomic(cluster, ours):
    confined = "local n = tonumber(redis.call('get', KEYS[1]) or 0) redis.call('set', KEYS[1], n + 1) return redis.call('incr', KEYS[2])"
    other = "redis.call('incr', KEYS[1]) return redis.call('incr', ARGV[1])"

    def run(number):
        pipeline, draw = redis.Redis(port=cluster.ports[0]).pipeline(transaction=False), random.Random(number)
        for _ in range(2000):
            pipeline.eval(*((confined, 2) if number % 3 else (other, 1)), *(f"k{i}" for i in draw.sample(range(5), 2)))
        pipeline.execute()

    with ThreadPoolExecutor(6) as pool:
        list(pool.map(run, range(6)))
    assert sum(map(int, ours.mget(f"k{i}" for i in range(5)))) == 6 * 2000 * 2


def test_json_has_each_special_character_at_each_offset():
    with serving(1) as nodes:
        http, client = Rest(nodes.rest[0]), redis.Redis(port=nodes.ports[0], decode_responses=True)
        for special in '"', "\\", '\\"', "\n", "\x1f", "\x7f", "é", "[" * 2000:
            text = "".join("x" * offset + special for offset in range(100))
            assert http("SET", "k", text) == "OK" and client.get("k") == text == http("GET", "k")
