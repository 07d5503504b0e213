"""Everything that anneal-inspect prints about small directories and stores, sound and damaged in each way.

A story writes files (formats.py) and yields command lines. inspect_reports.txt has their output. After a change of the output, run this with ACCEPT=1,
which writes that file anew, and read the difference."""
import contextlib
import http.server
import json
import os
import pathlib
import re
import shutil
import struct
import subprocess
import threading
import urllib.parse

import formats
import pytest
import redis
from formats import A, B, C, DELTAS, END, EXPIRY, HEADER, IMAGE, MEMBERS, OBJECT_DELTAS, OBJECT_IMAGE, RESET, STRING
from formats import delta, deltas, header, image, message, object_record, pieces, record
from servers import SERVER, Cluster

INSPECT = SERVER.replace("anneal-server", "anneal-inspect")
REPORTS = pathlib.Path(__file__).with_name("inspect_reports.txt")
KEPT = REPORTS.with_name("kept") / "c0ae976"
BEGAN_MS = 1577836800_000  # 2020-01-01T00:00:00Z
HEAD, BODY = 20, -5  # places in an object
SECRET = bytes(range(32))
STORIES = []


def story(function):
    STORIES.append(function)
    return function


def write(name, *contents):
    path = pathlib.Path(name)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(b"".join(contents))
    os.utime(path, ns=(0, (BEGAN_MS + 123) * 10**6))


def remove(*patterns):
    for path in [path for pattern in patterns for path in pathlib.Path().glob(pattern)]:
        (shutil.rmtree if path.is_dir() else os.remove)(path)


def damaged(data, at=-1):
    data = bytearray(data)
    data[at] ^= 1
    return bytes(data)


def damage(at, *names):
    for name in names:
        write(name, damaged(pathlib.Path(name).read_bytes(), at))


def after(steps):
    """The counters of the 4 shards after so many steps. A step is 6 writes to 3 shards."""
    return [steps, 2 * steps, 0, 3 * steps]


def step(number, writer=A):
    return deltas(writer, after(number - 1), after(number))


def expiring():
    """Three keys in shard 2. They expire after 1 second, after 10 seconds, and in the year 2255."""
    ends = {b"soon": BEGAN_MS + 1000, b"later": BEGAN_MS + 10000, b"last": 9 * 10**12}
    return message(0, delta(A, 2, 0, [each for key, at in ends.items() for each in ((STRING, key, b"v"), (EXPIRY, key, struct.pack(">Q", at)))]), 0)


# ------------------------------------------------------------- directories


def log(number):
    return f"anneal-log.{number:020}"


def checkpoint(number):
    return f"anneal-checkpoint.{number:020}"


def logged(*steps, writer=A):
    return b"".join(record(DELTAS, step(number, writer)) for number in steps)


def images(steps, shards=range(4)):
    return b"".join(record(IMAGE, image(shard, {A: after(steps)[shard]})) for shard in shards)


def directory():
    """Node A has step 1 in a checkpoint, and steps 2 to 4 in two logs."""
    write("node-id", b"000000000000000a")
    write(checkpoint(2), header(), record(MEMBERS, b"table"), images(1, range(3)), *pieces(3, {A: 3}), record(END))
    write(log(2), header(), logged(2, 3))
    write(log(3), header(), logged(4))


@story
def a_directory_with_each_kind_of_file():
    directory()
    write(log(1), header(), record(RESET), logged(1))
    write(log(4))
    write(f"anneal-damage.{1:020}", b"bytes")
    write("anneal-checkpoint.tmp", header(), images(4, [1]))
    write("notes", b"not ours")
    os.mkdir(log(5))
    yield from (".", ". list --json", ". verify --cluster-name anneal", ". verify --json", f". dump {checkpoint(2)}", ". dump anneal-checkpoint.tmp")
    yield from (f". dump anneal-damage.{1:020}", ". --cluster-name annexe", ". --cluster-name a", ". --until 1", ". --manifest 1")
    write("anneal-doubt")
    yield ". verify"


@story
def the_keys_of_a_directory():
    order = bytes([3, 1, 2, 0, *range(4, 100)])  # SWAPDB 0 3
    settings = [(STRING, b"\xffanneal\xfforder", order), (STRING, b"\xffanneal\x03swapped", b""), (STRING, b"\xffanneal\x01\xfe", b"\xff\x00")]
    write(log(1), header(), record(DELTAS, expiring()), record(DELTAS, message(0, delta(A, 3, 0, settings), 0)))
    yield from (". dump", ". dump --expired", ". verify")


@story
def a_damaged_record_costs_the_deltas_that_follow():
    directory()
    write(log(2), header(), damaged(logged(2)), logged(3), logged(2, writer=B), b"torn")
    yield from (".", ". --json", ". verify", ". verify --json", f". dump {log(2)}", ". dump")
    write(log(2), header(), logged(2, 3), damaged(logged(1, writer=B)), logged(2, writer=B))
    yield ". verify"


@story
def only_the_first_places_of_damage_are_named():
    write(log(1), header(), (b"damage" + record(MEMBERS)) * 7)
    write(log(2), header(), b"torn")
    yield ". verify"


@story
def a_gap_is_damage_only_in_the_own_writes():
    directory()
    write(log(4), header(), logged(2, writer=C))
    yield ". verify"
    remove(log(2))
    yield ". verify"
    remove("node-id")
    yield ". verify"


@story
def invalid_records_are_counted():
    beyond = message(0, delta(A, 4, 0, [(STRING, b"k", b"v")]), 0)
    write(log(1), header(), *(record(DELTAS, payload) for payload in (b"", beyond, message(0, 1, 0, 0), step(1)[:-1])))
    write(log(2), header(), *(record(IMAGE, payload) for payload in (b"", message(), message(0), image(4, {}))), record(99), record(0))
    write(log(3), header(), record(99))
    write(log(4), logged(2))
    write(log(5), record(HEADER))
    write(log(6), header("other"), logged(3))
    write(log(7), header(), logged(4), pieces(0, {B: 1})[0])
    yield from (". verify", f". dump {log(2)}")


@story
def a_damaged_checkpoint_costs_the_shards_without_a_later_image():
    write(checkpoint(1), header(), images(1))
    write(log(1), header(), images(1), logged(5, writer=B), b"torn")
    write(checkpoint(2), header(), images(2, [1]), record(IMAGE, image(2, {})[:-1]), pieces(3, {A: 6})[0])
    yield ". verify"
    write(log(2), header(), images(2, [0, 2]), *pieces(3, {A: 6}))
    yield ". verify"
    remove("*")
    for shards in 8, 9, 65537:
        write(checkpoint(1), header(shards=shards))
        yield ". verify"


@story
def a_reset_counts_unless_a_later_checkpoint_has_data():
    directory()
    write(log(2), header(), logged(3), record(RESET), record(DELTAS, deltas(B, [0], [1])))
    remove(log(3))
    yield ". verify"
    write(checkpoint(3), header(), record(MEMBERS))
    yield ". verify"
    write(checkpoint(3), header(), images(3), record(END))
    yield ". verify"


@story
def without_a_header_the_shards_must_be_given():
    write(log(1), damaged(header()), images(1, [1]))
    yield from (".", ". --json", ". verify", ". verify --json", ". dump", ". dump --shards 4 --cluster-name any", f". dump {log(1)}")


@story
def a_place_without_data_is_explained():
    yield from (".", "none", "URL", "URL/none")
    for folder in "segment", "manifest", "claim":
        remove("*")
        write(folder + "/other")
        yield "."
    yield "URL"


@story
def wrong_arguments_are_explained():
    write("key", b"short")
    yield from ("--json", "-v", "--version", ". show", ". verify x", ". dump x y", ". --shards", ". --key-file none", ". --object-store-key-file key")
    yield from (". --until today", ". --until 2020-01-01T00:00:00+01", ". --until 1 --manifest 1")


# ------------------------------------------------------------ object stores


def segment(number, writer=A):
    return f"segment/{writer:016x}-{1:016x}/{number:020}"


def part(number, first):
    return f"checkpoint/{A:016x}-{1:016x}/{BEGAN_MS + 1000 * number:020}/{first:05}"


def manifest(number):
    return f"manifest/{number:020}"


def claim(number, kind="claim"):
    return f"{kind}/{A:016x}/{number:020}"


def put(key, body, head=b"", **options):
    write(key, formats.stored_object(key.split("/")[0], body, head, **options))


def put_segment(number, writer=A, upto=None, body=None, shards={}, members=b"", **options):
    """Segment 3 has step 3, and was made after 3.09 seconds. `shards` says of which it has images."""
    if body is None:
        body = object_record(OBJECT_DELTAS, step(number, writer)) if number and not upto else b""
    body += b"".join(object_record(OBJECT_IMAGE, image(shard, applied)) for shard, applied in shards.items())
    head = formats.segment_head(writer, number, BEGAN_MS + 1000 * number + 90, upto or after(number), shards, members)
    put(segment(number, writer), body, head, **options)


def put_checkpoint(number, **options):
    """Checkpoint 2 has the steps up to 2, and was made after 2.5 seconds. One part has shard 0, and one the others."""
    parts = []
    for shards in [0], [1, 2, 3]:
        key, applied = part(number, shards[0]), [{A: after(number)[shard]} for shard in shards]
        put(key, b"".join(object_record(OBJECT_IMAGE, image(*each)) for each in zip(shards, applied)), **options)
        parts.append((key, os.path.getsize(key), shards[0], applied))
    put(manifest(number), formats.manifest(number, BEGAN_MS + 1000 * number + 500, 4, parts, {A: number}), **options)


def store(segments, checkpoints=(), **options):
    remove("*")
    for number in segments:
        put_segment(number, **options)
    for number in checkpoints:
        put_checkpoint(number, **options)


@story
def a_store_with_each_kind_of_object():
    store([1, 3, 4], [2])
    put_segment(0, B, members=bytes(9000))
    put_segment(1, B, shards={2: {C: 2}})
    put(claim(1), b"boot ~\x7f\x1f\xff")
    put(claim(1, "verdict"), b"")
    write("notes", b"not ours")
    write("segment/other", b"nor this")
    yield from ("--object-store URL", "URL list --json", "URL verify --cluster-name anneal", "URL verify --json", "URL verify --cluster-name other")
    yield from (f"URL dump {key}" for key in (segment(1, B), part(2, 1), manifest(2), claim(1), "notes"))


@story
def compressed_objects_that_a_node_wrote():
    shutil.copytree(KEPT / "store", ".", dirs_exist_ok=True)
    yield "URL dump"
    remove("segment", "claim", "verdict")
    yield from ("URL --cluster-name other", "URL dump checkpoint/7347894bf61c8567-1680553063d1ea60/00000001797512681953/00000")


@story
def as_many_objects_as_the_first_table_of_the_inspector_holds():
    store(range(64))
    yield "URL verify"


@story
def times_before_1970_and_in_years_with_many_digits():
    for ms in 2**64 - 1, 2**63 - 1:
        put(f"checkpoint/{A:016x}-{1:016x}/{ms:020}/00000", b"")
    yield from ("URL --cluster-name any", "URL verify", "URL dump")


@story
def the_past_is_chosen_to_the_millisecond():
    store(range(4), [1, 2])
    yield from (f"URL verify --until 2020-01-01T00:00:{seconds}" for seconds in ("01Z", "02.0899Z", "02.09", "02.499Z", "02.5Z"))
    yield from ("URL dump --manifest 1", "URL verify --manifest 3")
    store([0, 1, 2])
    damage(BODY, segment(2))
    yield from (f"URL verify --until {BEGAN_MS + ms}" for ms in (2089, 2090))
    store([0, 2])
    yield from (f"URL verify --until {BEGAN_MS + ms}" for ms in (2089, 2090))
    store([3, 4], [1])
    damage(BODY, segment(4))
    yield "URL verify --manifest 1"


@story
def keys_expire_by_the_time_that_is_asked_for():
    put_segment(0, upto=[0, 0, 6, 0], body=object_record(OBJECT_DELTAS, expiring()))
    yield from ("URL dump", "URL dump --expired", f"URL dump --until {BEGAN_MS + 5000}")


@story
def a_damaged_segment_costs_its_writes_and_those_that_follow():
    store(range(6), [1])
    put_segment(0, B)
    damage(BODY, segment(1), segment(3))
    yield from ("URL verify", "URL verify --json", f"URL dump {segment(3)}")
    damage(BODY, segment(4))
    yield "URL verify"
    put_segment(4)
    damage(HEAD, segment(3), segment(5))
    yield from ("URL verify", f"URL dump {segment(3)}")
    store([0, 1, 2])
    damage(HEAD, segment(0))
    yield from ("URL verify", "URL", "URL --json")
    damage(BODY, segment(1))
    yield from ("URL verify", "URL dump")


@story
def damage_at_both_ends_of_a_long_stream():
    for number in range(64):
        put_segment(number, upto=after(0))
    damage(BODY, segment(0))
    damage(HEAD, segment(63))
    yield "URL verify"


@story
def missing_segments_are_found_by_their_numbers():
    for segments in [0, 1, 3], [2, 3], [1, 4, 5, 6]:
        store(segments)
        put_segment(1, C)
        yield "URL verify"
    store([0, 1])
    put_segment(3, upto=after(2))
    yield "URL verify"
    store([0])
    put_segment(1, body=b"")
    yield "URL verify"


@story
def images_in_segments_count_as_writes():
    store([], [1])
    put_segment(0, B, shards={0: {A: 1}, 1: {A: 2}})
    put_segment(1, B, upto=after(0), shards={0: {A: 1}, 1: {A: 3, C: 4}})
    put_segment(2, B, upto=[0, 0, 7, 0], shards={2: {B: 7}})
    damage(BODY, segment(0, B), segment(1, B), segment(2, B))
    yield "URL verify"
    put_segment(0, C, shards={1: {A: 3, C: 4}, 2: {B: 7}})
    yield "URL verify"


@story
def older_objects_stand_in_for_a_damaged_part():
    store([2, 3], [1, 2])
    damage(BODY, part(2, 0))
    remove(part(2, 1))
    yield "URL verify"
    remove(segment(2))
    damage(BODY, segment(3))
    yield "URL verify"
    store([], [1, 2, 3])
    damage(BODY, part(1, 0), part(3, 0))
    remove(part(1, 1), manifest(3))
    yield from ("URL verify", "URL dump")
    remove("*")
    for number in 1, 2:
        put(manifest(number), formats.manifest(number, BEGAN_MS, 4, [(part(1, 2), 100, 2, [{B: 5}])], {}))
    yield "URL verify"


@story
def an_older_manifest_stands_in_for_a_damaged_one():
    store([3, 4], [1, 2, 3])
    damage(BODY, manifest(1), manifest(3))
    yield "URL verify"
    remove(segment(3))
    yield "URL verify"
    store([], [1])
    damage(BODY, manifest(1))
    yield from ("URL verify --json", "URL verify --shards 4")


@story
def objects_with_right_checksums_and_wrong_contents():
    store([0], [1])
    put(part(2, 0), object_record(3, b"x") + b"cut")
    put(claim(1), b"", version=4)
    put(claim(2), b"", cluster=b"other")
    write(claim(3), b"ANRO")
    shutil.copy(manifest(1), claim(4))
    write(claim(1, "verdict"))
    put(manifest(2), b"no manifest")
    shutil.copy(manifest(1), manifest(3))
    put(manifest(4), formats.manifest(4, BEGAN_MS, 5, [], {}))
    put_segment(1, body=object_record(OBJECT_IMAGE, b"") + object_record(OBJECT_DELTAS, b""))
    put(segment(2), b"", b"no head")
    shutil.copy(segment(0), segment(3))
    put_segment(4, upto=[1, 1])
    write(segment(5), b"ANRO")
    write(segment(0, B), pathlib.Path(segment(0)).read_bytes())
    yield from ("URL verify", "URL", f"URL dump {part(2, 0)}", f"URL dump {manifest(2)}", f"URL dump {segment(3)}")
    remove("claim", "verdict", "manifest/*[234]")
    yield "URL verify --manifest 1"


@story
def encrypted_objects_need_a_key():
    store([2], [1], secret=SECRET)
    write(".key", SECRET.hex().encode())
    write(".other", b"0" * 64)
    yield from ("URL", "URL verify", "URL verify --json", "URL verify --manifest 1", "URL dump", f"URL dump {segment(2)}")
    yield from ("URL verify --key-file .key --object-store-key-file .other", "URL verify --key-file .other")
    put_segment(3, secret=bytes(32))
    yield "URL verify --key-file .key"
    damage(BODY, segment(2))
    yield "URL verify"
    remove("segment")
    put_checkpoint(1)
    yield "URL verify --key-file .key"
    put(part(1, 0), b"", secret=SECRET)
    yield from ("URL dump", "URL verify --key-file .other")
    store([0], secret=SECRET)
    yield "URL dump"


@story
def more_objects_than_fit_on_a_page():
    put(claim(0), b"")
    for number in range(1, 1024):
        os.link(claim(0), claim(number))
    yield "URL verify"


class Bucket(http.server.BaseHTTPRequestHandler):
    """Serves the current folder as an S3 bucket. The first requests for a key get the statuses in server.statuses[key]; lists have the key ""."""

    def do_GET(self):
        key = urllib.parse.urlsplit(self.path).path[len("/bucket/"):]
        status, body = (self.server.statuses.get(key) or [200]).pop(0), b""
        if status == 200 and key:
            body = pathlib.Path(key).read_bytes()
        elif status == 200:
            names = sorted(str(path) for path in pathlib.Path().rglob("*") if path.is_file())
            entries = "".join(f"<Contents><Key>{name}</Key><Size>{os.path.getsize(name)}</Size></Contents>" for name in names)
            body = f"<ListBucketResult>{entries}</ListBucketResult>".encode()
        elif status == 404:
            body = b"<Error><Code>NoSuchKey</Code></Error>"
        self.wfile.write(b"HTTP/1.0 %d X\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body))


@contextlib.contextmanager
def bucket():
    with http.server.HTTPServer(("127.0.0.1", 0), Bucket) as server:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield server, f"s3://bucket --object-store-endpoint http://127.0.0.1:{server.server_port}"
        server.shutdown()


@story
def reading_begins_again_five_times_if_objects_vanish():
    store(range(3), [1])
    write(claim(1))
    write(manifest(2))
    with bucket() as (server, url):
        for server.statuses in ({part(1, 0): [404] * 5}, {part(1, 0): [404] * 6}, {segment(2): [404] * 99}, {segment(2): [403]},
                                {segment(2): [404], "": [200, 403]}):
            yield url + " verify"
            remove(claim(1), manifest(2))
        server.statuses = {part(1, 0): [404], part(1, 1): [403], manifest(1): [404]}
        yield url


# ------------------------------------------------------------------- tests


def report(line):
    """The command line, standard output, standard error behind "! ", and the exit status. Dumped keys are sorted."""
    env = {**os.environ, "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "no_proxy": "*", "MALLOC_CONF": "junk:true"}
    words = [word.replace("URL", "file://" + os.getcwd()) for word in line.split()]
    done = subprocess.run([INSPECT, *words], capture_output=True, text=True, timeout=60, env=env)
    out = "".join(sorted(done.stdout.splitlines(True))) if done.stdout.startswith('{"key"') else done.stdout
    text = f"$ {line}\n{out}" + "".join("! " + each for each in done.stderr.splitlines(True)) + f"exit {done.returncode}\n"
    return re.sub(r"(?m) +$|(?<=127\.0\.0\.1):\d+", "", text.replace(os.getcwd(), "/here"))


@pytest.mark.parametrize("told", STORIES)
def test_report(told, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    expected, text = dict(re.findall(r"(?s)# (\w+)\n(.*?\n)\n", REPORTS.read_text())), "".join(map(report, told()))
    if os.environ.get("ACCEPT"):
        expected[told.__name__] = text
        REPORTS.write_text("".join(f"# {each.__name__}\n{expected[each.__name__]}\n" for each in STORIES if each.__name__ in expected))
    assert text == expected[told.__name__]


def test_output_that_cannot_be_written_is_an_error():
    with open("/dev/full", "w") as full:
        done = subprocess.run([INSPECT, KEPT / "disk"], stdout=full, stderr=subprocess.PIPE, text=True)
    assert (done.returncode, done.stderr) == (2, "anneal-inspect: standard output cannot be written to\n")


def test_lists_are_dumped_in_their_order_and_other_types_by_name():
    with Cluster(1, "--appendonly", "yes", "--appendfsync", "always", "--shards", "4") as cluster:
        client = redis.Redis("127.0.0.1", cluster.ports[0], socket_timeout=20)
        client.rpush("list", "b", "c", "a")
        client.xadd("stream", {"f": "first"}, "1-1")
        client.xadd("stream", {"f": "second"}, "2-1")
        client.zadd("zset", {"b": 1, "a": 2.5})
        client.sadd("set", *range(300))
        dumped = {line["key"]: line["value"] for line in map(json.loads, subprocess.check_output([INSPECT, cluster.nodes[0].dir, "dump"]).splitlines())}
    assert dumped["set"] == sorted(map(str, range(300))) and dumped["zset"] == [["a", "2.5"], ["b", "1"]]
    assert [value for _, value in dumped["list"]] == ["b", "c", "a"]
    assert ["first" in str(entry) for entry in dumped["stream"]] == [True, False]
