const {CacheHandler} = require('@neshca/cache-handler');
const createHandler = require('@neshca/cache-handler/redis-strings').default;
const {createClient} = require('redis');

CacheHandler.onCreation(async () => {
  if (!process.env.STORE_URL) return {handlers: []};  // during the build
  const client = await createClient({url: process.env.STORE_URL}).on('error', error => console.error(error.message)).connect();
  globalThis.storeClient = client;
  return {handlers: [createHandler({client, keyPrefix: 'next:', keyExpirationStrategy: 'EXAT'})]};
});

module.exports = CacheHandler;
