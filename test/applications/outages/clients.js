// The clients of one library for leaf_outages.py, with default options: clients.js LIBRARY PORT
"use strict";

const assert = require("assert");
const { setTimeout: sleep } = require("timers/promises");

const library = process.argv[2], port = Number(process.argv[3]);
const say = (role, value) => console.log(role, String(value));
const key = role => `${library}:${role}`;
const ignore = () => {};

// An error that the application does not expect ends the process.
async function repeat(role, read, isExpected = () => false) {
    for (;;) {
        try {
            say(role, await read());
        } catch (error) {
            if (!isExpected(error)) throw error;
        }
        await sleep(20);
    }
}

function readBlocking(connect, send, isExpected) {
    for (const [role, words] of Object.entries(JSON.parse(process.env.READERS))) {
        const client = connect();
        repeat(role, async () => JSON.stringify(await send(await client, words.replace("KEY", key(role)).split(" "))), isExpected);
    }
}

// ioredis repeats commands by itself, so its application expects no error.
function ioredis() {
    const Redis = require(library);
    const connect = () => new Redis(port).on("error", ignore);
    connect().on("message", (_, text) => say("subscribe", text)).subscribe("news");
    connect().on("pmessage", (_, __, text) => say("psubscribe", text)).psubscribe("n*s");
    connect().on("smessage", (_, text) => say("ssubscribe", text)).ssubscribe("news");
    connect().on("message", (_, name) => say("events", name)).subscribe("__keyevent@0__:set");
    readBlocking(connect, (client, words) => client.call(...words));
}

async function redis() {
    const { createClient, ErrorReply } = require("redis");
    const connect = options => createClient({ socket: { port }, ...options }).on("error", ignore).connect();
    const isOutage = error => !(error instanceof ErrorReply);
    (await connect()).subscribe("news", text => say("subscribe", text));
    (await connect()).pSubscribe("n*s", text => say("psubscribe", text));
    (await connect()).sSubscribe("news", text => say("ssubscribe", text));
    (await connect()).subscribe("__keyevent@0__:set", name => say("events", name));
    readBlocking(connect, (client, words) => client.sendCommand(words), isOutage);
    const cache = await connect({ RESP: 3, clientSideCache: {} });
    repeat("cache", () => cache.get("price"), error => isOutage(error) || error.message.startsWith("TRYAGAIN"));
}

function bullmq() {
    const { Queue, Worker } = require("bullmq");
    const queue = new Queue("jobs", { connection: { port: Number(process.env.DIRECT_PORT) } }).on("error", ignore);
    new Worker("jobs", async () => {}, { connection: { port }, runRetryDelay: 200 }) // the default of 15 s only makes the test longer
        .on("completed", job => say("worker", job.name))
        .on("error", error => setImmediate(() => assert.doesNotMatch(error.message, /TRYAGAIN/)));
    require("readline").createInterface(process.stdin).on("line", name => queue.add(name, {}));
}

({ ioredis, ioredis5: ioredis, redis, bullmq })[library]();
say("process", "started");
