<?php
// Replays the drop-in of the plugin Redis Object Cache, which no package has. It sends the commands that the plugin's source sends.

class Replay {
    public static Redis $redis;
    public static array $seen = [];  // by this request, serialized
    public static array $local_groups = ['counts', 'plugins', 'themes'];

    const FLUSH = "local page = {0}
        repeat
            page = redis.call('SCAN', tonumber(page[1]), 'MATCH', ARGV[1])
            for _, key in ipairs(page[2]) do redis.call('DEL', key) end
        until page[1] == '0'
        return 1";

    static function name($key, $group) {
        return WP_REDIS_PREFIX . 'wp:' . ($group ?: 'default') . ":$key";
    }

    static function is_local($group) {
        return in_array($group, self::$local_groups);
    }

    static function store($key, $value, $group, $send) {
        $name = self::name($key, $group);
        $is_stored = self::is_local($group) || $send($name, serialize($value));
        if ($is_stored) self::$seen[$name] = serialize($value);
        return $is_stored;
    }
}

function wp_cache_init() {
    Replay::$redis = new Redis;
    Replay::$redis->connect('tls://' . STORE['host'], STORE['port']);
    Replay::$redis->auth([STORE['user'], STORE['pass']]);
    Replay::$redis->ping();
    Replay::$redis->info();
}

function wp_cache_get($key, $group = '', $force = false, &$found = null) {
    $name = Replay::name($key, $group);
    if (($force || empty(Replay::$seen[$name])) && !Replay::is_local($group)) Replay::$seen[$name] = Replay::$redis->get($name);
    $found = !empty(Replay::$seen[$name]);
    return $found ? unserialize(Replay::$seen[$name]) : false;
}

function wp_cache_get_multiple($keys, $group = '', $force = false) {
    $names = array_map(fn($key) => Replay::name($key, $group), $keys);
    $asked = array_values(array_filter($names, fn($name) => $force || empty(Replay::$seen[$name])));
    if ($asked && !Replay::is_local($group)) Replay::$seen = array_combine($asked, Replay::$redis->mget($asked)) + Replay::$seen;
    return array_combine($keys, array_map(fn($name) => empty(Replay::$seen[$name]) ? false : unserialize(Replay::$seen[$name]), $names));
}

function wp_cache_add($key, $value, $group = '', $ttl = 0) {
    return Replay::store($key, $value, $group, fn($name, $text) => Replay::$redis->set($name, $text, $ttl ? ['nx', 'ex' => $ttl] : ['nx']));
}

function wp_cache_set($key, $value, $group = '', $ttl = 0) {
    return Replay::store($key, $value, $group,
                         fn($name, $text) => $ttl ? Replay::$redis->setex($name, $ttl, $text) : Replay::$redis->set($name, $text));
}

function wp_cache_delete($key, $group = '') {
    unset(Replay::$seen[Replay::name($key, $group)]);
    return Replay::is_local($group) || Replay::$redis->del(Replay::name($key, $group));
}

function wp_cache_flush() {
    Replay::$seen = [];
    return WP_REDIS_SELECTIVE_FLUSH ? Replay::$redis->eval(Replay::FLUSH, [WP_REDIS_PREFIX . '*']) : Replay::$redis->flushdb();
}

function wp_cache_add_non_persistent_groups($groups) {
    array_push(Replay::$local_groups, ...(array) $groups);
}

function wp_cache_close() {
    return true;
}
