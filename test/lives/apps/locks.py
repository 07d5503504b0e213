"""A lock on a decided key, taken and released as redis-py does it. The clients of all nodes race for it."""
import itertools
import time

from apps.application import Decided
from history import FOR_EVER

KEY, TURN_S, TTL_S, HOLDS_S = 'lock:door', 0.1, 4, (0, 0, 0.3, 1)
IN_FLIGHT_S = 3  # decided-timeout-ms
RELEASE = "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('DEL', KEYS[1])"


class Locks(Decided):
    prefix = 'lock'
    promises = ('a lock has one holder', 'a lock stays with its holder', 'a free lock is granted')

    def begin(self):
        self.tokens, self.held = itertools.count(), {}
        self.schedule.on_each_node(TURN_S, self.turn)

    def turn(self, client):
        name = client.node.name
        if name not in self.held:
            token = str(next(self.tokens))
            if client.ask('acquire', KEY, [['SET', KEY, token, 'NX', 'EX', TTL_S]], value=token, ttl_s=TTL_S).reply == 'OK':
                self.held[name] = token, time.monotonic() + self.rng.choice(HOLDS_S)
        elif time.monotonic() >= self.held[name][1]:
            token = self.held.pop(name)[0]
            client.ask('release', KEY, [['EVAL', RELEASE, 1, KEY, token]], value=token)

    def read(self, client, key):
        return client.ask('read', key, [['GET', key]])

    @staticmethod
    def judge(history, ops, verdict):
        slack_s = history.slack_s + 2 * max(op.lag_s for op in ops)  # the clock of any node may count, as any may lead
        releases = {op.value: op for op in ops if op.kind == 'release'}
        tries = [op for op in ops if op.kind == 'acquire']
        grants = [op for op in tries if op.reply == 'OK']

        def held_until(grant):
            """For certain."""
            return min(grant.sent + grant.ttl_s - slack_s, releases[grant.value].sent if grant.value in releases else FOR_EVER)

        def free_from(op):
            """For certain. A request without a reply may be on its way until all nodes have met again."""
            if not op.answered:
                return history.synced_after(op.broke) + IN_FLIGHT_S + op.ttl_s + 2 * slack_s
            release = releases.get(op.value)
            released = release.done if release and release.answered else FOR_EVER
            return min(op.done + op.ttl_s + 2 * slack_s, released)

        for grant in grants:
            others = [other for other in grants if other is not grant and other.done <= grant.done < held_until(other)
                      and (other.done < grant.sent or grant.done < held_until(grant))]
            verdict.check('a lock has one holder', not others, 'two holders', others[:1], grant)
            release = releases.get(grant.value)
            if release and release.answered and release.done < grant.sent + grant.ttl_s - slack_s:
                verdict.check('a lock stays with its holder', release.reply == 1, 'lock lost', grant, release)
        spans = [(op.sent, free_from(op)) for op in tries if op.reply == 'OK' or not op.answered]
        for op in tries:
            if op.answered and op.reply != 'OK':
                is_held = any(since <= op.done and op.sent <= until for since, until in spans)
                verdict.check('a free lock is granted', is_held, 'lock without a holder', op)
