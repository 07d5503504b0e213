// rate-limiter-flexible: a login form that allows five tries a minute, whichever node they reach.
"use strict";
const assert = require("node:assert");
const Redis = require("ioredis");
const { RateLimiterRedis } = require("rate-limiter-flexible");
const { tell } = require("./story");

tell(async (...ports) => {
    const forms = ports.map(port => new RateLimiterRedis({ storeClient: new Redis(port), keyPrefix: "limiter", points: 5, duration: 60 }));
    const tries = await Promise.allSettled(Array.from({ length: 15 }, (_, i) => forms[i % 3].consume("eve")));
    assert.strictEqual(tries.filter(({ status }) => status === "fulfilled").length, 5);
    for (const form of forms) {
        const refused = await form.consume("eve").then(() => null, answer => answer);
        assert(refused.msBeforeNext > 0 && refused.msBeforeNext <= 60000);
    }
    await forms[0].consume("ann");
    return "of 15 tries at once on three nodes, five are admitted, and all nodes refuse the next";
});
