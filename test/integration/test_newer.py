"""Commands that came after Redis 7.0, where differential_newer.py cannot judge: with several nodes, with time, and with final deletes."""
import pytest

from differential import Connection, Error
from servers import LOCAL, Cluster, until


def plain(reply):
    if isinstance(reply, list):
        return [plain(one) for one in reply]
    if reply is None or isinstance(reply, Error):
        return reply
    return int(reply[1:]) if reply[:1] == b":" else reply.decode().lstrip("+")


class Client(Connection):
    def __call__(self, line):
        return plain(self.ask(*line.encode().split()))


def fields(flat):
    return dict(zip(flat[::2], flat[1::2]))


@pytest.fixture(scope="module")
def cluster():
    with Cluster(2, *LOCAL, "--final-deletes", "final: 60", "--notify-keyspace-events", "KA") as nodes:
        yield nodes


@pytest.fixture
def a(cluster):
    return Client(cluster.ports[0])


@pytest.fixture
def b(cluster):
    return Client(cluster.ports[1])


def apart(a, b, on_a, on_b):
    """The replies to commands that two nodes run without hearing of each other."""
    assert a("DEBUG GOSSIP PAUSE") == b("DEBUG GOSSIP PAUSE") == "OK"
    replies = [a(line) for line in on_a], [b(line) for line in on_b]
    assert a("DEBUG GOSSIP RESUME") == b("DEBUG GOSSIP RESUME") == "OK"
    return replies


def test_concurrent_increx_all_count_and_may_pass_the_bound(a, b):
    lines = ["INCREX hits BYINT 3 UBOUND 5 SATURATE EX 1000 ENX"] * 2
    assert apart(a, b, lines, lines) == ([[3, 3], [5, 2]],) * 2
    until(lambda: a("GET hits") == b("GET hits") == "10")
    assert a("INCREX hits UBOUND 5") == [10, 0] and 0 < b("TTL hits") <= 1000


def test_a_conditional_delete_spares_a_concurrent_write(a, b):
    a("SET lock old")
    until(lambda: b("GET lock") == "old")
    assert apart(a, b, ["DELIFEQ lock old"], ["SET lock new IFEQ old"]) == ([1], ["OK"])
    until(lambda: a("GET lock") == "new")


def test_acked_keeps_an_entry_that_arrived_below_the_last_delivered_one(a, b):
    a("XGROUP CREATE late g 0 MKSTREAM")
    until(lambda: b("EXISTS late"))
    apart(a, b, ["XADD late 5 k v", "XREADGROUP GROUP g c NOACK STREAMS late >"], ["XADD late 3 k v"])
    until(lambda: a("XLEN late") == 2)
    assert a("XDELEX late ACKED IDS 1 3") == [2] and a("XTRIM late MAXLEN 0 ACKED") == 1
    assert a("XREADGROUP GROUP g c STREAMS late >") == [["late", [["3-0", ["k", "v"]]]]]


@pytest.mark.parametrize("number, line, final", [(number, *case) for number, case in enumerate([
    ("DELEX K", True), ("DELEX K IFEQ 1", True), ("DELIFEQ K 1", True), ("MSETEX 2 other 1 K 2 PXAT 1", True), ("INCREX K PXAT 1", True),
    ("SET K 2 IFEQ 1 PXAT 1", True), ("DELEX K IFNE 1", False), ("DELIFEQ K 2", False), ("INCREX K UBOUND 1 PXAT 1", False),
    ("SET K 2 IFNE 1 PXAT 1", False), ("MSETEX 1 K 2 NX PXAT 1", False)])])
def test_deletes_are_final_if_their_condition_holds(a, number, line, final):
    key = f"final:{number}"
    assert a(f"SET {key} 1") == "OK"
    assert not isinstance(a(line.replace(" K", " " + key)), Error)
    assert a(f"SET {key} again") == (None if final else "OK")


def test_a_conditional_delete_of_an_absent_key_revokes_nothing(a):
    assert a("DELIFEQ final:absent 1") == a("DELEX final:absent IFNE 1") == 0 and a("SET final:absent 1") == "OK"


def test_claim_takes_the_longest_idle_entries_first_and_then_new_ones(a):
    a("XGROUP CREATE jobs g 0 MKSTREAM")
    for number in range(1, 22):
        a(f"XADD jobs {number} k v")
    a("XREADGROUP GROUP g dead COUNT 20 STREAMS jobs >")
    for number in range(1, 21):
        a(f"XCLAIM jobs g dead 0 {number} IDLE {number * 1000000} JUSTID")
    (_, entries), = a("XREADGROUP GROUP g heir COUNT 2 CLAIM 1000000 NOACK STREAMS jobs >")
    assert [(entry[0], entry[2] // 1000000, entry[3]) for entry in entries] == [("20-0", 20, 1), ("19-0", 19, 1)]
    (_, entries), = a("XREADGROUP GROUP g heir CLAIM 18000000 NOACK STREAMS jobs >")
    assert [entry[0] for entry in entries] == ["18-0", "21-0"] and entries[1][2:] == [0, 0]
    assert [(entry[0], entry[3]) for entry in a("XPENDING jobs g - + 9 heir")] == [("18-0", 2), ("19-0", 2), ("20-0", 2)]


def test_a_reader_that_waits_claims_an_entry_when_it_becomes_idle(a):
    for line in ("XGROUP CREATE slow g 0 MKSTREAM", "XADD slow 1 k v", "XREADGROUP GROUP g dead STREAMS slow >"):
        a(line)
    (_, (entry,)), = a("XREADGROUP GROUP g heir BLOCK 0 CLAIM 50 STREAMS slow >")
    assert entry[0] == "1-0" and entry[2] >= 50
    assert all(fields(consumer)["inactive"] == fields(consumer)["idle"] for consumer in a("XINFO CONSUMERS slow g"))


def test_a_message_that_is_sent_again_is_added_once_also_at_another_node(a, b):
    named, unnamed = a("XADD once IDMP p 1 * k v"), a("XADD once IDMPAUTO p * k v l w")
    until(lambda: b("XLEN once") == 2)
    assert b("XADD once MAXLEN 0 IDMP p 1 * other v") == named and b("XADD once IDMPAUTO p * l w k v") == unnamed
    assert len({named, unnamed, b("XADD once IDMP q 1 * k v"), b("XADD once IDMPAUTO p * k w l v")}) == b("XLEN once") == 4
    assert b("XINFO GROUPS once") == [] and b("COPY once twice") == 1 and b("XLEN twice") == 4


def test_a_stream_remembers_only_the_latest_messages_of_a_producer(a):
    def add(number):
        return a(f"XADD latest MAXLEN 0 IDMP p {number} * k v")

    first = add(0)
    assert a("XCFGSET latest IDMP-MAXSIZE 3") == "OK" and add(0) != first
    ids = [add(number) for number in range(1, 30)]
    assert [add(number) for number in (27, 28, 29)] == ids[-3:] and add(26) not in ids


def test_the_records_of_producers_that_are_gone_expire():
    with Cluster(1, clocks={0: 0}) as one:
        client = Client(one.ports[0])
        ids = [client(f"XADD s MAXLEN 0 IDMP gone{number} 1 * k v") for number in range(200)]
        full = client("MEMORY USAGE s SAMPLES 0")
        one.set_clock(0, 1000)
        until(lambda: client("XADD s MAXLEN 0 IDMP gone0 1 * k v") != ids[0])
        for number in range(300):
            client(f"XADD s MAXLEN 0 IDMP p {number} * k v")
        assert client("MEMORY USAGE s SAMPLES 0") < full


def test_events_are_named_as_by_redis(cluster, a):
    listener = Client(cluster.ports[0])
    listener("SUBSCRIBE __keyspace@0__:e")
    for line in ("INCREX e EX 1000", "INCREX e UBOUND 0", "INCREX e BYFLOAT 1 PERSIST", "DELEX e IFEQ 2", "MSETEX 1 e 1 EX 1000", "DELEX e",
                 "XADD e 1 k v", "XGROUP CREATE e g 0", "XGROUP CREATE e h 0", "XREADGROUP GROUP g c STREAMS e >",
                 "XACKDEL e g ACKED IDS 1 1", "XDELEX e IDS 1 1", "XCFGSET e IDMP-MAXSIZE 1", "XADD e IDMP p 1 * k v",
                 "XADD e IDMP p 2 * k v", "XADD e IDMP p 2 * k v", "DEL e"):
        a(line)
    told = ("incrby expire incrbyfloat persist del set expire del xadd xgroup-create xgroup-create xgroup-createconsumer "
            "xdel xadd xadd del").split()
    assert [plain(listener.reply())[2] for _ in told] == told


def test_maxage_kills_only_old_connections(a, cluster):
    old = Client(cluster.ports[0])
    who = old("CLIENT ID")
    assert a(f"CLIENT KILL ID {who} MAXAGE 100000") == 0 and isinstance(a("CLIENT KILL MAXAGE 0"), Error)
    until(lambda: a(f"CLIENT KILL ID {who} MAXAGE 1") == 1)


def test_equal_denials_keep_their_id_and_first_time(a):
    a("AUTH one x")
    first = fields(a("ACL LOG")[0])
    a("AUTH two x")
    a("AUTH one x")
    again, other = map(fields, a("ACL LOG"))
    assert (again["entry-id"], other["entry-id"], again["count"]) == (0, 1, 2)
    assert again["timestamp-created"] == first["timestamp-last-updated"] > 0


def test_commands_that_would_wait_answer_at_once_in_scripts(a):
    a("XGROUP CREATE idle g 0 MKSTREAM")
    for line in ("BLPOP empty 0", "BRPOP empty 0", "BLMOVE empty other LEFT LEFT 0", "BRPOPLPUSH empty other 0", "BZPOPMIN empty 0",
                 "BZPOPMAX empty 0", "XREAD BLOCK 0 STREAMS idle $", "XREADGROUP GROUP g c BLOCK 0 STREAMS idle >"):
        assert a(f"EVAL return(redis.call(unpack(ARGV))) 0 {line}") is None, line
    a("RPUSH full item")
    assert a("EVAL return(redis.call(unpack(ARGV))) 0 BLPOP full 0") == ["full", "item"]


def test_scripts_get_the_clock_of_os_and_nothing_else(a):
    script = b"local names = {} for name in pairs(os) do names[#names + 1] = name end return {names, os.clock() > 0}"
    assert plain(a.ask(b"EVAL", script, b"0")) == [["clock"], 1]


def test_xtrim_with_references_reads_no_removed_entry():
    with Cluster(1) as cluster:
        c = Connection(cluster.ports[0])
        for count in range(1, 40):
            for removed in range(1, count + 1):
                adds = [[b"XADD", b"x", b"1-*", b"f", b"v" * (i * count % 50)] for i in range(count)]
                commands = [[b"DEL", b"x"], *adds, [b"XTRIM", b"x", b"ACKED", b"MINID", b"1-%d" % removed], [b"XLEN", b"x"]]
                c.send(commands)
                assert [c.reply() for _ in commands][-2:] == [b":%d" % removed, b":%d" % (count - removed)]
