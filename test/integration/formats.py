"""Writes logs, checkpoints and objects without a node, so that a test chooses each byte, time and counter.

The formats are described in persist/replay.h, persist/disk/journal.h, persist/archive/object.h and layout.h. There are three writers, A, B and C.
Each write sets a key of its own: the third write of A to shard 1 sets a1.3. `applied` says how far each writer is: {A: 3, B: 1}."""
import ctypes
import ctypes.util
import functools
import hashlib
import struct

WRITERS = A, B, C = 0xa, 0xb, 0xc  # their incarnation is 1
STRING, EXPIRY = 2, 4
HEADER, DELTAS, IMAGE, RESET, END, MEMBERS, PIECE, LAST_PIECE = range(1, 9)
OBJECT_DELTAS, OBJECT_IMAGE = 1, 2
OBJECT_KINDS = {"segment": 1, "checkpoint": 2, "manifest": 3, "claim": 4, "verdict": 5}


@functools.cache
def crc32c(data):
    crc = 0xffffffff
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82f63b78 * (crc & 1)
    return crc ^ 0xffffffff


def packed(item):
    """msgpack of numbers and bytes. The items of a list follow each other, without a count."""
    if isinstance(item, int):
        return bytes([item]) if item < 128 else struct.pack(">BQ", 0xcf, item)
    if isinstance(item, bytes):
        return struct.pack(">BH", 0xc5, len(item)) + item
    return b"".join(map(packed, item))


def message(*items):
    return packed([len(WRITERS), [struct.pack(">QQ", writer, 1) for writer in WRITERS], items])


def dot(writer, counter):
    return WRITERS.index(writer), counter


def vclock(applied):
    dots = [dot(writer, counter) for writer, counter in applied.items() if counter]
    return len(dots), dots


def writes(writer, shard, after, upto):
    return [(STRING, b"%x%d.%d" % (writer, shard, n + 1), b"v") for n in range(after, upto)]


def delta(writer, shard, after, written):
    units = [(n, kind, 3, key, 1, value) for n, (kind, key, value) in enumerate(written, 1)]
    return shard + 1, dot(writer, after + len(written)), after, 1, units, 0


def deltas(writer, after, upto):
    """`after` and `upto` have a counter for each shard."""
    return message(0, [delta(writer, shard, lo, writes(writer, shard, lo, hi)) for shard, (lo, hi) in enumerate(zip(after, upto)) if hi > lo], 0)


def elements(shard, applied):
    return [(kind, 1, key, 1, dot(writer, n), 1, value, 0)
            for writer, upto in applied.items() for n, (kind, key, value) in enumerate(writes(writer, shard, 0, upto), 1)]


def image(shard, applied, with_elements=True):
    return message(shard + 1, 2, vclock(applied), 0, 0, 1, 0, elements(shard, applied) * with_elements, 0)


def pieces(shard, applied):
    """An image as two records."""
    first = message(shard + 1, elements(shard, applied), 0) + bytes(4)
    return record(PIECE, first), record(LAST_PIECE, image(shard, applied, False) + struct.pack("<I", crc32c(first)))


def record(kind, payload=b""):
    head = struct.pack("<IH", len(payload), kind)
    head += struct.pack("<H", crc32c(head) & 0xffff)
    return b"ANRL" + head + struct.pack("<I", crc32c(head + payload)) + payload


def header(cluster="anneal", shards=4):
    return record(HEADER, f"anneal 1, cluster {cluster}, {shards} shards\n".encode())


def object_record(kind, payload):
    return struct.pack("<BI", kind, len(payload)) + payload


def segment_head(writer, number, made_ms, upto, images, members):
    return message(writer, 1, number, made_ms, 0, len(upto), upto, 0, len(images), [(shard, vclock(applied)) for shard, applied in images.items()], members)


def manifest(number, made_ms, shards, parts, marks):
    """Each part is (key, bytes, first shard, `applied` of each of its shards)."""
    parts = [(key.encode(), size, first, len(applied), list(map(vclock, applied))) for key, size, first, applied in parts]
    return message(A, 1, number, made_ms, shards, len(parts), parts, len(marks), [(writer, 1, last) for writer, last in marks.items()], b"members")


@functools.cache
def sodium():
    return ctypes.CDLL(ctypes.util.find_library("sodium"))


def encrypted(body, before, nonce, secret):
    out, key, size = ctypes.create_string_buffer(len(body) + 16), hashlib.blake2b(b"anneal object 1", digest_size=32, key=secret).digest(), ctypes.c_uint64
    sodium().crypto_aead_xchacha20poly1305_ietf_encrypt(out, None, body, size(len(body)), before, size(len(before)), None, nonce + bytes(8), key)
    return out.raw


def stored_object(kind, body, head=b"", secret=None, cluster=b"anneal", version=1):
    tag, nonce = hashlib.blake2b(b"anneal cluster of 4 shards\0" + cluster, digest_size=16).digest()[7::-1], bytes(range(16))
    fixed = struct.pack("<4sBBH8s16sIQQ", b"ANRO", version, OBJECT_KINDS[kind], 2 * bool(secret), tag, nonce, len(head), len(body) + 16 * bool(secret),
                        len(body))
    before = fixed + struct.pack("<I", crc32c(fixed + head)) + head
    whole = before + (encrypted(body, before, nonce, secret) if secret else body)
    return whole + struct.pack("<I", crc32c(whole))
