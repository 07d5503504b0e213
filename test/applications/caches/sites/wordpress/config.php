<?php
// This site's wp-config.php.

require __DIR__ . '/../shop.php';

define('WP_REDIS_PREFIX', 'wordpress:');
define('WP_REDIS_SELECTIVE_FLUSH', true);

define('ABSPATH', getenv('UNPACKED') . '/wordpress/');
define('DB_HOST', 'localhost:' . DATABASE_SOCKET);
define('DB_NAME', getenv('DATABASE'));
define('DB_USER', 'root');
define('DB_PASSWORD', '');
define('WP_SITEURL', 'http://127.0.0.1');
define('WP_POST_REVISIONS', false);
define('DISABLE_WP_CRON', true);
define('WP_HTTP_BLOCK_EXTERNAL', true);
$table_prefix = 'wp_';

require ABSPATH . 'wp-settings.php';
