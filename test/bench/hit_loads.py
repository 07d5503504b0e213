"""Series of keys for hits.py, and the hits that two published policies have on them."""
import collections
import gzip
import lzma
import random
import struct


def read_trace(name, requests):
    """FILE has a key on each line, and FILE:i or FILE:q big-endian numbers of 4 or 8 bytes. It may be .gz or .xz."""
    path, form = (name[:-2], name[-1]) if name.endswith((":i", ":q")) else (name, None)
    opener = gzip.open if path.endswith(".gz") else lzma.open if path.endswith(".xz") else open
    with opener(path, "rb") as file:
        if not form and b"\0" in file.peek(4096):
            form = "i"
        if not form:
            return [line.strip() for _, line in zip(range(requests), file) if line.strip()]
        width = struct.calcsize(form)
        data = file.read(requests * width)
        return list(struct.unpack_from(f">{len(data) // width}{form}", data))


def sessions(requests, active, pages=8):
    """Users come in random order. After each page, one in `pages` leaves for good, and a new one takes the place."""
    rng, visits = random.Random(1), collections.Counter()
    for place in rng.choices(range(active), k=requests):
        yield visits[place] * active + place
        visits[place] += rng.randrange(pages) == 0


def made_up(requests, keys, room):
    rng = random.Random(1)

    def zipf(skew):
        return rng.choices(range(keys), [rank ** -skew for rank in range(1, keys + 1)], k=requests)

    return {
        "sessions, a quarter active": list(sessions(requests, room // 4)),
        "sessions, half active": list(sessions(requests, room // 2)),
        "a working set that slides": [n // 10 + rng.randrange(room * 4 // 5) for n in range(requests)],
        "a working set that jumps": [n // (8 * room) * room + rng.randrange(room * 4 // 5) for n in range(requests)],
        "Zipf 0.7": zipf(0.7),
        "Zipf 1.1": zipf(1.1),
        "Zipf 0.9 with scans": [keys - 1 - n % (keys // 2) if n // room % 5 == 4 else key for n, key in enumerate(zipf(0.9))],
        "Zipf 0.9, shifting": [(key + n // (20 * room) * (keys // 50)) % keys for n, key in enumerate(zipf(0.9))],
        "a loop, a quarter too long": [n % (room + room // 4) for n in range(requests)],
    }


def exact_lru(series, room):
    cache, misses = collections.OrderedDict(), 0
    for key in series:
        if key in cache:
            cache.move_to_end(key)
            continue
        misses += 1
        if len(cache) == room:
            cache.popitem(last=False)
        cache[key] = None
    return len(series) - misses


def s3_fifo(series, room):
    """Yang et al. 2023. Each queue maps its keys to their hits."""
    small, main, ghosts = (collections.OrderedDict() for _ in range(3))
    hits = 0

    def step():
        queue = small if 10 * len(small) >= room or not main else main
        key, count = queue.popitem(last=False)
        if queue is main and count:
            main[key] = min(count, 3) - 1
        elif count > 1:
            main[key] = 0
        elif queue is small:
            ghosts[key] = True
            if 10 * len(ghosts) > 9 * room:
                ghosts.popitem(last=False)

    for key in series:
        queue = main if key in main or ghosts.pop(key, False) else small
        hits += key in queue
        while key not in queue and len(small) + len(main) >= room:
            step()
        queue[key] = queue.get(key, -1) + 1
    return hits
