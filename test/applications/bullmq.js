// BullMQ: jobs are queued at all nodes at once, and a worker beside each node does them.
"use strict";
const assert = require("node:assert");
const { Queue, QueueEvents, Worker } = require("bullmq");
const { tell, until } = require("./story");

tell(async (first, second, third) => {
    const at = port => ({ connection: { host: "127.0.0.1", port }, prefix: "bullmq" });
    const runs = {};
    const work = async job => {
        runs[job.name] = (runs[job.name] || 0) + 1;
        if (job.data.fails >= runs[job.name]) throw new Error("no memory");
        return `${job.name} is small`;
    };
    for (const port of [first, second, third]) new Worker("pictures", work, { ...at(port), concurrency: 5 });
    const events = new QueueEvents("pictures", at(first));
    const queues = [first, second, third].map(port => new Queue("pictures", at(port)));

    const names = Array.from({ length: 300 }, (_, i) => `picture${i}`);
    await Promise.all(names.map((name, i) => queues[i % 3].add(name, {})));
    const late = await queues[0].add("late", {}, { delay: 500 });
    const large = await queues[0].add("large", { fails: 2 }, { attempts: 3, backoff: 10 });
    const results = await Promise.all([late, large].map(job => job.waitUntilFinished(events, 30000)));
    assert.deepStrictEqual(results, ["late is small", "large is small"]);
    await until(async () => (await queues[1].getJobCounts("completed")).completed === 302);
    assert.deepStrictEqual(runs, { ...Object.fromEntries([...names, "late"].map(name => [name, 1])), large: 3 });
    return "301 jobs queued at three nodes at once ran once each on workers at all nodes; results came back, and one that failed was tried again";
});
