<?php
// An entry point of MediaWiki that uses its main cache, as an extension does.

require __DIR__ . '/shop.php';

function configure() {
    global $wgServer, $wgDBserver, $wgDBname, $wgObjectCaches, $wgMainCacheType, $wgCacheDirectory, $wgShowExceptionDetails;
    [$wgServer, $wgDBname, $wgCacheDirectory, $wgShowExceptionDetails] = ['http://127.0.0.1', 'wiki', getcwd() . '/wiki', true];
    $wgDBserver = 'localhost:' . DATABASE_SOCKET;
    $wgObjectCaches['redis'] = ['class' => 'RedisBagOStuff', 'servers' => ['tls://' . STORE['host'] . ':' . STORE['port']],
                                'password' => [STORE['user'], STORE['pass']], 'persistent' => true];
    $wgMainCacheType = 'redis';
}

define('MW_CONFIG_CALLBACK', 'configure');
define('MW_NO_SESSION', 1);
require getenv('UNPACKED') . '/mediawiki/includes/WebStart.php';

$cache = MediaWiki\MediaWikiServices::getInstance()->getMainWANObjectCache();
$plain = ObjectCache::getLocalClusterInstance();
[$a, $b] = [$plain->makeKey('a'), $plain->makeGlobalKey('b')];

serve(
    read: fn($way, $id) => $cache->getWithSetCallback($cache->makeKey('item', $id), 3600, fn() => load_row($id),
                                                      ['checkKeys' => $way == 'tags' ? [$cache->makeKey('row', $id)] : []]),
    invalidate: fn($way, $id) => must(match ($way) {
        'tombstone' => $cache->delete($cache->makeKey('item', $id)),
        'delete' => $cache->delete($cache->makeKey('item', $id), $cache::HOLDOFF_TTL_NONE),
        'tags' => $cache->touchCheckKey($cache->makeKey('row', $id)),
    }),
    others: fn() => $plain->setMulti([$a => 1, $b => 5], 60) && $plain->incrWithInit($a, 60) == 2 && $plain->incr($a) == 3
        && $plain->decr($b) == 4 && $plain->changeTTL($a, 0) && $plain->changeTTL($a, 60) && $plain->changeTTL($a, time() + 60),
);
