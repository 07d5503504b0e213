<?php
// Symfony's cache with tags. The library only logs its failures, so this logger throws them.

require __DIR__ . '/shop.php';
require '/usr/share/php/Symfony/Component/Cache/autoload.php';

use Symfony\Component\Cache\Adapter\RedisTagAwareAdapter;

$redis = RedisTagAwareAdapter::createConnection('rediss://' . STORE['host'] . ':' . STORE['port'],
                                                ['auth' => [STORE['user'], STORE['pass']], 'persistent' => 1]);
$cache = new RedisTagAwareAdapter($redis, 'symfony', 3600);
$cache->setLogger(new class extends Psr\Log\AbstractLogger {
    public function log($level, $message, array $context = []): void {
        if ($level == 'warning') throw new RuntimeException($message);
    }
});
// All regions run on one host here, and must not share the files that Symfony locks against stampedes.
$cache->setCallbackWrapper(null);

serve(
    read: fn($way, $id) => $cache->get("item.$id.page", function ($item) use ($id) {
        $item->tag("row.$id");
        return load_row($id);
    }),
    invalidate: fn($way, $id) => must(match ($way) {
        'delete' => $cache->delete("item.$id.page"),
        'overwrite' => $cache->save($cache->getItem("item.$id.page")->set(load_row($id))->tag("row.$id")),
        'tags' => $cache->invalidateTags(["row.$id"]),
        'pattern' => $cache->clear("item.$id."),
        'flush' => $cache->clear(),
    }),
    others: fn() => $cache->save($cache->getItem('a')->set(1)) && $cache->hasItem('a'),
);
