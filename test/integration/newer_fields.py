"""Expiries of fields, for differential_newer.py. Times lie far ahead or have passed, so that no reply depends on the moment."""
from differential import is_error, lag, none_is_error
from servers import REDIS_VERSION

POOLS = {
    "fsec": [b"100000", b"5000000", b"0", b"-1", b"x", b"99999999999999"],
    "fat": [b"9999999999", b"8888888888", b"7777777777", b"1", b"-1", b"70368744178"],
    "fatms": [b"9999999999999", b"8888888888888", b"7777777777001", b"1", b"x", b"70368744177663", b"70368744177664"],
    "fif": [b"NX", b"XX", b"GT", b"LT", b"gt"],
}
REDIS_7_4 = """
HEXPIRE kh fsec FIELDS 2 m m
HPEXPIRE kh fsec NX FIELDS 1 m
HEXPIREAT kh fat FIELDS 3 m m m
HEXPIREAT kh fat fif FIELDS 2 m m
HPEXPIREAT kh fatms fif FIELDS 3 m m m
HPERSIST kh FIELDS 2 m m
HTTL kh FIELDS 3 m m m
HPTTL kh FIELDS 1 m
HEXPIRETIME kh FIELDS 3 m m m
HPEXPIRETIME kh FIELDS 3 m m m
HINCRBY kh m 1
HDEL kh m
HLEN kh
"""
REDIS_8 = """
HGETEX kh [PERSIST|EX fsec|EXAT fat|PXAT fatms] FIELDS 2 m m
HSETEX kh [FNX|FXX|KEEPTTL|PX fsec|EXAT fat|PXAT fatms] FIELDS 2 m v m v
HSETEX kh PXAT fatms FIELDS 3 m 1 m 2 m 3
HGETDEL kh FIELDS 2 m m
"""
EXPIRES = (b"HEXPIRE", b"HPEXPIRE", b"HEXPIREAT", b"HPEXPIREAT")
TIMES = {b"HTTL": 5, b"HEXPIRETIME": 5, b"HPTTL": 5000, b"HPEXPIRETIME": 5000}


def times_are_near(command, ours, theirs):
    if command[0].upper() not in TIMES or not none_is_error(ours, theirs) or len(ours) != len(theirs):
        return False
    pairs = [(int(a[1:]), int(b[1:])) for a, b in zip(ours, theirs)]
    return all(a == b or min(a, b) > 0 and abs(a - b) <= lag.widen(command[0].upper(), TIMES[command[0].upper()]) for a, b in pairs)


def ends_soon(command):
    return command[0].upper() in EXPIRES[:2] and len(command) > 2 and command[2].isdigit() and 0 < int(command[2]) < 100000


def depends_on_the_moment(command):
    """Two times to live of the same length are equal only within a millisecond."""
    return command[0].upper() in EXPIRES[:2] and any(word.upper() in (b"GT", b"LT") for word in command)


def has_condition_last(command):
    """Redis 7.4 refuses it, and Redis 8 does not."""
    return command[0].upper() in EXPIRES and any(word.upper() in (b"NX", b"XX", b"GT", b"LT") for word in command[4:])


ACCEPTED = [
    ("two clocks, for fields", False, times_are_near),
    ("a line end that ends an error is dropped there, and becomes spaces here", False,
     lambda c, a, b: is_error(a, b) and a.startswith(b"ERR unknown argument") and bytes(a) == b + b"  "),
    ("the errors of HSETEX have Redis's words, and come before its conditions", False,
     lambda c, a, b: REDIS_VERSION == "valkey" and c[0] == b"HSETEX" and is_error(a) and (is_error(b) or b == b":0")),
    ("HSETEX has Redis's key flags", False, lambda c, a, b: REDIS_VERSION == "valkey" and c[1:3] == [b"GETKEYSANDFLAGS", b"HSETEX"]),
]


def has_key_condition(command):
    """Only Valkey knows these."""
    return REDIS_VERSION != "valkey" and command[0].upper() == b"HSETEX" and any(word.upper() in (b"NX", b"XX") for word in command[2:])


LEFT_OUT = [ends_soon, depends_on_the_moment, has_condition_last, has_key_condition]
