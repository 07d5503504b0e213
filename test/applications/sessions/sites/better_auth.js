// Better Auth with its Redis secondary storage. All regions share one SQLite file as their database.
"use strict";
const { readFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { redisStorage } = require("@better-auth/redis-storage");
const { betterAuth } = require("better-auth");
const { getMigrations } = require("better-auth/db/migration");
const express = require("express");
const Redis = require("ioredis5");
const { SqliteDialect } = require("kysely");
const Database = require("libsql");

const { STORE_URL, STORE_CA, PORT } = process.env;
const client = new Redis(STORE_URL, { tls: { ca: readFileSync(STORE_CA) } });
client.on("error", error => console.error(error.message));
const database = new Database("better-auth.sqlite");
database.exec("PRAGMA busy_timeout = 60000; PRAGMA synchronous = OFF");
const options = {
    database: { type: "sqlite", dialect: new SqliteDialect({ database }) },
    baseURL: `http://127.0.0.1:${PORT}`, secret: "an apple a day, for 32 days or more: QWXZ-7519", telemetry: { enabled: false },
    secondaryStorage: redisStorage({ client }),
    session: { storeSessionInDatabase: true, updateAge: 1, additionalFields: { cart: { type: "number", defaultValue: 0 } } },
    verification: { storeInDatabase: true },
    rateLimit: { enabled: true, customRules: { "/sign-*/email": { window: 10, max: 100000 } } },
    // A real password hash would take most of the benchmark's CPU time.
    emailAndPassword: { enabled: true, password: { hash: async text => text, verify: async ({ hash, password }) => hash === password } },
};
let auth;

async function logIn(name, response) {
    const body = { name, email: `${name}@shop.example`, password: "apple pie" }, { internalAdapter } = await auth.$context;
    const route = await internalAdapter.findUserByEmail(body.email) ? "sign-in" : "sign-up";
    const answer = await auth.handler(new Request(`${options.baseURL}/api/auth/${route}/email`, { // unlike auth.api, it has a rate limit
        method: "POST", body: JSON.stringify(body), headers: { "Content-Type": "application/json", "X-Forwarded-For": "127.0.0.1" },
    }));
    if (!answer.ok) throw new Error(`${route}: status ${answer.status}`);
    response.set("Set-Cookie", answer.headers.getSetCookie());
}

async function page({ path, query, headers: { cookie = "" } }, response) {
    const { api } = auth, headers = new Headers({ cookie }), found = await api.getSession({ headers });
    if (path === "/login") await logIn(query.user, response);
    if (!found) return "guest 0";
    const { user: { name }, session: { cart } } = found;
    if (path === "/devices") return String((await api.listSessions({ headers })).length);
    if (path === "/cart") {
        await sleep(Number(query.ms));
        await api.updateSession({ headers, body: { cart: cart + 1 } });
    }
    if (path === "/rotate") await logIn(name, response);
    if (path === "/rotate" || path === "/logout") await api.signOut({ headers });
    if (path === "/logout-others") await api.revokeOtherSessions({ headers });
    if (path === "/logout-all") await api.revokeSessions({ headers });
    return `${name} ${cart}`;
}

(async () => {
    database.exec("BEGIN IMMEDIATE");
    database.exec(await (await getMigrations(options)).compileMigrations());
    database.exec("COMMIT");
    auth = betterAuth(options);
    express().use((request, response, fail) => page(request, response).then(
        text => response.send(text), error => error.statusCode === 401 ? response.sendStatus(400) : fail(error),
    )).listen(Number(PORT), "127.0.0.1");
})();
