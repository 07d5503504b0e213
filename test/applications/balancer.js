// Express with connect-redis on three nodes, behind a balancer that sends each request to the next one. Users log in, look at a page, and log out while
// another tab of theirs changes the session. Without options, some logins are not yet known where the next request arrives, and some logouts are undone.
// With ask-peers and final-deletes, neither happens.
"use strict";
const assert = require("node:assert");
const { serve } = require("./shop");
const { tell, until } = require("./story");

const USERS = Number(process.env.USERS || 1000), AT_ONCE = 10, PREFIX = "shop:";

async function open(servers) {
    let next = 0, missed = 0, users = 0;
    const ask = async (method, path, headers) => {
        const response = await fetch(servers[next++ % servers.length].url + path, { method, headers });
        return { text: await response.text(), cookie: response.headers.get("set-cookie") }; // the session is stored before the last byte comes
    };
    const user = async () => {
        while (users++ < USERS) {
            const name = `ann${users}`, headers = { cookie: (await ask("POST", "/login/" + name)).cookie.split(";")[0] };
            const seen = (await ask("GET", "/", headers)).text;
            assert.ok(seen === name || seen === "stranger", seen);
            missed += seen === "stranger";
            await Promise.all([ask("POST", "/cart", headers), ask("POST", "/logout", headers)]);
        }
    };
    await Promise.all(Array.from({ length: AT_ONCE }, user));
    return missed;
}

tell(async (...ports) => {
    const servers = await Promise.all(ports.map(port => serve(port, PREFIX)));
    const onAll = (...command) => Promise.all(servers.map(server => server.client.sendCommand(command)));
    const sessions = async () => {
        await until(async () => new Set(await onAll("ANNEAL", "DIGEST")).size === 1);
        return (await servers[0].client.keys(PREFIX + "*")).length;
    };
    const missed = await open(servers), undone = await sessions();
    await onAll("CONFIG", "SET", "ask-peers", `${PREFIX} 2000`, "final-deletes", `${PREFIX} 86400`);
    assert.strictEqual(await open(servers), 0);
    assert.strictEqual(await sessions(), undone);
    await onAll("CONFIG", "SET", "ask-peers", "", "final-deletes", "");
    return `of ${USERS} users, ${missed} were not known right after their login, and ${undone} still after their logout; none with ask-peers and final-deletes`;
});
