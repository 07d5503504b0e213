// The limiters for Node. Each function takes a limit and its window, and returns a function that tells whether a call is admitted.
"use strict";
const { createInterface } = require("node:readline");
const Redis = require("ioredis");

const redis = new Redis(Number(process.env.PORT), "127.0.0.1");
const limiters = {
    flexible(points, duration) {
        const { RateLimiterRedis } = require("rate-limiter-flexible");
        const limiter = new RateLimiterRedis({ storeClient: redis, points, duration });
        return key => limiter.consume(key).then(() => true, refusal => refusal instanceof Error ? Promise.reject(refusal) : false);
    },
    express(limit, seconds) {
        const { rateLimit } = require("express-rate-limit");
        const { RedisStore } = require("rate-limit-redis");
        const middleware = rateLimit({
            limit, windowMs: 1000 * seconds, store: new RedisStore({ sendCommand: (...words) => redis.call(...words) }),
            legacyHeaders: false, keyGenerator: request => request.key, handler: request => request.answer(false),
        });
        return key => new Promise((answer, fail) => middleware({ key, answer }, {}, error => error ? fail(error) : answer(true)));
    },
    gcra(rate, seconds) {
        const limiter = require("redis-gcra")({ redis, keyPrefix: "gcra", burst: rate, rate, period: 1000 * seconds });
        return async key => !(await limiter.limit({ key })).limited;
    },
};

(async () => {
    const made = {};
    for await (const line of createInterface({ input: process.stdin })) {
        const [key, limit, seconds] = line.split(" ");
        made[line] ??= limiters[process.argv[2]](Number(limit), Number(seconds));
        console.log(await made[line](key) ? "yes" : "no");
    }
    redis.disconnect();
})();
