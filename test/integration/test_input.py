"""Numbers and texts of clients do no harm: the node stays up and small, and what operators read stays well formed."""
import contextlib
import os
import re
import socket

import pytest
import redis

from test_http import Web, get

EXTREMES = ["9223372036854775807", "-9223372036854775808", "-9223372036854775807", "4611686018427387904", "-4611686018427387903",
            "18446744073709551615", "4294967296", "2147483647", "-2147483648", "-200000000", "1e308", "inf", "nan"]
GROWTH_MB = 48  # far below the 1 GB that a reply may have
TOO_LONG = "the reply would exceed client-output-buffer-limit"

# How the key k is made, by the group of the command. A stream has the consumer group 1, whose consumer 1 has the entry 1-0.
KEYS = {
    "string": [["SET", "k", "1"]], "bitmap": [["SET", "k", "1"]], "hash": [["HSET", "k", "1", "1"]], "set": [["SADD", "k", "1"]],
    "list": [["RPUSH", "k", "1", "1"]], "generic": [["RPUSH", "k", "1", "1"]], "sorted-set": [["ZADD", "k", "1", "1"]],
    "geo": [["GEOADD", "k", "1", "1", "1"]], "hyperloglog": [["PFADD", "k", "1"]],
    "stream": [["XADD", "k", "1", "1", "1"], ["XGROUP", "CREATE", "k", "1", "0"], ["XREADGROUP", "GROUP", "1", "1", "STREAMS", "k", ">"]],
}
WORDS = {"encoding": "i8", "script": "return 1"}  # for arguments where 1 would be refused before the numbers are read
# These are meant to stop the node, to change its settings, or to end the replies to their client.
MEANT_TO_STOP = re.compile(r"shutdown|debug|config\|set|client\|(pause|kill|reply)|monitor|quit|.?subscribe|anneal\|(leave|forget)")


@pytest.fixture
def node():
    with Web(1, "--proto-max-bulk-len", "2mb", memcached=True) as cluster:
        yield cluster


def connect(node):
    return redis.Connection(host="127.0.0.1", port=node.ports[0], socket_timeout=60)


def ask(connection, *commands):
    """The replies, errors among them."""
    connection.send_packed_command(connection.pack_commands(commands))
    replies = []
    for _ in commands:
        try:
            replies.append(connection.read_response())
        except (redis.ResponseError, redis.AuthenticationError) as error:
            replies.append(error)
    return replies


@contextlib.contextmanager
def stays_small(node, what=""):
    def peak_mb():
        with open(f"/proc/{node.nodes[0].pid()}/status") as status:
            return int(re.search(r"VmHWM:\s*(\d+)", status.read())[1]) >> 10
    before = peak_mb()
    yield
    assert os.environ.get("SAN") or peak_mb() - before < GROWTH_MB, what  # sanitizers keep what was freed


def fields(reply):
    return {name.decode(): value.decode() if isinstance(value, bytes) else value for name, value in zip(reply[::2], reply[1::2])}


def spellings(argument):
    """The ways to write an argument of COMMAND DOCS. None stands for a place that may take a number."""
    token = [argument["token"]] if "token" in argument else []
    parts = [fields(part) for part in argument.get("arguments", [])]
    if argument["type"] == "oneof":
        return [token + way for part in parts for way in spellings(part)]
    if argument["type"] == "block":
        return [token + way for way in sentences(parts)]
    return [token + {"pure-token": [], "key": ["k"]}.get(argument["type"], [WORDS.get(argument["name"])])]


def sentences(arguments):
    """Each spelling of each argument once, beside the first spelling of those that are required."""
    plain = [[] if b"optional" in argument.get("flags", []) else spellings(argument)[0] for argument in arguments]
    ways = [plain] + [plain[:i] + [way] + plain[i + 1:] for i, argument in enumerate(arguments) for way in spellings(argument)]
    return [list(words) for words in dict.fromkeys(tuple(word for part in way for word in part) for way in ways)]


def described(docs):
    for name, reply in fields(docs).items():
        doc = fields(reply)
        yield from described(doc.get("subcommands", []))
        # No command is told of another machine.
        if "arguments" in doc and not MEANT_TO_STOP.match(name) and not re.search(r"b'(host|ip|address)", repr(doc["arguments"])):
            yield name, doc


def with_extremes(name, doc):
    for words in sentences([fields(argument) for argument in doc["arguments"]]):
        for at in [i for i, word in enumerate(words) if word is None]:
            for number in EXTREMES:
                yield name.split("|") + [number if i == at else word or "1" for i, word in enumerate(words)]


@pytest.mark.long
def test_extreme_numbers_in_every_place_of_every_command(node):
    connection, tried = connect(node), set()
    for name, doc in list(described(ask(connection, ["COMMAND", "DOCS"])[0])):
        commands = list(with_extremes(name, doc))
        make = [["DEL", "k"], *KEYS.get(doc["group"], [])]
        with stays_small(node, name):  # in a transaction no command waits
            ask(connection, *(step for command in commands for step in (["MULTI"], *make, command, ["EXEC"])))
            if commands and re.search("timeout|BLOCK", repr(doc["arguments"])):
                for command in commands:
                    with socket.create_connection(("127.0.0.1", node.ports[0]), 60) as waiter:
                        waiter.sendall(b"".join(connection.pack_commands([["DEL", "k"], command])))
                        assert waiter.recv(1) == b":"
            assert ask(connection, ["PING"]) == [b"PONG"], name
        tried |= {name} if commands else set()
    assert {"srandmember", "setrange", "bitfield", "xautoclaim", "geosearch", "blmpop", "slowlog|get"} <= tried


def test_extreme_numbers_for_every_function_of_scripts(node):
    script = """
        local number, calls = tonumber(ARGV[1]), 0
        for _, library in ipairs({string, table, math, bit, struct, cmsgpack, cjson, {unpack, select, tonumber, error}}) do
            for _, f in pairs(library) do
                for _, first in ipairs({number, 'text', 'c' .. ARGV[1], {1, 2}, {[number == number and number or 1] = 1}}) do
                    for _, rest in ipairs({{}, {number}, {1, number}, {number, 1}, {'x', number}, {'x', 1, number}}) do
                        -- table.insert far before the front moves all places between, as in Redis. SCRIPT KILL ends that.
                        if f ~= table.insert or number > 0 then pcall(f, first, unpack(rest)) end
                        calls = calls + 1
                    end
                end
            end
        end
        return calls"""
    with stays_small(node):
        for calls in ask(connect(node), *(["EVAL", script, 0, number] for number in EXTREMES)):
            assert calls > 2000


def test_extreme_numbers_over_memcached_and_http(node):
    lines = ["set k # 0 1\r\n1", "set k 0 # 1\r\n1", "set k 0 0 #\r\n1", "cas k 0 0 1 #\r\n1", "incr k #", "decr k #",
             "touch k #", "gat # k", "flush_all #", "verbosity #", "ms k #\r\n1", "ms k 1 T# F# C#\r\n1",
             "mg k v N# R# T#", "ma k D# J# N#", "md k I T#"]
    with stays_small(node):
        for number in EXTREMES:
            for line in lines:
                with socket.create_connection(("127.0.0.1", node.memcached[0]), 60) as client:
                    client.sendall(f"set k 0 0 1\r\n1\r\n{line.replace('#', number)}\r\n".encode())
                    assert client.recv(1) == b"S"
            assert get(node.http[0], "/history.json?since=" + number)[0] == 200
        assert ask(connect(node), ["PING"]) == [b"PONG"]


BIG = "x" * 1000000


@pytest.mark.parametrize("make, command", [
    ([["SADD", "k", BIG]], ["SRANDMEMBER", "k", -2000]),
    ([["SADD", "k", BIG, ""]], ["SRANDMEMBER", "k", -4000]),
    ([["HSET", "k", "f", BIG]], ["HRANDFIELD", "k", -2000, "WITHVALUES"]),
    ([["ZADD", "k", 1, BIG]], ["ZRANDMEMBER", "k", -2000]),
    ([["SET", "k", BIG]], ["MGET", *["k"] * 2000]),
    ([["HSET", "k", "f", BIG]], ["HMGET", "k", *["f"] * 2000]),
    ([["XADD", "k", 1, "f", BIG]], ["XREAD", "STREAMS", *["k"] * 2000, *[0] * 2000]),
    ([["XADD", "k", 1, "f", BIG], *KEYS["stream"][1:]], ["XCLAIM", "k", 1, 1, 0, *[1] * 2000]),
], ids=lambda value: value[0] if isinstance(value[0], str) else "")
def test_a_reply_that_cannot_fit_is_refused_before_it_is_built(node, make, command):
    connection = connect(node)
    ask(connection, *make)
    with stays_small(node):
        assert TOO_LONG in str(ask(connection, command)[0])
        assert TOO_LONG in str(ask(connection, ["EVAL", "return redis.call(unpack(ARGV))", 0, *command])[0])


def test_a_long_reply_that_fits_is_given(node):
    connection = connect(node)
    ask(connection, ["CONFIG", "SET", "client-output-buffer-limit", "normal 8mb 0 0"], ["SADD", "s", BIG], ["SET", "k", BIG])
    assert ask(connection, ["SRANDMEMBER", "s", -7]) == ask(connection, ["MGET", *["k"] * 7]) == [[BIG.encode()] * 7]


def test_a_group_that_reads_one_stream_many_times_gets_what_fits(node):
    connection = connect(node)
    ask(connection, ["CONFIG", "SET", "client-output-buffer-limit", "normal 8mb 0 0"], ["XADD", "k", 1, "f", BIG], *KEYS["stream"][1:])
    with stays_small(node):
        assert 1 <= len(ask(connection, ["XREADGROUP", "GROUP", 1, 1, "STREAMS", *["k"] * 200, *[0] * 200])[0]) < 8


def test_errors_of_scripts_leave_metrics_info_and_the_log_well_formed(node):
    connection = connect(node)
    codes = [b'{"a":1}', b"back\\", b"\xff\xfe", b"\\xff\\xfe", "ü".encode() * 40, b"a:b", b"#1", b"\x7f"]
    ask(connection, ["CONFIG", "RESETSTAT"])
    for code in codes:
        ask(connection, ["EVAL", "redis.log(redis.LOG_WARNING, 'a\\nforged') return {err = ARGV[1] .. ' text'}", 0, code])
    series = [line for line in get(node.http[0], "/metrics")[2].splitlines() if not line.startswith("#")]
    label = r'\w+="([^"\\]|\\["\\n])*"'
    assert [line for line in series if not re.fullmatch(rf"\w+(\{{{label}(,{label})*\}})? \S+", line)] == []
    assert len({line.rsplit(" ", 1)[0] for line in series}) == len(series)
    assert sum(line.startswith("anneal_errors_total") for line in series) == len(codes)
    lines = ask(connection, ["INFO", "errorstats"])[0].decode().split("\r\n")[1:]
    assert sum(bool(re.fullmatch(r"errorstat_[^:]+:count=1", line)) for line in lines) == len(codes)
    assert "a?forged" in node.nodes[0].output()


def test_passwords_reach_neither_slowlog_nor_monitor_nor_the_log(node):
    secret = "hunter2"
    migrate = ["MIGRATE", "127.0.0.1", node.ports[0], "k", 0, 1]
    commands = [["AUTH", secret], ["AUTH", "me", secret], ["AUTH", "me", secret, secret], ["HELLO", 2, "AUTH", "me", secret],
                ["HELLO", 2, "AUTH", secret], [*migrate, "AUTH", secret], [*migrate, "COPY", "auth2", "me", secret],
                ["ACL", "SETUSER", "me", "on", ">" + secret], ["ACL", "DRYRUN", "default", "AUTH", secret],
                ["COMMAND", "GETKEYS", *migrate, "AUTH", secret], ["COMMAND", "GETKEYSANDFLAGS", *migrate, "AUTH", secret],
                ["CONFIG", "SET", "masterauth", secret], ["CONFIG", "SET", "object-store-secret-access-key", secret],
                ["CONFIG", "SET", "timeout", "requirepass", secret], ["CONFIG", "SET", "requirepass", secret, "no-such", 1],
                ["CONFIG", "SET", "user", "me on >" + secret], ["CONFIG", "SET", "requirepsas", secret],
                ["CONFIG", "SET", "requirepass " + secret],
                ["CONFIG", "SET", "requirepass", "=", secret], ["CONFIG", "SET", "rename-command", "config " + secret]]
    connection, monitor = connect(node), connect(node)
    ask(connection, ["CONFIG", "SET", "slowlog-log-slower-than", 0, "slowlog-max-len", 1000, "loglevel", "debug"])
    ask(monitor, ["MONITOR"])
    slow = "for i = 1, 3000000 do end "  # such a script moves to a thread of its own
    for command in commands:
        replies = ask(connection, command, ["MULTI"], command, ["EXEC"], ["EVAL", "return redis.pcall(unpack(ARGV))", 0, *command])
        assert secret not in repr(replies)
    ask(connection, ["EVAL", slow + f"redis.pcall('auth', '{secret}')", 0], ["AUTHH", secret], ["ACL", "SETUSR", secret], ["ECHO", "end"])
    seen = b""
    while b'"end"' not in seen:
        seen += monitor.read_response()
    slowlog = [entry[3] for entry in ask(connection, ["SLOWLOG", "GET", -1])[0]]
    assert [b"ACL", b"SETUSER", *[b"(redacted)"] * 3] in slowlog
    assert b'"k" "0" "1" "AUTH" "(redacted)"' in seen
    for text in (seen, slowlog, node.nodes[0].output(), get(node.http[0], "/state.json")[2], ask(connection, ["INFO", "everything"])):
        assert secret not in repr(text)
