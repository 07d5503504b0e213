<?php
// WordPress, whose own functions decide what is cached and invalidated. A row is a post's title, or an option.

define('WP_CONTENT_DIR', __DIR__);
require __DIR__ . '/config.php';

// Makes the database tell when it has returned a post or a row's option.
$stamped = fn($column) => "CONCAT(SUBSTRING_INDEX($column, '@', 1), '@', UNIX_TIMESTAMP(NOW(6))) AS $column";
add_filter('query', fn($sql) => preg_replace(
    ['/^SELECT \*(?= FROM wp_posts WHERE ID)/', "/^SELECT option_value(?= .*'overwrite_)/"],
    ['SELECT *, ' . $stamped('post_title'), 'SELECT ' . $stamped('option_value')], $sql));

function read_autoloaded($name) {
    // A plugin saves an option of its own, which rewrites the one entry that holds all autoloaded options.
    update_option('last_visit', (string) $_SERVER['REQUEST_TIME_FLOAT']);
    return get_option($name);
}

serve(
    read: fn($way, $id) => match ($way) {
        'delete', 'flush' => get_post($id)->post_title,
        'overwrite' => get_option("overwrite_$id"),
        'alloptions' => read_autoloaded("alloptions_$id"),
    },
    invalidate: fn($way, $id) => must(match ($way) {
        'delete' => wp_update_post(['ID' => $id, 'post_title' => load_row($id)]),
        'overwrite', 'alloptions' => update_option("{$way}_$id", load_row($id)),
        'flush' => $wpdb->update('wp_posts', ['post_title' => load_row($id)], ['ID' => $id]) && wp_cache_flush(),
    }),
    others: fn() => set_transient('a', 1, 60) && count(get_posts(['post_type' => 'page', 'include' => [1, 2, 3]])) == 3,
);
