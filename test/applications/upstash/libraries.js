// Upstash's libraries with their default options, each at all URLs of the command line. upstash.py starts this.
"use strict";

const assert = require("node:assert/strict");
const path = require("node:path");
const { Lock } = require("@upstash/lock");
const { Ratelimit } = require("@upstash/ratelimit");
const { Redis } = require("@upstash/redis");
const { createClient } = require("@vercel/kv");
const { tell, until } = require("../story");

const urls = process.argv.slice(2);
const clients = (options = {}, make = config => new Redis(config)) => urls.map(url => make({ url, token: "app:secret", ...options }));

// Yields the clients round after round. Each takes the sync token of the one before, as if a cookie had carried it.
function* roaming(all, count) {
    for (let i = 0; i < count; i++) {
        const here = all[i % all.length];
        if (i) here.readYourWritesSyncToken = all[(i - 1) % all.length].readYourWritesSyncToken;
        yield [here, i];
    }
}

async function commands(options) {
    const all = clients(options), [first] = all, id = Math.random().toString(36), value = { text: "é\n😀\"\0", list: [1, null] };
    for (const [redis, i] of roaming(all, 8)) {
        assert.deepEqual(await redis.get(id), i ? { ...value, i: i - 1 } : null);
        const batch = [redis.set(id, { ...value, i }, { ex: 100 }), redis.hset(`${id}:h`, { [i]: value }), redis.lpush(id, 1), redis.incr(`${id}:n`)];
        const [set, added, wrong, count] = await Promise.allSettled(batch);
        assert.deepEqual([set.value, added.value, count.value], ["OK", 1, i + 1]);
        assert.match(wrong.reason.message, /WRONGTYPE/);
        assert.deepEqual(await redis.multi().zadd(`${id}:z`, { score: i + 0.5, member: `m${i}` }).zcard(`${id}:z`).exec(), [1, i + 1]);
        assert.deepEqual((await redis.hgetall(`${id}:h`))[0], value);
        assert.equal(await redis.createScript(`return redis.call("GET", KEYS[1]) -- ${id}`).exec([`${id}:n`], []), i + 1);
    }
    const large = "x".repeat(5e6);
    assert.deepEqual(await first.pipeline().echo(large).ping().exec(), [large, "PONG"]);
    assert.deepEqual(await first.scan(0, { match: `${id}:h`, count: 1e5, withType: true }).then(page => page[1]), [{ key: `${id}:h`, type: "hash" }]);
    await assert.rejects(new Redis({ url: urls[0], token: "app:wrong" }).ping(), /WRONGPASS/);
}

async function subscriptions() {
    const all = clients(), seen = all.map(() => []);
    const subscribers = all.map((redis, i) => (i % 2 ? redis.psubscribe("news/*") : redis.subscribe("news/1")));
    await Promise.all(subscribers.map((one, i) => new Promise(done => {
        one.on(i % 2 ? "psubscribe" : "subscribe", done);
        one.on(i % 2 ? "pmessage" : "message", event => seen[i].push(event.message));
    })));
    await all[3].publish("news/1", { text: "a\ndata: message,news/1,forged" });
    await all[3].publish("news/1", "b\ndata: message,news/1,forged");
    await until(() => seen.every(messages => messages.length >= 2));
    for (const messages of seen) assert.deepEqual(messages, [{ text: "a\ndata: message,news/1,forged" }, "b\\ndata: message,news/1,forged"]);
    await Promise.all(subscribers.map(one => one.unsubscribe()));
}

// The windows last for years, so that none ends during the test.
async function limits() {
    const limiters = { fixed: Ratelimit.fixedWindow(5, "9999 d"), sliding: Ratelimit.slidingWindow(5, "9999 d") };
    for (const [prefix, limiter] of Object.entries(limiters)) {
        for (const [redis, i] of roaming(clients(), 8)) {
            const result = await new Ratelimit({ redis, prefix, limiter, analytics: true, timeout: 0 }).limit("anna");
            await result.pending;
            assert.equal(result.success, i < 5, `${prefix} window, call ${i}`);
        }
    }
    const buckets = clients().map(redis => new Ratelimit({ redis, prefix: "bucket", limiter: Ratelimit.tokenBucket(5, "9999 d", 5), timeout: 0 }));
    const results = await Promise.all([...buckets, ...buckets, ...buckets].map(bucket => bucket.limit("anna")));
    assert.equal(results.filter(result => result.success).length, 5);
}

async function locks() {
    for (let round = 0; round < 4; round++) {
        const all = clients().map(redis => new Lock({ id: "lock:report", redis, lease: 60000, retry: { attempts: 1, delay: 0 } }));
        const taken = await Promise.all(all.map(lock => lock.acquire())), holder = all[taken.indexOf(true)];
        assert.equal(taken.filter(Boolean).length, 1);
        assert.deepEqual([await holder.extend(1000), await holder.getStatus(), await holder.release()], [true, "ACQUIRED", true]);
    }
}

async function vercel() {
    for (const [kv, i] of roaming(clients({}, createClient), 5)) {
        const keys = new Set();
        for await (const key of kv.scanIterator({ match: "kv:*", count: 1000 })) keys.add(key);
        assert.equal(keys.size, i);
        await kv.set(`kv:${i}`, { i }, { ex: 100 });
    }
}

// Auth.js passes no sync token on. Each step runs at another place, right after the one before.
async function auth() {
    const { UpstashRedisAdapter } = await import(path.join(process.env.NODE_PATH, "@auth/upstash-redis-adapter/index.js"));
    const adapters = clients().map(redis => UpstashRedisAdapter(redis));
    for (let i = 0; i < adapters.length; i++) {
        const [one, two, three] = [0, 1, 2].map(step => adapters[(i + step) % adapters.length]), email = `user${i}@example.org`;
        const token = await one.createVerificationToken({ identifier: email, token: "t", expires: new Date() });
        assert.deepEqual(await two.useVerificationToken(token), token);
        const user = await two.createUser({ email, emailVerified: new Date() });
        const session = await two.createSession({ sessionToken: `s${i}`, userId: user.id, expires: new Date(Date.now() + 1e6) });
        assert.deepEqual(await three.getSessionAndUser(session.sessionToken), { session, user });
        await Promise.all([three.deleteSession(session.sessionToken), two.updateSession({ ...session, expires: new Date() })]);
        for (const adapter of adapters) await until(async () => !(await adapter.getSessionAndUser(session.sessionToken)));
    }
}

tell(async () => {
    for (const options of [{}, { responseEncoding: "base64" }]) await commands(options);
    for (const library of [subscriptions, limits, locks, vercel, auth]) await library();
    return "clients read their writes at each place, limits and locks hold, and a login and a logout of Auth.js reach all";
});
