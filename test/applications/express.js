// Two web servers with Express and connect-redis, one beside node 1 and one beside node 2, as a load balancer would use them.
"use strict";
const assert = require("node:assert");
const { serve } = require("./shop");
const { tell, until } = require("./story");

tell(async (first, second) => {
    const [a, b] = [(await serve(first, "express:")).url, (await serve(second, "express:")).url];
    const login = await fetch(a + "/login/ann", { method: "POST" });
    const headers = { cookie: login.headers.get("set-cookie").split(";")[0] };
    const seen = async server => (await fetch(server, { headers })).text();

    assert.strictEqual(await seen(a), "ann");
    await until(async () => await seen(b) === "ann");
    await fetch(b + "/logout", { method: "POST", headers });
    assert.strictEqual(await seen(b), "stranger");
    await until(async () => await seen(a) === "stranger");
    return "a login at node 1 is known at node 2, and the logout there ends it at node 1";
});
