"""The shapes of make bench-shapes: the commands that store each one, and the commands that are timed."""
import random
from collections.abc import Callable, Iterator
from typing import NamedTuple

import loads

Command = tuple[object, ...]
# redis-benchmark replaces this with a number of 12 digits, below the size of the shape.
NUMBER = "__rand_int__"
ANY_KEY, ONE_KEY = "k:" + NUMBER, "large"
TTL_S, PAGE_BYTES = 9000, 20000
SESSION_FIELDS = ("creationTime", "lastAccessedTime", "maxInactiveInterval", "attr:user", "attr:csrf", "attr:locale")
LIMITER = "local n=redis.call('INCR',KEYS[1]) if n==1 then redis.call('PEXPIRE',KEYS[1],600000) end return {n,redis.call('PTTL',KEYS[1])}"
ITEMS_A_COMMAND = 100
# Larger batches would add the client's buffer to the memory of the keys.
BATCH_BYTES = 64 << 10
BATCH_END = b"end of the batch\r\n"


class Shape(NamedTuple):
    size: int  # the number of keys, or of the items in ONE_KEY
    store: Callable[[int], Iterator[Command]]  # gets the size
    probe: tuple[str, ...]  # all nodes must give the same reply. The key goes after the first word
    reads: tuple[Command, ...] = ()
    writes: tuple[Command, ...] = ()
    has_one_key: bool = False
    turn_length: float = 1  # multiplies the requests of a turn

    def first_keys(self, most: int) -> list[str]:
        return [ONE_KEY] if self.has_one_key else [key_name(number) for number in range(min(most, self.size))]


def key_name(number: int) -> str:
    return f"k:{number:012}"


def hex_digits(length: int) -> str:
    return random.randbytes(length // 2).hex()


def ten_names(prefix: str) -> list[str]:
    return [f"{prefix}:{random.getrandbits(24)}" for _ in range(10)]


def each_key(commands: Callable[[str], list[Command]]) -> Callable[[int], Iterator[Command]]:
    return lambda size: (command for number in range(size) for command in commands(key_name(number)))


def each_item(name: str, words: Callable[[int], Command]) -> Callable[[int], Iterator[Command]]:
    def store(size: int) -> Iterator[Command]:
        for first in range(0, size, ITEMS_A_COMMAND):
            yield name, ONE_KEY, *(word for number in range(first, min(size, first + ITEMS_A_COMMAND)) for word in words(number))
    return store


def session(key: str) -> list[Command]:
    return [("HSET", key, *(word for field in SESSION_FIELDS for word in (field, hex_digits(24)))), ("EXPIRE", key, TTL_S)]


def recent_requests(key: str) -> list[Command]:
    return [("ZADD", key, *(word for pair in enumerate(ten_names("request"), 17 * 10 ** 11) for word in pair))]


def shapes(scale: float) -> dict[str, Shape]:
    def scaled(size: int) -> int:
        return max(1, round(size * scale))

    entries = scaled(300000)
    return {
        "hash": Shape(scaled(200000), each_key(session), ("HGET", "lastAccessedTime"),
                      reads=(("HGETALL", ANY_KEY), ("HGET", ANY_KEY, "attr:user")),
                      writes=(("HSET", ANY_KEY, "lastAccessedTime", NUMBER + NUMBER), ("EXPIRE", ANY_KEY, TTL_S))),
        "counts": Shape(scaled(200000), each_key(lambda key: [("HINCRBY", key, field, 1) for field in ("views", "likes", "shares")]),
                        ("HGET", "views"), writes=(("HINCRBY", ANY_KEY, "views", 1),)),
        "set": Shape(scaled(100000), each_key(lambda key: [("SADD", key, *ten_names("page"))]), ("SCARD",),
                     reads=(("SMEMBERS", ANY_KEY), ("SISMEMBER", ANY_KEY, "x")), writes=(("SADD", ANY_KEY, "new:" + NUMBER),)),
        "ids": Shape(scaled(20000), each_key(lambda key: [("SADD", key, *random.sample(range(10 ** 7), 100))]), ("SCARD",)),
        "zset": Shape(scaled(100000), each_key(recent_requests), ("ZSCORE", "new"),
                      reads=(("ZRANGE", ANY_KEY, 0, -1),), writes=(("ZADD", ANY_KEY, NUMBER, "new"),)),
        "list": Shape(scaled(100000), each_key(lambda key: [("RPUSH", key, *ten_names("item"))]), ("LLEN",),
                      reads=(("LRANGE", ANY_KEY, 0, -1),), writes=(("LPUSH", ANY_KEY, NUMBER), ("RPOP", ANY_KEY))),
        "board": Shape(scaled(500000), each_item("ZADD", lambda number: (random.getrandbits(30), f"u:{number:012}")), ("ZCARD",),
                       reads=(("ZREVRANGE", ONE_KEY, 0, 9),), writes=(("ZINCRBY", ONE_KEY, 1, "u:" + NUMBER),), has_one_key=True),
        "queue": Shape(scaled(500000), each_item("RPUSH", lambda number: (f"{number % ITEMS_A_COMMAND:0100}",)), ("LLEN",),
                       writes=(("LPUSH", ONE_KEY, "x" * 100), ("RPOP", ONE_KEY)), has_one_key=True,
                       turn_length=7),  # only a long burst shows whether the peers keep up
        "stream": Shape(entries, lambda size: (("XADD", ONE_KEY, "*", "user", n, "action", "click") for n in range(size)), ("XLEN",),
                        writes=(("XADD", ONE_KEY, "MAXLEN", "~", entries, "*", "user", NUMBER, "action", "click"),), has_one_key=True),
        "limiter": Shape(scaled(200000), each_key(lambda key: [("SET", key, 1, "EX", TTL_S)]), ("GET",),
                         writes=(("EVAL", LIMITER, 1, ANY_KEY),)),
        "page": Shape(scaled(5000), each_key(lambda key: [("SET", key, hex_digits(PAGE_BYTES), "EX", TTL_S)]), ("GETRANGE", "0", "15"),
                      reads=(("GET", ANY_KEY),), writes=(("SET", ANY_KEY, hex_digits(PAGE_BYTES), "EX", TTL_S),), turn_length=1 / 4),
    }


def batches(shape: Shape) -> list[bytes]:
    """The requests that store a shape. Replies differ in length, so the last reply to each batch is BATCH_END."""
    parts = [bytearray()]
    for command in shape.store(shape.size):
        if len(parts[-1]) >= BATCH_BYTES:
            parts.append(bytearray())
        parts[-1] += loads.resp(*command).encode()
    end = loads.resp("ECHO", BATCH_END.decode().strip()).encode()
    return [bytes(part) + end for part in parts]
