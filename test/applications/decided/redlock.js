// Redlock with one client, since all nodes together are one Redis.
"use strict";
const Redis = require("ioredis");
const Redlock = require("redlock");
const { REDIS_URL, insist, note, play, sleep } = require("./role");

const PAUSE_MS = Number(process.env.PAUSE_MS ?? 2);
const node = new Redis(REDIS_URL).on("error", error => console.error(error.message));
const redlock = new Redlock([node], { retryCount: -1, retryDelay: PAUSE_MS, retryJitter: PAUSE_MS });

async function enter() {
    const lock = await redlock.lock("locks:door", 10000);
    note("in");
    await sleep(PAUSE_MS);
    note("out");
    await lock.unlock();
}

play({
    async hold() {
        for (;; await sleep(PAUSE_MS)) await insist(enter);
    },
});
