<?php
// Laravel's session middleware, with the prefixes of a new project. A login changes the id as Laravel's guard does.

foreach (['Config', 'Events', 'Redis', 'Cache', 'Session', 'Http'] as $part) {
    require_once "/usr/share/php/Illuminate/$part/autoload.php";
}

$store = parse_url(getenv('STORE_URL'));
$app = new Illuminate\Container\Container;
$app->instance('config', new Illuminate\Config\Repository([
    'database.redis' => ['client' => 'phpredis', 'options' => ['prefix' => 'laravel_database_'], 'default' => [
        'host' => "tls://$store[host]", 'port' => $store['port'], 'password' => [$store['user'], $store['pass']], 'database' => 0, 'persistent' => true]],
    'cache.stores.sessions' => ['driver' => 'redis', 'prefix' => 'session'],
    'session' => ['driver' => 'redis', 'store' => 'sessions', 'connection' => 'default', 'lifetime' => 120, 'expire_on_close' => false,
                  'lottery' => [2, 100], 'cookie' => 'laravel_session', 'path' => '/', 'domain' => null],
]));
(new Illuminate\Redis\RedisServiceProvider($app))->register();
(new Illuminate\Cache\CacheServiceProvider($app))->register();

$middleware = new Illuminate\Session\Middleware\StartSession(new Illuminate\Session\SessionManager($app));
$middleware->handle(Illuminate\Http\Request::capture(), function ($request) {
    $session = $request->session();
    if (!$session->has('known')) { $session->migrate(); $session->put('known', true); }

    [$user, $cart] = [$session->get('user'), $session->get('cart', 0)];
    if ($request->is('cart')) {
        usleep(1000 * $request->query('ms'));
        $session->increment('cart');
    } elseif ($request->is('login') || $request->is('rotate') && $user) {
        $session->put('user', $request->query('user', $user));
        $session->migrate(true);
    } elseif ($request->is('logout') && $user) {
        $session->invalidate();
    }
    return new Illuminate\Http\Response(($user ?? 'guest') . " $cart");
})->send();
