<?php
// Laravel's queue, Cache::lock and RateLimiter. Locks and limits have no prefix that tells them from cached values, so they get database 2.

foreach (['Config', 'Events', 'Redis', 'Cache', 'Queue'] as $part) {
    require "/usr/share/php/Illuminate/$part/autoload.php";
}

use Illuminate\Container\Container;

function shop(): Container
{
    $shop = new Container;
    $at = fn(int $database) => ['host' => '127.0.0.1', 'port' => (int) getenv('PORT'), 'database' => $database];
    $shop->instance('config', new Illuminate\Config\Repository([
        'database.redis' => ['client' => 'phpredis', 'options' => ['prefix' => 'laravel_database_'], 'default' => $at(0), 'cache' => $at(1), 'decided' => $at(2)],
        'cache' => ['default' => 'redis', 'limiter' => 'limits', 'prefix' => 'laravel_cache', 'stores' => [
            'redis' => ['driver' => 'redis', 'connection' => 'cache', 'lock_connection' => 'decided'],
            'limits' => ['driver' => 'redis', 'connection' => 'decided'],
        ]],
        'queue' => ['default' => 'redis', 'connections' => ['redis' => ['driver' => 'redis', 'connection' => 'default', 'queue' => 'default', 'retry_after' => 30]]],
    ]));
    foreach ([Illuminate\Events\EventServiceProvider::class, Illuminate\Redis\RedisServiceProvider::class, Illuminate\Cache\CacheServiceProvider::class,
              Illuminate\Queue\QueueServiceProvider::class] as $provider) {
        (new $provider($shop))->register();
    }
    return $shop;
}

function note(string $text): void
{
    file_put_contents('notes', "$text " . getenv('PORT') . "\n", FILE_APPEND);
}

/** Tries until it works, each time as a new request would. */
function insist(callable $what): void
{
    static $shop;
    for (;; usleep(100000)) {
        try {
            $what($shop ??= shop());
            return;
        } catch (RedisException $error) {
            error_log($error->getMessage());
            $shop = null;
        }
    }
}

class SendBill
{
    public function fire($job, $number): void
    {
        note($number);
        $job->delete();
    }
}

function enter(): bool
{
    note('in');
    usleep(2000);
    note('out');
    return true;
}

switch ($argv[1]) {
    case 'add':
        while ($line = fgets(STDIN)) {
            insist(fn($shop) => $shop['queue']->connection()->push('SendBill', trim($line)));
        }
        break;
    case 'work':
        while (true) {
            insist(fn($shop) => ($job = $shop['queue']->connection()->pop()) ? $job->fire() : usleep(20000));
        }
    case 'hold':
        for (;; usleep(2000)) {
            insist(fn($shop) => $shop['cache']->lock('door', 10)->get('enter'));
        }
    case 'knock': // tooManyAttempts and then hit, as the middleware does it, admits too many with any Redis.
        $limiter = shop()[Illuminate\Cache\RateLimiter::class];
        while ([$user, $tries] = fscanf(STDIN, '%s %d')) {
            echo count(array_filter(range(1, $tries), fn() => $limiter->hit($user, 600) <= 5)), "\n";
        }
}
