<?php
// PHP's own sessions, with the handler of phpredis. The manual's settings are on the command line.

// PHP only warns if it cannot lock, read or write a session.
set_error_handler(fn($level, $text) => throw new ErrorException($text));
$store = parse_url(getenv('STORE_URL'));
session_save_path(match ($store['scheme']) {
    'redis' => "tcp://$store[host]:$store[port]?persistent=1",
    'rediss' => "tls://$store[host]:$store[port]?persistent=1&auth[user]=$store[user]&auth[pass]=$store[pass]",
});
session_start();

[$user, $cart, $path] = [$_SESSION['user'] ?? null, $_SESSION['cart'] ?? 0, strtok($_SERVER['REQUEST_URI'], '?')];
if ($path === '/cart') {
    usleep(1000 * $_GET['ms']);
    $_SESSION['cart'] = $cart + 1;
    set_error_handler(fn() => http_response_code(400)); // a write to a revoked session warns too
} elseif ($path === '/login' || $path === '/rotate' && $user) {
    session_regenerate_id(true);
    $_SESSION['user'] = $_GET['user'] ?? $user;
} elseif ($path === '/logout' && $user) {
    session_destroy();
}
session_write_close();
echo $user ?? 'guest', " $cart";
