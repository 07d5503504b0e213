// What the programs for Node share. trials.py says what each role does.
"use strict";
const { appendFileSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");

const { PORT, REDIS_URL } = process.env;
const note = text => appendFileSync("notes", `${text} ${PORT}\n`);
const lines = () => createInterface({ input: process.stdin });

async function insist(what) {
    for (;;) {
        try {
            return await what();
        } catch (error) {
            console.error(error.message);
            await sleep(100);
        }
    }
}

const play = roles => roles[process.argv[2]]().then(() => process.exit(0));

module.exports = { REDIS_URL, insist, lines, note, play, sleep };
