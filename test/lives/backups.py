"""An operator takes a backup while users work, and restores it into a new node. Then the operator ends some revocations.

A key that the cluster has before and after the backup is in it, and so is each logout. No key is wrong or partial. A key whose revocation
was ended can be written on every node, also after the next event, and the other logouts stay in force."""
import os
import subprocess
from typing import Any

from nodes import Node, info, servers

KEYS = 12
FAR_MS = 4_000_000_000_000
PATIENCES = 20  # a pass through a small node in another region takes minutes. The tool itself gives up if it makes no progress


class Spare(Node):
    """A cluster of one node, on the loopback of another node's machine."""

    def __init__(self, life: Any, beside: Any) -> None:
        self.cluster, self.i, self.program, self.name, self.policy, self.starts = life.cluster, beside.i, life.program, 'spare', None, []
        self.dir, self.port, self.server = os.path.join(life.cluster.dir, self.name), servers.free_port(), None
        os.makedirs(self.dir)

    def command(self) -> list[str]:
        return [self.program, '--port', str(self.port), '--gossip-port', str(servers.free_port()), '--dir', self.dir, '--shards', '3',
                '--threads', '1', '--new-cluster-ms', '0']


class Backups:
    def __init__(self, life: Any) -> None:
        self.life, self.has_run, self.is_partial = life, False, False
        self.saved = {f'saved:{n}': [str(n), 'x' * 700 * n] for n in range(KEYS)}
        self.ended, self.kept = ([f'{prefix}:{n}' for n in range(KEYS)] for prefix in ('unbanned', 'banned'))

    def answer(self, node: Any, *words: Any) -> Any:
        """A node may need a moment to reach a group that it hears again."""
        replies: list[Any] = []

        def is_answered() -> bool:
            replies.append(node.ask(*words))
            return not any(code in str(replies[-1]) for code in ('TRYAGAIN', 'CLUSTERDOWN'))

        self.life.repeat(is_answered, lambda: f'{words[:2]}: {replies[-1:]}')
        return replies[-1]

    def expect(self, node: Any, allowed: list[Any], *words: Any) -> None:
        if (reply := self.answer(node, *words)) not in allowed:
            raise RuntimeError(f'backups: {node.name} answers {words[:2]} with {str(reply)[:200]}')

    def lost_keys(self) -> int:
        return sum(int(info(node)['evicted_keys_lost']) for node in self.life.nodes)

    def run_tool(self, action: str, node: Any) -> None:
        """The tool may say that values are lost only if the nodes have found that, too. It may fail to follow the transactions only if
        it must fetch values, or the machine stalls. The operator then saves the rest."""
        words = [self.life.program, action, os.path.join(self.life.cluster.dir, 'backup'), f'redis://127.0.0.1:{node.port}']
        words += ['--patience', str(self.life.patience_s)] + ['--partial'] * self.is_partial
        lost, stalls = self.lost_keys(), len(self.life.stalls)
        with self.life.cluster.network.inside(node.i):
            done = subprocess.run(['timeout', str(PATIENCES * self.life.patience_s), *words], capture_output=True, text=True)
        self.life.note(f'{action}: {done.stdout.strip() or done.stderr[-200:]}')
        has_lost = 'no node has the values' in done.stderr and self.lost_keys() > lost
        is_slow = any(self.life.plan.limits) or len(self.life.stalls) > stalls
        if (has_lost or ('faster than the backup follows' in done.stderr and is_slow)) and not self.is_partial:
            self.is_partial = True
            self.run_tool(action, node)
        elif done.returncode:
            raise RuntimeError(f'{action} through {node.name}: {done.stderr[-400:]}')

    def judge_copy(self, node: Any, spare: Spare) -> None:
        for key, items in self.saved.items():
            self.expect(spare, [items, self.answer(node, 'LRANGE', key, 0, -1)], 'LRANGE', key, 0, -1)
            self.expect(spare, [FAR_MS, -2], 'PEXPIRETIME', key)
        for key in self.ended + self.kept:
            self.expect(spare, [None], 'SET', key, 'back')
        spare.ask('PURGE', 'saved')
        self.expect(spare, [0], 'EXISTS', *self.saved)

    def judge_listing(self, node: Any) -> None:
        """An operator who deletes by a pattern needs the evicted keys, too."""
        listed = self.answer(node, 'KEYS', 'saved:*')
        for key in self.saved.keys() - set(listed):
            self.expect(node, [[]], 'LRANGE', key, 0, -1)

    def act(self) -> None:
        """All nodes hear each other."""
        life = self.life
        node = life.plan.draw('backup through', *life.nodes)
        if life.plan.skips_backup(node.i):
            life.tally.count('no-backup-of-far-values')
            return
        writer, spare, self.has_run = life.others([node])[0], Spare(life, node), True
        script = f"redis.call('RPUSH', KEYS[1], unpack(ARGV)) redis.call('TAG', KEYS[1], 'saved') " \
                 f"return redis.call('PEXPIREAT', KEYS[1], '{FAR_MS}')"
        for key, items in self.saved.items():
            self.expect(writer, [1], 'EVAL', script, 1, key, *items)
        self.expect(writer, [0], 'REVOKE', *self.ended, *self.kept, 'EX', 9000)
        self.run_tool('--backup', node)
        try:
            spare.start()
            self.run_tool('--restore', spare)
            self.judge_listing(node)
            self.judge_copy(node, spare)
        finally:
            spare.end()
        self.answer(writer, 'DEL', *self.saved)
        life.sync()
        self.answer(node, 'UNREVOKE', 'unbanned:*')
        life.sync()

    def judge(self) -> None:
        """All nodes have all writes."""
        for node in self.life.nodes * self.has_run:
            for ended, kept in zip(self.ended, self.kept):
                self.expect(node, ['OK'], 'SET', ended, 'back', 'PX', 1000)
                self.expect(node, [None], 'SET', kept, 'back', 'PX', 1000)
