// clients.js LIBRARY PORT...: each line of the input is a list of commands in JSON, such as [["incr", "k"]]. They run side by side.
// The answer is a line with a pair for each: the reply, and the error.
"use strict";
const fs = require("node:fs");
const readline = require("node:readline");

const [library, ...words] = process.argv.slice(2);
const seeds = words.map(port => ({ host: "127.0.0.1", port: Number(port) }));
const ignore = () => {};

function ioredis(redisOptions) {
    return new (require("ioredis").Cluster)(seeds, { redisOptions }).on("error", ignore);
}

const connect = {
    ioredis: () => ioredis({}),
    "ioredis with TLS": () => {
        const [ca, cert, key] = ["ca.crt", "client.crt", "client.key"].map(name => fs.readFileSync(`${process.env.CERTIFICATES}/${name}`));
        return ioredis({ tls: { ca, cert, key } });
    },
    "node-redis": async () => {
        const client = require("redis").createCluster({ rootNodes: seeds.map(socket => ({ socket })) }).on("error", ignore);
        await client.connect();
        return client;
    },
    "valkey-glide": () => {
        const glide = require("@valkey/valkey-glide");
        glide.Logger.init("off"); // it would write between the answers
        return glide.GlideClusterClient.createClient({ addresses: seeds, requestTimeout: 20000 });
    },
};

async function main() {
    const client = await connect[library]();
    const run = async ([name, key, ...rest]) => client[name](name === "del" ? [key] : key, ...rest);
    for await (const line of readline.createInterface({ input: process.stdin })) {
        const ends = await Promise.allSettled(JSON.parse(line).map(run));
        console.log(JSON.stringify(ends.map(end => [end.value ?? null, end.reason ? String(end.reason) : null])));
    }
    process.exit(0);
}

main();
