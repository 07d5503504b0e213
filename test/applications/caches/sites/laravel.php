<?php
// Laravel's cache, with the prefixes and databases of a new project.

require __DIR__ . '/shop.php';
foreach (['Config', 'Events', 'Redis', 'Cache'] as $part) {
    require_once "/usr/share/php/Illuminate/$part/autoload.php";
}

$server = ['host' => 'tls://' . STORE['host'], 'port' => STORE['port'], 'password' => [STORE['user'], STORE['pass']]];
$app = new Illuminate\Container\Container;
$app->instance('config', new Illuminate\Config\Repository([
    'database.redis' => ['client' => 'phpredis', 'options' => ['prefix' => 'laravel_database_'],
                         'cache' => [...$server, 'database' => 1, 'persistent' => true],
                         'locks' => [...$server, 'database' => 0, 'options' => ['prefix' => 'laravel_locks_']]],
    'cache.stores.redis' => ['driver' => 'redis', 'connection' => 'cache', 'lock_connection' => 'locks', 'prefix' => 'laravel_cache'],
]));
(new Illuminate\Redis\RedisServiceProvider($app))->register();
$cache = (new Illuminate\Cache\CacheManager($app))->store('redis');

serve(
    read: fn($way, $id) => ($way == 'tags' ? $cache->tags("row:$id") : $cache)->remember("item:$id", 3600, fn() => load_row($id)),
    invalidate: fn($way, $id) => match ($way) {
        'delete' => $cache->forget("item:$id"),
        'overwrite' => must($cache->put("item:$id", load_row($id), 3600)),
        'tags' => $cache->tags("row:$id")->flush(),
        'flush' => $cache->flush(),
    },
    others: fn() => $cache->putMany(['a' => 1, 'b' => 5], 60) && !$cache->add('a', 7, 60) && $cache->increment('a')
        && $cache->decrement('b') && $cache->many(['a', 'b']) == ['a' => 2, 'b' => 4] && $cache->lock('brief', 60)->get(fn() => true),
    lock: fn() => $cache->lock('report', 600)->get(),
);
