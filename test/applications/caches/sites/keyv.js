// Keyv. It reports its failures as events, so a request fails if there was one meanwhile.
const {Keyv} = require('keyv');
const KeyvRedis = require('@keyv/redis').default;
const {answer, loadRow} = require('./shop');

const cache = new Keyv(new KeyvRedis(process.env.STORE_URL), {namespace: 'keyv', ttl: 3600_000});
let failures = 0;
cache.on('error', error => console.error(++failures, error.message));

async function fill(id) {
  const copy = await loadRow(id);
  await cache.set(`item:${id}`, copy);
  return copy;
}

const site = {
  read: async id => await cache.get(`item:${id}`) ?? fill(id),
  invalidate: {delete: id => cache.delete(`item:${id}`), overwrite: fill, flush: () => cache.clear()},
  async others() {
    await cache.setMany([{key: 'a', value: 1}, {key: 'b', value: 5}]);
    // Only the store's own has sends EXISTS.
    return await cache.has('a') && await cache.store.has('a') && String(await cache.getMany(['a', 'b'])) === '1,5';
  },
};

require('http').createServer(async (request, response) => {
  const before = failures;
  const text = await answer(request.url, site).catch(console.error);
  response.writeHead(text && failures === before ? 200 : 500).end(text);
}).listen(process.env.PORT, '127.0.0.1');
