"""Users with random rules, on anneal and on a real redis-server: both must allow, refuse and log the same.

    differential_users.py [ROUNDS] [SEED]

A round makes a user, logs in as that user, and sends commands of grammar.py while an operator changes the rules. differential.py judges
the replies. Descriptions of users are compared by meaning, since anneal shows the rules that were given and Redis 7.0 makes up its own.
Rules that Redis accepts only by accident, such as %R without a pattern, are errors here and are not drawn.
"""
import hashlib
import random
import sys

from differential import Connection, Difference, Transaction, explain, is_error, judge, must
from grammar import Generator, without_script
from servers import REDIS_VERSION, Cluster
from versions import is_described_otherwise, translated

NAMES = [b"app", b"other"]
PASSWORDS = [b"one", b"two", b""]
KEY_PATTERNS = b"s* m* h* z* q* x* g* ?0 ?1 *2 {t}* [smh]* [^s]* s0 none k\\* ?* *".split()
CHANNEL_PATTERNS = b"news:* news:1 sport ?ews:2 *".split()
CHANNELS = b"news:1 news:2 news:* sport other *".split()
SUBCOMMANDS = b"object|encoding object|refcount xinfo|stream xgroup|create command|getkeys acl|whoami".split()
FIRST_ARGUMENTS = b"select|0 select|1 get|s0 del|S1 echo|a".split()
WRONG = [b"+nothing", b"-@nothing", b"%X~a", b"+object|nothing", b"-get|a", b"+get|", b"+object|encoding|a", b"#abc", b"!abc", b"<never",
         b"(on)", b"(>pw)", b"word", b"~a b", b"&a b", b"+", b"((+get))"]
# Commands of Redis 7 that anneal does not have.
ONLY_IN_REDIS = {b"pfdebug", b"pfselftest", b"restore-asking"}


def with_empty_name(rules):
    """In a list of patterns a star fits the empty name here, but not in Redis. An empty pattern beside it makes both the same."""
    return [word for rule in rules for word in [rule] + [rule[:-1]] * (rule[:1] == b"%" and rule.endswith(b"~*"))]


class Rules:
    def __init__(self, r, commands, categories):
        self.r, self.commands, self.categories = r, commands, categories

    def right(self):
        r, sign = self.r, self.r.choice([b"+", b"+", b"-"])
        return r.choice([sign + b"@" + r.choice(self.categories)] * 4 + [sign + r.choice(self.commands)] * 2
                        + [r.choice([b"~", b"~", b"%R~", b"%W~", b"%rw~"]) + r.choice(KEY_PATTERNS)] * 6
                        + [sign + r.choice(SUBCOMMANDS), b"+" + r.choice(FIRST_ARGUMENTS), b"&" + r.choice(CHANNEL_PATTERNS)]
                        + [r.choice(b"allkeys resetkeys allchannels resetchannels allcommands nocommands +@all".split())])

    def rule(self):
        """A list, since a selector may be spread over several arguments."""
        r, chance = self.r, self.r.random()
        if chance < 0.02:
            return [r.choice(WRONG)]
        if chance < 0.1:
            password = r.choice(PASSWORDS)
            digest = hashlib.sha256(password).hexdigest().encode()
            return [r.choice([b">" + password, b"<" + password, b"#" + digest, b"!" + digest]
                             + b"on on off nopass resetpass reset clearselectors sanitize-payload skip-sanitize-payload".split())]
        if chance < 0.2:
            rights = [b"+@all"] * r.randrange(2) + with_empty_name([self.right() for _ in range(r.randint(1, 4))])
            selector = b"(" + b" ".join(rights) + b")"
            return r.choice([[selector], selector.split()])
        return with_empty_name([self.right()])

    def some(self, most):
        """An open parenthesis comes last, since Redis would drop it silently at the next one."""
        return [word for _ in range(self.r.randint(1, most)) for word in self.rule()] + [b"(+get"] * (self.r.random() < 0.005)


class Pair:
    """A connection to each server."""

    def __init__(self, ports):
        self.ours, self.theirs = map(Connection, ports)

    def ask(self, *command):
        self.ours.send([command])
        self.theirs.send([command])
        return self.ours.reply(), self.theirs.reply()

    def same(self, *command):
        a, b = self.ask(*command)
        must(a == translated(list(command), a, b), list(command), a, b)
        return a

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for connection in (self.ours, self.theirs):
            connection.file.close()
            connection.socket.close()


def fields(reply):
    return dict(zip(reply[::2], reply[1::2]))


def meaning(user):
    """Of a reply of Redis to ACL GETUSER. Its rules for commands have no fixed order, and first arguments have no case."""
    if not isinstance(user, list):
        return user
    return [user[:4]] + [(sorted(f[b"commands"].lower().split()), f[b"keys"], f[b"channels"]) for f in map(fields, [user] + user[-1])]


def has_other_keys_in_redis(command):
    """Of several STOREs only the last key is written, and needs a right; Redis asks for the first. It asks for none at all when PFMERGE
    has no sources. It takes the value of a malformed COUNT for the word STREAMS."""
    words = [word.upper() for word in without_script(command)]
    if words[0] in (b"XREAD", b"XREADGROUP") and (b"COUNT", b"STREAMS") in zip(words, words[1:]):
        return True
    return words.count(b"STORE") + words.count(b"STOREDIST") > 1 or (words[0] == b"PFMERGE" and len(words) == 2)


def is_open(connection):
    try:
        connection.ask(b"PING")
        return True
    except (EOFError, OSError):
        return False


class Run:
    def __init__(self, seed, ports):
        self.r, self.ports, self.admin = random.Random(seed), ports, Pair(ports)
        self.generator, self.allowed, self.given, self.replies, self.refusals = Generator(self.r), {}, [], 0, 0
        self.categories = self.admin.same(b"ACL", b"CAT")
        self.known = {name for category in (b"fast", b"slow") for name in self.admin.theirs.ask(b"ACL", b"CAT", category)}
        self.rules = Rules(self.r, sorted(name for name in self.generator.names if name.lower() in self.known), self.categories)
        self.admin.theirs.ask(b"CONFIG", b"SET", b"hz", b"500")  # else a BLPOP that waits for 1 ms takes 100 there

    def check_categories(self):
        ours = set(self.admin.ours.ask(b"COMMAND", b"LIST"))
        must(REDIS_VERSION == "8" or self.known - ours == ONLY_IN_REDIS, [b"COMMAND LIST"], ours, self.known)
        both = {name for name in ours & self.known if not is_described_otherwise(name.decode(), "categories", REDIS_VERSION)}
        for category in self.categories:
            a, b = self.admin.ask(b"ACL", b"CAT", category)
            must(set(a) & both == set(b) & both, [b"ACL CAT", category], a, b)

    def change(self, name, rules):
        self.given.append([name] + rules)
        self.admin.same(b"ACL", b"SETUSER", name, *rules)

    def check_description(self, name):
        """Our line of ACL LIST makes a twin in Redis, which Redis must describe like the original."""
        a, b = self.admin.ask(b"ACL", b"GETUSER", name)
        must((a is None) == (b is None), [b"ACL GETUSER", name], a, b)
        if a is None:
            return
        must(a[:4] == translated([b"ACL", b"GETUSER"], a[:4], b[:4]) and a[::2] == b[::2], [b"ACL GETUSER", name], a, b)
        for ours, theirs in zip([a] + a[-1], [b] + b[-1]):
            must(fields(ours)[b"channels"] == fields(theirs)[b"channels"], [b"ACL GETUSER", name], a, b)
            must(fields(ours)[b"keys"].replace(b"%RW~*", b"~*") == fields(theirs)[b"keys"], [b"ACL GETUSER", name], a, b)
        line = next(line.split() for line in self.admin.ours.ask(b"ACL", b"LIST") if line.split()[1] == name)
        made = self.admin.theirs.ask(b"ACL", b"SETUSER", b"twin", *line[2:])
        twin = self.admin.theirs.ask(b"ACL", b"GETUSER", b"twin")
        self.admin.theirs.ask(b"ACL", b"DELUSER", b"twin")
        must(meaning(twin) == meaning(b), [b"ACL LIST", made] + line, twin, b)

    def check_log(self):
        # Redis 7.0 lacks the last three.
        apart = b"age-seconds", b"client-info", b"entry-id", b"timestamp-created", b"timestamp-last-updated"
        a, b = ([{name: value for name, value in fields(entry).items() if name not in apart} for entry in log]
                for log in self.admin.ask(b"ACL", b"LOG", b"3"))
        must(a == b, [b"ACL LOG"], a, b)

    def check_dry_run(self, name):
        command = without_script(self.generator.command(0))
        if has_other_keys_in_redis(command):
            return
        a, b = self.admin.ask(b"ACL", b"DRYRUN", name, *command)
        must(a == translated([b"ACL", b"DRYRUN"], a, b), [b"ACL DRYRUN", name] + command, a, b)

    def check_commands(self, client, name):
        transaction, batch = Transaction(), [c for c in self.generator.commands(30) if not has_other_keys_in_redis(c)]
        for i, command in enumerate(batch):
            if self.r.random() < 0.05:
                self.change(name, self.rules.some(2))
            a, b = client.ask(*command)
            self.replies += 1
            if any(judge(*answer, self.allowed, batch[max(0, i - 6):i]) for answer in transaction.answers(command, a, b)):
                self.admin.same(b"FLUSHALL")
                self.admin.same(b"ACL", b"LOG", b"RESET")
                return
            if is_error(b) and b.startswith(b"NOPERM"):
                self.refusals += 1
        self.check_log()

    def check_channels(self, client, name):
        """A subscriber that loses its channel is closed."""
        client.same(self.r.choice([b"PUBLISH", b"SPUBLISH"]), self.r.choice(CHANNELS), b"text")
        client.same(self.r.choice([b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE"]), self.r.choice(CHANNELS))
        self.change(name, self.r.choice([[], [b"resetchannels"]]) + [b"&" + self.r.choice(CHANNEL_PATTERNS)])

    def round(self):
        r, name = self.r, self.r.choice(NAMES)
        self.admin.same(b"ACL", b"LOG", b"RESET")
        self.given = []
        self.change(name, [b"reset", b"on", b">one"] + [b"+@all"] * (r.random() < 0.7))
        for _ in range(3):
            self.change(name, self.rules.some(4))
        self.check_description(name)
        for _ in range(10):
            self.check_dry_run(name)
        with Pair(self.ports) as client:
            # Redis logs a failed login by the command as it was spelt, anneal always as "auth".
            if is_error(client.same(b"auth", name, r.choice([b"one"] * 6 + PASSWORDS))):
                return self.check_log()
            client.same(b"ACL", b"WHOAMI")
            if r.random() < 0.3:
                self.check_channels(client, name)
            else:
                self.check_commands(client, name)
            if r.random() < 0.3:
                self.admin.same(b"ACL", b"DELUSER", name)
            elif r.random() < 0.2:
                self.admin.same(b"CLIENT", b"KILL", b"USER", name)
            a, b = is_open(client.ours), is_open(client.theirs)
            must(a == b, [b"is the connection open?"], a, b)
            self.admin.ask(b"CLIENT", b"KILL", b"USER", name)  # so that the next round counts no connection of this one
        self.check_description(name)
        self.admin.same(b"ACL", b"USERS")


def main(rounds, seed):
    with Cluster(1, "--login-delay-max-ms", "0", redis=True) as cluster:
        run = Run(seed, (cluster.ports[0], cluster.redis.port))
        try:
            run.check_categories()
            for _ in range(rounds):
                run.round()
            must(run.refusals, [b"no command was refused"])
        except Difference as difference:
            explain(seed, run.replies, difference)
            print("  rules", *run.given, sep="\n    ")
            return False
    print(f"{run.replies} commands compared, of {rounds} users, {run.refusals} refused, seed {seed}")
    return True


if __name__ == "__main__":
    number = int(sys.argv[1]) if len(sys.argv) > 1 else 1000
    sys.exit(0 if main(number, int(sys.argv[2]) if len(sys.argv) > 2 else random.SystemRandom().randrange(1 << 32)) else 1)
