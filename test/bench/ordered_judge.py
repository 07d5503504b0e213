"""What users would call wrong, from the notes of their programs alone."""
import collections

LOST, REPEATED, SKIPPED, SECOND, SURPLUS = 'lost', 'repeated', 'skipped', 'second holders', 'admitted beyond the limit'


def jobs(numbers, notes):
    """Each job must run once. `notes` has a pair of the job's number and the region for each run."""
    runs = collections.Counter(number for number, _ in notes)
    return {LOST: sum(not runs[n] for n in numbers), REPEATED: sum(runs[n] > 1 for n in numbers)}


def entries(numbers, notes, regions):
    """Each entry must reach each region once."""
    reads = collections.Counter(notes)
    counts = [[reads[n, region] for region in regions] for n in numbers]
    return {SKIPPED: sum(min(each) == 0 for each in counts), REPEATED: sum(max(each) > 1 for each in counts)}


def overlaps(notes):
    """For each note `in` that finds the lock held: its index, and the regions of the holders."""
    holders = set()
    for at, (text, region) in enumerate(notes):
        if text == 'out':
            holders.discard(region)
            continue
        if holders:
            yield at, set(holders)
        holders.add(region)


def lost_updates(pages):
    """Each page adds one to the cart under the session's lock, so no two may find the same cart. `pages` has pairs of a cart and
    a region. For each page that repeats a cart: the regions of all pages that found it."""
    regions = collections.defaultdict(list)
    for cart, region in pages:
        regions[cart].append(region)
    return [set(found) for found in regions.values() for _ in found[1:]]
