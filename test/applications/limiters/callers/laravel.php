<?php
// Laravel's RateLimiter in a cache store of its own, and Redis::throttle.

require '/usr/share/php/Illuminate/Cache/autoload.php';
require '/usr/share/php/Illuminate/Redis/autoload.php';

use Illuminate\Cache\{RateLimiter, RedisStore, Repository};

$server = ['host' => '127.0.0.1', 'port' => (int) getenv('PORT')];
$redis = new Illuminate\Redis\RedisManager(null, 'phpredis', ['options' => ['prefix' => 'laravel_database_'], 'default' => $server]);
$limiter = new RateLimiter(new Repository(new RedisStore($redis, 'limits')));

while ([$key, $limit, $seconds] = fscanf(STDIN, '%s %d %d')) {
    echo match ($argv[1]) {
        'laravel' => $limiter->attempt($key, $limit, fn() => 'yes', $seconds) ?: 'no',
        'laravel_throttle' => $redis->throttle("throttle:$key")->allow($limit)->every($seconds)->block(0)->then(fn() => 'yes', fn() => 'no'),
    }, "\n";
}
