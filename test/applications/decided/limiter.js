// rate-limiter-flexible with its default prefix.
"use strict";
const Redis = require("ioredis");
const { RateLimiterRedis } = require("rate-limiter-flexible");
const { REDIS_URL, lines, play } = require("./role");

const form = new RateLimiterRedis({ storeClient: new Redis(REDIS_URL), points: 5, duration: 600 });

function refused(answer) {
    if (answer instanceof Error) throw answer;
    return false;
}

play({
    async knock() {
        for await (const line of lines()) {
            const [user, tries] = line.split(" ");
            const answers = await Promise.all(Array.from({ length: Number(tries) }, () => form.consume(user).catch(refused)));
            console.log(answers.filter(Boolean).length);
        }
    },
});
