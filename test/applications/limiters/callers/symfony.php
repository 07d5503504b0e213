<?php
// Symfony's rate limiter, with its state and its lock in Redis. The lock's name begins with the limiter's id.

require '/usr/share/php/Symfony/Component/Cache/autoload.php';
require '/usr/share/php/Symfony/Component/RateLimiter/autoload.php';

use Symfony\Component\{Cache, Lock, RateLimiter};

$redis = Cache\Adapter\RedisAdapter::createConnection('redis://127.0.0.1:' . getenv('PORT'));
$storage = new RateLimiter\Storage\CacheStorage(new Cache\Adapter\RedisAdapter($redis, 'limiter'));
$locks = new Lock\LockFactory(new Lock\Store\RedisStore($redis));

while ([$key, $limit, $seconds] = fscanf(STDIN, '%s %d %d')) {
    $config = ['id' => 'limiter_api', 'limit' => $limit] + match ($argv[1]) {
        'symfony_window' => ['policy' => 'fixed_window', 'interval' => "$seconds seconds"],
        'symfony_bucket' => ['policy' => 'token_bucket', 'rate' => ['amount' => $limit, 'interval' => "$seconds seconds"]],
    };
    echo (new RateLimiter\RateLimiterFactory($config, $storage, $locks))->create($key)->consume()->isAccepted() ? "yes\n" : "no\n";
}
