"""The commands that make bench-breadth times, and the data that they need. To add a command, add a template to a table.

A template has the commands of one operation, divided by " ; ". [N:words] repeats the words N times, and counts them in {j}.
{i} counts the operations, {s} is the operation's number below SMALL, each {k} is a number below KEYS, and each {u} is unique.
_ is a space."""
import functools
import itertools
import random
import re
from typing import NamedTuple

KEYS, SMALL, LARGE, MEDIUM = 100000, 1000, 100000, 1000  # strings; small keys of each type; items of a large key, and of a medium one
OPERATIONS_MAX = 16000
WORDS = {"V": "v" * 64, "KB": random.Random(1).randbytes(500).hex(), "PAGE": random.Random(2).randbytes(50000).hex()}
SERIAL = itertools.count(1)


class Fields(dict[str, object]):
    def __missing__(self, name: str) -> object:
        return int(random.random() * KEYS) if name == "k" else next(SERIAL) if name == "u" else WORDS[name]


@functools.lru_cache(16)
def unrolled(template: str) -> str:
    return re.sub(r"\[(\d+):([^]]*)]", lambda m: " ".join(m[2].replace("{j}", str(j)) for j in range(int(m[1]))), template)


def expand(template: str, i: int = 0) -> list[list[str]]:
    text = unrolled(template).format_map(Fields(i=i, s=random.randrange(SMALL)))
    return [[word.replace("_", " ") for word in part.split()] for part in text.split(" ; ")]


# name: (operations, template) of what is stored
DATA = {
    "strings": [(KEYS, "SET k:{i} {V}")],
    "pages": [(50, "SET page:{i} {PAGE}"), (1, "SET text:a [1:{KB}] ; SET text:b {KB}x")],
    "bits": [(2, "SETRANGE bits:{i} 999999 x ; SETRANGE bits:{i} 0 {PAGE}"), (SMALL, "SETBIT flags:{i} 999 1")],
    "hashes": [(SMALL, "HSET h:{i} [10:f{j} {k}]"), (1, f"HSET h:medium [{MEDIUM}:f{{j}} {{k}}]"),
               (1, f"HSET h:large [{LARGE}:f{{j}} {{k}}]"),
               (SMALL, "HSET h100:{i} [100:f{j} {k}]")],
    "lists": [(SMALL, "RPUSH l:{i} [10:{j}]"), (1, f"RPUSH l:medium [{MEDIUM}:{{j}}]"), (1, f"RPUSH l:large [{LARGE}:{{j}}]"),
              (SMALL, "RPUSH l100:{i} [100:item{j}]")],
    "sets": [(SMALL, "SADD s:{i} [10:m{j}]"), (2, f"SADD s:medium{{i}} [{MEDIUM}:m{{k}} m{{j}}]"),
             (2, f"SADD s:large{{i}} [{LARGE}:m{{k}}]"),
             (2, "SADD ids:{i} [400:{j}{i}]")],
    "zsets": [(SMALL, "ZADD z:{i} [10:{j} m{j}]"), (2, f"ZADD z:medium{{i}} [{MEDIUM}:{{k}} m{{j}}]"),
              (1, f"ZADD z:large [{LARGE}:{{k}} m{{j}}]"), (1, f"ZADD z:lex [{LARGE}:0 m{{j}}]")],
    "logs": [(SMALL, "PFADD p:{i} [20:{u}]"), (3, "PFADD p:large{i} [20000:{u}]")],
    "places": [(20000, "GEOADD geo 13.{k} 52.{k} m{i}")],
    "streams": [(LARGE, "XADD x:large 1{i}-1 user {k} action click"), (1, "XGROUP CREATE x:work g $ MKSTREAM ; XGROUP CREATE x:large g 0"),
                (1, "XREADGROUP GROUP g c COUNT 1000 STREAMS x:large >")],
}


class Row(NamedTuple):
    data: str
    timed: str
    before: str = ""  # runs for each operation, and is not timed
    after: str = ""
    most: int = OPERATIONS_MAX  # operations in a turn


def rows(data, *templates):
    return [Row(data, *([one] if isinstance(one, str) else one)) for one in templates]


def consumed(command, store, most):
    return command, store, "DEL t:{i} t2:{i}", most


COMMANDS = [
    *rows("strings", "GET k:{k}", "SET k:{k} {V}", "MGET [10:k:{k}]", "MGET [100:k:{k}]", "MSET [10:k:{k} {V}]", "MSET [100:k:{k} {V}]",
          "EXISTS [10:k:{k}]", "TTL k:{k}", "SET k:{k} {V} GET", "INCRBYFLOAT float:{s} 0.1", "APPEND log:{s} {V}", "RANDOMKEY", "DBSIZE",
          "SCAN 0", "SCAN 0 COUNT 1000", "SCAN 0 MATCH none* COUNT 1000", "KEYS k:123*", "MEMORY USAGE k:{k}", "DUMP k:{k}",
          "SET lock:{s} {u} NX PX 9000 ; DEL lock:{s}", ("DEL t:{i}", "SET t:{i} {V}"),
          consumed("RENAME t:{i} t2:{i}", "SET t:{i} {V}", 8000),
          ("UNLINK [100:t:{i}:{j}]", "MSET [100:t:{i}:{j} {V}]", "", 200), ("FLUSHDB", "SELECT 1 ; MSET [50000:t:{j} {V}]", "SELECT 0", 1),
          "MULTI ; [1:INCR n:{s}] ; EXPIRE n:{s} 900 ; EXEC", "MULTI ; " + "SET k:{k} {V} ; " * 10 + "EXEC",
          "WATCH k:{s} ; GET k:{s} ; MULTI ; SET k:{s} {V} ; EXEC", "EVAL return_1 0", "EVAL return_redis.call('GET',KEYS[1]) 1 k:{k}",
          "EVAL for_i=1,100_do_redis.call('SET',KEYS[1],i)_end 1 n:{s}", "EVAL return_cjson.encode(cjson.decode(ARGV[1])) 0 [1,2,3]",
          "PING", "PUBLISH nobody {V}", "INFO", "INFO memory", "INFO keyspace", "INFO everything", "CONFIG GET maxmemory", "CLIENT LIST",
          "CLIENT SETNAME name", "COMMAND DOCS", "COMMAND INFO get", "HELLO 2"),
    *rows("pages", "GET page:1", "SET page:2 {PAGE}", "GETRANGE page:1 5000 5100", "SETRANGE page:3 {k} x", "STRLEN page:1",
          ("APPEND page:4 {V}", "", "", 2000), "EXPIRE page:5 9000", "DUMP page:1", "COPY page:1 page:6 REPLACE", "LCS text:a text:b LEN"),
    *rows("bits", "SETBIT flags:{s} {s} 1", "SETBIT bits:0 1{k} 1", "GETBIT bits:0 1{k}", "BITCOUNT bits:1", "BITPOS bits:1 1 200000",
          "BITOP AND bits:out bits:0 bits:1", "BITFIELD bits:0 INCRBY u8 #{k} 1", "BITFIELD flags:{s} INCRBY u8 #7 1"),
    *rows("hashes", "HGETALL h:{s}", "HGETALL h100:{s}", "HGETALL h:medium", "HGETALL h:large", "HMGET h:large [10:f{k}]",
          "HSET h:large f{k} {u}",
          "HSET h:{s} [10:f{j} {k}]", "HSCAN h:large 0 COUNT 100", "HRANDFIELD h:large 10", "HINCRBYFLOAT h:{s} float 0.1",
          "HSET h:{s} new 1 ; HDEL h:{s} new", "HEXPIRE h:large 9000 FIELDS 1 f{k}", "DUMP h:medium", "COPY h:medium h:copy REPLACE",
          ("HSET t:{i} [10:f{j} {k}]", "", "DEL t:{i}", 4000), ("HSET t:{i} [100:f{j} {k}]", "", "DEL t:{i}", 500),
          ("DEL t:{i}", "HSET t:{i} [10:f{j} {k}]", "", 4000), ("DEL t:{i}", "HSET t:{i} [100:f{j} {k}]", "", 500),
          ("DEL t:{i}", "HSET t:{i} [1000:f{j} {k}]", "", 50), consumed("RENAME t:{i} t2:{i}", "HSET t:{i} [1000:f{j} {k}]", 50)),
    *rows("lists", "LRANGE l:{s} 0 -1", "LRANGE l100:{s} 0 -1", "LRANGE l:large 50000 50099", "LRANGE l:large 0 -1", "LINDEX l:large {k}",
          "LSET l:medium {s} {s}",
          "LPOS l:large 50000", "LINSERT l:medium BEFORE 500 new ; LREM l:medium 1 new", "LREM l:large 0 absent",
          "LMOVE l:large l:large LEFT RIGHT",
          "LPUSH l100:{s} item ; LTRIM l100:{s} 0 99", "RPUSH l:queue [100:{V}] ; LPOP l:queue 100", "RPUSH l:queue {V} ; BLPOP l:queue 1",
          "SORT l:medium LIMIT 0 10", "SORT l:{s} ALPHA", ("DEL t:{i}", "RPUSH t:{i} [1000:{k}]", "", 100),
          consumed("LTRIM t:{i} 0 9", "RPUSH t:{i} [10000:{k}]", 10)),
    *rows("sets", "SMEMBERS s:{s}", "SMEMBERS s:medium0", "SMISMEMBER s:large0 [10:m{k}]", "SRANDMEMBER s:large0",
          "SRANDMEMBER s:large0 100",
          "SPOP s:large1 ; SADD s:large1 n{u}", "SINTER s:{s} s:large0", "SINTER s:medium0 s:medium1", "SINTER ids:0 ids:1",
          "SINTERCARD 2 s:large0 s:large1",
          "SUNION s:medium0 s:medium1", "SDIFF s:medium0 s:medium1", "SUNIONSTORE s:out s:medium0 s:medium1", "SSCAN s:large0 0 COUNT 100",
          "SADD s:{s} new ; SREM s:{s} new", ("SADD t:{i} [100:{k}]", "", "DEL t:{i}", 500)),
    *rows("zsets", "ZRANGE z:{s} 0 -1 WITHSCORES", "ZRANGE z:large 50000 50099 WITHSCORES", "ZRANGEBYSCORE z:large {k} +inf LIMIT 0 10",
          "ZRANGEBYLEX z:lex (m{k} + LIMIT 0 10", "ZRANK z:large m{k}", "ZSCORE z:large m{k}", "ZCOUNT z:large {s} {k}",
          "ZADD z:large {k} m{k}",
          "ZPOPMIN z:large ; ZADD z:large {k} m{u}", "ZRANDMEMBER z:large 10", "ZSCAN z:large 0 COUNT 100",
          "ZUNIONSTORE z:out 2 z:medium0 z:medium1",
          "ZINTERSTORE z:out 2 z:medium0 z:medium1", "ZRANGESTORE z:out z:large 0 999",
          "ZADD window:{s} {u} {u} ; ZREMRANGEBYRANK window:{s} 0 -11 ; ZCARD window:{s}",
          consumed("ZREMRANGEBYSCORE t:{i} 0 899", "ZADD t:{i} [1000:{j} m{j}]", 50)),
    *rows("logs", "PFADD p:{s} {s}{k}", "PFADD p:large0 {u}", "PFADD p:large1 [100:{u}]", "PFCOUNT p:{s}", "PFCOUNT p:large2",
          "PFCOUNT p:large0 p:large1",
          "PFADD p:large0 {u} ; PFCOUNT p:large0", "PFMERGE p:out p:large0 p:large1"),
    *rows("places", "GEOADD geo 13.{k} 52.{k} m{s}", "GEODIST geo m1 m{s}",
          "GEOSEARCH geo FROMLONLAT 13.5 52.5 BYRADIUS 3 km ASC COUNT 10"),
    *rows("streams", "XRANGE x:large 1{k} + COUNT 10", "XREVRANGE x:large + - COUNT 1000", "XREAD COUNT 100 STREAMS x:large 15000",
          "XLEN x:large",
          "XADD x:capped MAXLEN 1000 * a {k}", ("XREADGROUP GROUP g c COUNT 1 STREAMS x:work >", "XADD x:work * a {k}", "", 4000),
          ("XREADGROUP GROUP g c COUNT 100 STREAMS t:{i} > ; XACK t:{i} g [100:{j}-1]",
           "XGROUP CREATE t:{i} g 0 MKSTREAM ; " + " ; ".join(f"XADD t:{{i}} {j}-1 a b" for j in range(100)), "DEL t:{i}", 100),
          "XPENDING x:large g", "XPENDING x:large g - + 10", "XAUTOCLAIM x:large g d 0 0 COUNT 10", "XINFO STREAM x:large",
          "XINFO GROUPS x:large"),
]
WRITES = re.compile(r"\b(M?SET|DEL|UNLINK|FLUSHDB|RENAME|COPY|APPEND|INCR\w*|EXPIRE|SET(BIT|RANGE)|BITOP|H(SET|EXPIRE|INCR\w*)|"
                    r"[LR]PUSH|L(SET|MOVE|TRIM|INSERT)|"
                    r"[SZX]ADD|PF(ADD|MERGE)|GEOADD|\w+STORE|ZREM\w+|XREADGROUP|XAUTOCLAIM|PUBLISH)\b")
LEAF = [*rows("strings", ("GET k:{i}", "GET k:{i}"), "MGET [10:k:{j}]", "SET k:{k} {V}", "GET absent:{u}", "SET k:{s} {V} ; GET k:{s}"),
        *rows("pages", "GET page:1"),
        *rows("hashes", ("HGETALL h:{i}", "HGETALL h:{i}", "", SMALL), "HGET h:medium f{s}", "HSET h:medium f{s} {u} ; HGET h:medium f1")]
MEMCACHED_DATA = {"items": [(KEYS, "set k:{i} 0 0 64 ; {V}"), (SMALL, "set n:{i} 0 0 1 ; 1"), (1, "set page 0 0 100000 ; {PAGE}")]}
MEMCACHED = rows("items", "get k:{k}", "get [100:k:{k}]", "gets k:{k}", "set k:{k} 0 0 64 ; {V}",
                 "set k:{k} 7 900 64 ; {V}", "incr n:{s} 1",
                 "touch k:{k} 900", "gat 900 k:{k}", "add t:{i} 0 0 64 ; {V} ; delete t:{i}", "append k:{k} 0 0 1 ; x",
                 "mg k:{k} v f t c",
                 "ms k:{k} 64 T900 ; {V}", "get page", "set page 0 0 100000 ; {PAGE}", "stats")
# One request for each operation. Several commands are a request to /pipeline.
HTTP = [*rows("strings", "GET k:{k}", "SET k:{k} {V} EX 900", "MGET [100:k:{k}]", "INCR n:{s} ; EXPIRE n:{s} 900",
              " ; ".join(["GET k:{k}"] * 100), "EVAL return_redis.call('INCR',KEYS[1]) 1 n:{s}"),
        *rows("pages", "GET page:1", "SET page:2 {PAGE}"), *rows("hashes", "HGETALL h:{s}", "HGETALL h:medium")]
# Sent to a node that is not the sequencer.
ORDERED = [*rows("strings", "SET lock:{u} 1 NX PX 900", "SET k:{k} {V} GET", "APPEND log:{s} {V}",
                 "EVAL return_redis.call('INCR',KEYS[1]) 1 n:{s}", "WATCH k:{s} ; GET k:{s} ; MULTI ; SET k:{s} {V} ; EXEC"),
           *rows("lists", "RPUSH l:queue {V} ; LPOP l:queue", "LMOVE l:large l:large LEFT RIGHT"),
           *rows("zsets", "ZPOPMIN z:large ; ZADD z:large {k} m{u}"), *rows("streams", "XADD x:capped MAXLEN 1000 * a {k}")]
