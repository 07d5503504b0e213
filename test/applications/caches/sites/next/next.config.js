module.exports = {
  cacheHandler: require.resolve('./handler.js'),
  cacheMaxMemorySize: 0,
  experimental: {serverComponentsExternalPackages: ['mysql2']},
};
