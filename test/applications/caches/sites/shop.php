<?php
// The database and the paths of the sites in PHP.

define('STORE', parse_url(getenv('STORE_URL')));
define('DATABASE_SOCKET', getcwd() . '/database/socket');

function query($sql) {
    static $database;
    $database ??= new mysqli('p:localhost', 'root', '', getenv('DATABASE'), 0, DATABASE_SOCKET);
    return $database->query($sql);
}

function load_row(int $id) {
    return query("SELECT copy FROM copies WHERE id = $id")->fetch_column();
}

// For libraries that report a failure only by their result.
function must($result) {
    return $result ?: throw new RuntimeException('the cache has failed');
}

function serve($read, $invalidate, $others, $lock = null) {
    $change = function ($way, int $id) use ($invalidate) {
        query(sprintf('UPDATE items SET version = %d WHERE id = %d', $_GET['version'], $id));
        $invalidate($way, $id);
        return 'ok';
    };
    $each = fn($job) => implode(' ', array_map(fn($row) => $job(...explode('.', $row)), explode(',', $_GET['rows'])));
    echo match (strtok($_SERVER['REQUEST_URI'], '?')) {
        '/read' => $each($read),
        '/change' => $each($change),
        '/others' => $others() ? 'ok' : 'wrong',
        '/lock' => $lock() ? 'held' : 'busy',
    };
}
