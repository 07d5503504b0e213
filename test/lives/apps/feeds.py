"""A post goes to the feeds of several followers in one transaction, as from a library that wraps each pipeline in MULTI and EXEC.

The feeds have no hash tag, so this needs `split-transactions`. Feed n gets n items, so each reply tells which command it belongs to."""
from apps.application import Application
from history import lives_until

POST_EVERY_S, READ_AFTER_S, TTL_S, WATCHED = 0.5, 3, 10, 10
LENGTHS = [1, 2, 3, 4]


class Feeds(Application):
    prefix = 'feed'
    promises = ('replies keep their order',)
    unless_evicted = ('a post is in all feeds',)

    def begin(self):
        self.keys = []
        self.schedule.every(POST_EVERY_S, self.post)

    def watched(self):
        return self.keys[-WATCHED:]

    def read(self, client, key):
        return client.ask('read', key, [['LLEN', f'{key}:{n}'] for n in LENGTHS], lambda *lengths: list(lengths) if any(lengths) else None)

    def post(self, client, number):
        self.keys.append(key := f'feed:{number}')
        self.schedule.after(READ_AFTER_S, self.read, key)
        commands = [['RPUSH', f'{key}:{n}', *range(n)] for n in LENGTHS] + [['EXPIRE', f'{key}:{n}', TTL_S] for n in LENGTHS]
        client.ask('post', key, commands, lambda *replies: list(replies), ttl_s=TTL_S)
        self.read(client, key)

    @staticmethod
    def judge(history, ops, verdict):
        """A post that got an error may be in the feeds of some groups."""
        post = next((op for op in ops if op.kind == 'post' and op.answered), None)
        if post:
            verdict.check('replies keep their order', post.reply == LENGTHS + [1] * len(LENGTHS), 'wrong replies', post)
        for read in ops:
            if read.kind != 'read' or not read.answered:
                continue
            is_once = all(length in (0, due) for length, due in zip(read.reply or (), LENGTHS))
            verdict.check('a command runs once', is_once, 'write invented', read)
            if post and history.knows(read, post) and read.done < lives_until(history, post, [post]) and history.keeps(read, [post]):
                verdict.check('a post is in all feeds', read.reply == LENGTHS, 'write lost', read, 'after', post)
