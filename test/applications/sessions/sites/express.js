// Express with connect-redis. All requests share one connection.
"use strict";
const { readFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { promisify } = require("node:util");
const express = require("express");
const session = require("express-session");
// connect-redis offers its name only to import, which ignores NODE_PATH.
const { RedisStore } = require(`${process.env.NODE_PATH}/connect-redis/dist/connect-redis.js`);
const { createClient } = require("redis");

const { STORE_URL, STORE_CA, ROLLING_MS } = process.env;
const rolling = ROLLING_MS && { rolling: true, cookie: { maxAge: Number(ROLLING_MS) } };
const client = createClient({ url: STORE_URL, socket: STORE_CA && { ca: readFileSync(STORE_CA) } });
client.on("error", error => console.error(error.message));
const app = express();
app.use(session({ store: new RedisStore({ client }), secret: "apple", resave: false, saveUninitialized: false, ...rolling }));

app.use(async (request, response) => {
    const call = method => promisify(done => request.session[method](done))();
    const { user, cart = 0 } = request.session, { path, query } = request;
    if (path === "/cart") {
        await sleep(Number(query.ms));
        request.session.cart = cart + 1;
        await call("save");
    } else if (path === "/login" || (path === "/rotate" && user)) {
        await call("regenerate");
        Object.assign(request.session, { user: query.user || user, cart });
        await call("save");
    } else if (path === "/logout" && user) {
        await call("destroy");
    }
    response.send(`${user || "guest"} ${cart}`);
});

client.connect().then(() => app.listen(Number(process.env.PORT), "127.0.0.1"));
