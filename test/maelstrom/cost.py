"""What Maelstrom's broadcast costs with 25 nodes: make bench-maelstrom.

All messages between nodes are counted, also those of the start and of the 10 s that Maelstrom waits before its final reads."""
import judges
import network
import run
import workloads

REST_S = 10


class RestingRun(run.Run):
    def probe(self):
        self.loop.after(REST_S, lambda: self.read_all(self.finish, True))


options, loop = run.parse(nodes='25', seconds=20, rate=100, latency=100, steady=True, cut=0, loss=0, repeat=0), network.Loop()
[done] = run.run_all(loop, [RestingRun(loop, 'cost', workloads.ALL['broadcast'], int(options.nodes), [options.binary, '--workload', 'broadcast'], options.seed, options)])
assert not done.faults, done.faults
reads = [(op.asked, set(map(judges.canonical, op.body['messages']))) for op in done.history if op.request['type'] == 'read']
writes = [(op, judges.canonical(op.request['message'])) for op in done.history if op.request['type'] == 'broadcast']
missed_s = sorted(max([0] + [at - op.asked for at, shown in reads if text not in shown]) for op, text in writes)
print(f'{len(done.history)} requests, {len(writes)} of them writes: {done.cluster.sent / len(done.history):.1f} messages between nodes for each')
print(f'the last read that missed a write came {missed_s[len(writes) // 2]:.2f} s after it (median), and {missed_s[-1]:.2f} s at most')
