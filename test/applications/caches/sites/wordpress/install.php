<?php
// Creates WordPress's tables, with a post and an option for each row. The first rows also get an autoloaded option.

define('WP_INSTALLING', true);
require __DIR__ . '/config.php';
require ABSPATH . 'wp-admin/includes/upgrade.php';

make_db_current_silent();
populate_options();
populate_roles();
query("INSERT IGNORE INTO wp_posts (ID, post_name, post_title, post_type) SELECT id, CONCAT('item-', id), '0@0', 'page' FROM items");
query("INSERT INTO wp_options (option_name, option_value, autoload) SELECT CONCAT('overwrite_', id), '0@0', 'no' FROM items");
query("INSERT INTO wp_options (option_name, option_value) SELECT CONCAT('alloptions_', id), '0@0' FROM items WHERE id < 300");
