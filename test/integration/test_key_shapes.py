"""Keys of every shape can leave the memory of a small node, also if a peer changes them after they have left."""
import pytest

from servers import until
from test_ssd import EDGE, MEMORY, NEAR, nodes, ssd

KEYS, LONG = 100, 'v' * 8000

# The commands that make a key, and those that change it. K is the key, and V a long value.
VALUES = {
    'string': ('SET K V', 'SET K V KEEPTTL'),
    'appended': ('SET K V', 'APPEND K V'),
    'hash': ('HSET K a V', 'HSET K b V'),
    'counting_hash': ('HSET K a V; HINCRBY K n 1', 'HSET K b V; HINCRBY K n 1'),
    'later_counting_hash': ('HSET K a V', 'HSET K b V; HINCRBY K n 1'),
    'expiring_fields': ('HSETEX K EX 999 FIELDS 1 a V', 'HSETEX K EX 999 FIELDS 1 b V'),
    'list': ('RPUSH K V', 'RPUSH K V'),
    'set': ('SADD K aV', 'SADD K bV'),
    'zset': ('ZADD K 1 aV', 'ZADD K 1 bV'),
    'stream': ('XADD K * f V; XGROUP CREATE K g 0', 'XADD K * f V; XREADGROUP GROUP g c STREAMS K >'),
    'tagged': ('SET K V TAG t', 'SET K V KEEPTTL TAG u'),
}
LIFETIMES = {
    'lasting': ('', ''),
    'expiring': ('EXPIRE K 999', ''),
    'sliding': ('EXPIRE K 999', 'EXPIRE K 1999'),
    'persisted': ('EXPIRE K 999', 'PERSIST K'),
}
CASES = [(policy, lifetime) for policy in ('allkeys-lru', 'noeviction') for lifetime in LIFETIMES] + [('volatile-ttl', 'expiring')]
TIGHT = MEMORY // 4  # the keys of any one shape take more


def run(client, shape, commands):
    pipe = client.pipeline(transaction=False)
    for n in range(KEYS):
        words = {'K': f'{shape}:{n}', 'V': LONG, 'aV': f'a{LONG}', 'bV': f'b{LONG}'}
        for command in filter(None, commands.split(';')):
            pipe.execute_command(*(words.get(word, word) for word in command.split()))
    pipe.execute()
    assert client.wait(1, 60000) == 1


@pytest.mark.long
@pytest.mark.parametrize('policy, lifetime', CASES)
def test_keys_of_every_shape_leave_memory(tmp_path, policy, lifetime):
    spills = policy == 'noeviction'
    shapes = [shape for shape in VALUES if not spills or shape != 'expiring_fields']  # these never go to an SSD
    with nodes(ssd(tmp_path) if spills else [*EDGE, '--maxmemory-policy', policy], []) as (_, small, large):
        for step in 0, 1:
            for shape in shapes:
                run(large, shape, f'{VALUES[shape][step]};{LIFETIMES[lifetime][step]}')
            small.config_set('maxmemory', TIGHT)
            until(lambda: small.info('memory')['used_memory'] <= NEAR * TIGHT)
            small.config_set('maxmemory', MEMORY)
        assert small.set('new', 1)
        assert large.exists(*(f'{shape}:{n}' for shape in shapes for n in range(KEYS))) == len(shapes) * KEYS
