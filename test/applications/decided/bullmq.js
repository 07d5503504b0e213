// BullMQ with its defaults. It numbers the jobs with INCR.
"use strict";
const { Queue, Worker } = require("bullmq");
const { REDIS_URL, insist, lines, note, play } = require("./role");

const connection = { url: REDIS_URL };

play({
    async add() {
        const queue = new Queue("pictures", { connection }).on("error", error => console.error(error.message));
        for await (const number of lines()) await insist(() => queue.add("resize", { number }));
    },
    async work() {
        new Worker("pictures", async job => note(job.data.number), { connection, concurrency: 5 }).on("error", error => console.error(error.message));
        await new Promise(() => {});
    },
});
