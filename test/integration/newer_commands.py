"""For differential_newer.py: commands and options of strings, bitmaps, sorted sets, scans and streams that Redis 7.0 lacks."""
from grammar import MAX, MIN, SET_OPTIONS

POOLS = {
    "few": [b"1", b"a", b"", b"10"],
    "dig": [b"65cd25028f98f158", b"65CD25028F98F158", b"e6c632b61e964e1f", b"2d06800538d394c2", b"z" * 16, b"1"],  # of 1, a and ""
    "bound": [b"0", b"1", b"5", b"-5", b"20", b"100", b"x", MAX, MIN],
    "kf": [b"f0", b"f1"],  # counters that long double holds exactly
    "half": [b"0.5", b"-1.25", b"3", b"0", b"20", b"-7", b"x", b"inf", b"-inf", b""],
    "kr": [b"r0", b"r1"],  # streams that live long enough to get groups and pending entries
    "rid": [b"%d-%d" % (ms, number) for ms in (1, 2) for number in range(6)] + [b"x"],
    "nid": [b"1-*", b"1-*", b"1-*", b"2-*"],
    "rg": [b"g1", b"g2"],
    "refs": [b"KEEPREF", b"DELREF", b"ACKED", b"acked"],
    "nack": [b"SILENT", b"FAIL", b"FATAL", b"fail", b"x"],
    "never": [b"5000000", b"5000000", b"-1", b"x"],
}
COMPARED = "IFEQ few|IFNE few|IFDEQ dig|IFDNE dig"
REDIS_7_4 = """
ZRANK kz m [WITHSCORE]
ZREVRANK kz m WITHSCORE
HSCAN kh 0 COUNT many [NOVALUES|MATCH m]
BLPOP kl kl 0.001
BLMOVE kl kl end end 0.001
BZPOPMIN kz 0.001
XREAD BLOCK 1 STREAMS kr $
SSCAN km 0 NOVALUES
XADD kr nid m v
XADD kr nid m v
XADD kr nid m v
XREAD STREAMS kr +
XREAD COUNT lim STREAMS kr k + +
XRANGE kr - +
DEL kr
CLUSTER MYSHARDID
"""
REDIS_8 = f"""
SET ks few
SET ks few [{COMPARED}|NX|XX|GET|KEEPTTL|EX sec]
SET ks few IFEQ few [GET|PX sec]
DIGEST ks
DELEX k
DELEX ks [{COMPARED}]
MSETEX two ks v ks v [NX|XX|KEEPTTL|{SET_OPTIONS}]
MSETEX 1 ks few [NX|XX|KEEPTTL|EX sec]
INCREX ks [BYINT n|SATURATE|LBOUND bound|UBOUND bound|PERSIST|ENX|{SET_OPTIONS}]
INCREX ks BYINT bound LBOUND bound UBOUND bound [SATURATE|EX sec]
INCREX ks EX sec [ENX|UBOUND bound]
INCREX kf BYFLOAT half [SATURATE|LBOUND half|UBOUND half|EX sec]
GET kf
PTTL ks
BITOP DIFF ks ks+
BITOP DIFF1 ks ks+
BITOP ANDOR ks ks+
BITOP ONE ks ks+
ZUNION two kz kz AGGREGATE COUNT WITHSCORES [WEIGHTS lim lim|AGGREGATE MAX]
ZINTER two kz km AGGREGATE COUNT WITHSCORES [WEIGHTS lim lim]
ZUNIONSTORE kz 2 kz kz AGGREGATE COUNT
XADD kr refs MAXLEN two nid m v
XADD kr MINID rid refs nid m v
XTRIM kr MAXLEN lim [refs]
XTRIM kr refs MINID rid
XGROUP CREATE kr rg 0 MKSTREAM
XREADGROUP GROUP rg co COUNT two STREAMS kr >
XREADGROUP GROUP rg co COUNT two CLAIM never STREAMS kr >
XREADGROUP GROUP rg co CLAIM 0 STREAMS kr 0
XACK kr rg rid+
XDELEX kr refs IDS two rid rid
XDELEX kr IDS 1 rid [refs]
XDELEX k IDS 1 rid
XACKDEL kr rg refs IDS two rid rid
XACKDEL kr rg IDS 3 rid rid rid [refs]
XACKDEL k gr IDS 1 rid
XNACK kr rg nack IDS two rid rid [RETRYCOUNT bound|FORCE]
XNACK k gr nack IDS 1 rid
XAUTOCLAIM kr rg co never 0
XCLAIM kr rg co never rid
XPENDING kr rg IDLE 5000000 - + 10
XPENDING kr rg
XCFGSET kr [IDMP-DURATION bound|IDMP-MAXSIZE bound]
XADD kr IDMP few few 1-1 m v
"""
VALKEY = """
SET ks few
DELIFEQ ks few
HSETEX kh NX FIELDS 1 m v
HSETEX kh XX FNX FIELDS 2 m v m v
HSETEX kh XX EX 100000 FIELDS 1 m v
CLIENT CAPA few
ZSCAN kz 0 COUNT many [NOSCORES|MATCH m]
"""


def has(command, *words):
    return any(word.upper() in words for word in command)


def without_idle_times(reply):
    return [[key, [entry[:2] + entry[3:] for entry in entries]] for key, entries in reply]


ACCEPTED = [("two clocks, for entries that XNACK has released", False, lambda c, a, b: c[0] == b"XREADGROUP" and has(c, b"CLAIM")
             and isinstance(a, list) and isinstance(b, list) and without_idle_times(a) == without_idle_times(b))]
LEFT_OUT = [
    # Redis replies twice, with the old value and with an error.
    lambda c: has(c, b"GET") and any(has([word], b"IFDEQ", b"IFDNE") and len(text) != 16 for word, text in zip(c, c[1:])),
]
