// A small web site with Express and connect-redis, for express.js and balancer.js.
"use strict";
const express = require("express");
const session = require("express-session");
// connect-redis offers its name only to import, which ignores NODE_PATH.
const { RedisStore } = require(`${process.env.NODE_PATH}/connect-redis/dist/connect-redis.js`);
const { createClient } = require("redis");

// Starts a web server whose sessions are on the node with this port. Returns its address, and its client of the node.
async function serve(port, prefix) {
    const client = await createClient({ url: `redis://127.0.0.1:${port}` }).connect();
    const app = express();
    app.use(session({ store: new RedisStore({ client, prefix }), secret: "apple", resave: false, saveUninitialized: false }));
    app.post("/login/:name", (request, response) => {
        request.session.user = request.params.name;
        response.send("welcome");
    });
    app.post("/cart", (request, response) => {
        if (request.session.user) request.session.cart = "a pear";
        response.send("ok");
    });
    app.post("/logout", (request, response) => request.session.destroy(() => response.send("bye")));
    app.get("/", (request, response) => response.send(request.session.user || "stranger"));
    const server = app.listen(0, "127.0.0.1");
    await new Promise(done => server.on("listening", done));
    return { url: `http://127.0.0.1:${server.address().port}`, client };
}

module.exports = { serve };
