// socket.io with its adapter for streams. A job is a broadcast, and each worker is a server whose browser notes all that it gets.
"use strict";
const { createServer } = require("node:http");
const { createAdapter } = require("@socket.io/redis-streams-adapter");
const Redis = require("ioredis");
const { Server } = require("socket.io");
const { io: connect } = require("socket.io-client");
const { REDIS_URL, lines, note, play } = require("./role");

const http = createServer();
const io = new Server(http, { adapter: createAdapter(new Redis(REDIS_URL).on("error", error => console.error(error.message))) });

play({
    async add() {
        for await (const number of lines()) io.emit("said", number);
    },
    async work() {
        http.listen(0, "127.0.0.1", () => connect(`http://127.0.0.1:${http.address().port}`).on("said", note));
        await new Promise(() => {});
    },
});
