/* The rows of net/docs/sessions.md and cache-libraries.md, and those of the two recipes. */
#include "net/init/plan.h"

const struct library libraries[] = {
    {"", "", "", "~* &* +@all -@dangerous +info"},
    {"--sessions", "", "ask-peers sess:\nfinal-deletes sess: 86400 except *_LOCK\n", "~sess:* +get +getex +set +setex +expire +pexpire +ttl +exists +del +unlink"},
    {"--sessions", "express", "ask-peers sess:\nfinal-deletes sess: 86400\n", "~sess:* +get +set +expire +del +client|setinfo"},
    {"--sessions", "django", "ask-peers :1:django.contrib.sessions\nfinal-deletes :1:django.contrib.sessions 86400\n", "~:1:django.contrib.sessions* +get +set +exists +del"},
    {"--sessions", "php", "ask-peers PHPREDIS_SESSION:\nfinal-deletes PHPREDIS_SESSION: 86400 except *_LOCK\n", "~PHPREDIS_SESSION:* +get +setex +exists +expire +del +echo"},
    {"--sessions", "php-locks", "ask-peers PHPREDIS_SESSION:\nfinal-deletes PHPREDIS_SESSION: 86400 except *_LOCK\ndecided-keys match PHPREDIS_SESSION:*_LOCK\n", "~PHPREDIS_SESSION:* +get +set +setex +exists +expire +del +echo +eval +evalsha"},
    {"--sessions", "laravel", "ask-peers laravel_database_session\nfinal-deletes laravel_database_session 86400\n", "~laravel_database_session* +get +setex +del +select +echo"},
    {"--sessions", "rack", "ask-peers rack:session:\nfinal-deletes rack:session: 86400\n", "~rack:session:* +get +setex +del"},
    {"--sessions", "better-auth", "ask-peers better-auth: except *:revoked-* except *|*\nfinal-deletes better-auth: 86400 except *:*[-:|]*\n", "~better-auth:* +get +setex +del +eval +incr +expire +info +client|setinfo"},
    {"--sessions", "spring", "ask-peers spring:session:sessions:\nfinal-deletes spring:session:sessions: 86400\n", "~spring:session:sessions:* +hgetall +hmset +exists +pexpireat +rename +del"},
    {"--sessions", "spring-indexed", "ask-peers spring:session:sessions:\nfinal-deletes spring:session:sessions: 86400\nnotify-keyspace-events Egx\n", "~spring:session:* &spring:session:event:0:created:* &__keyevent@0__:* +hgetall +hmset +append +pexpire +rename +del +sadd +srem "
     "+smembers +publish +subscribe +psubscribe"},
    {"--sessions", "aspnet", "ask-peers aspnet:\nfinal-deletes aspnet: 86400\n", "~aspnet:* +hmget +hmset +expire +unlink"},
    {"--sessions", "oauth2-proxy", "ask-peers _oauth2_proxy- except *.lock\nfinal-deletes _oauth2_proxy- 86400 except *.lock\n", "~_oauth2_proxy-* +get +set +del +eval +evalsha +msetnx +getrange +pexpire"},
    {"--cache", "", "maxmemory-policy allkeys-lru\n", "~* &* +@all -@dangerous +info"},
    {"--cache", "pages", "maxmemory-policy allkeys-lru\n", "~page:* +get +set +getlease"},
    {"--cache", "wordpress", "cache-keys wordpress:\nmaxmemory-policy allkeys-lru\n", "~wordpress:* +get +mget +set +setex +del +eval +scan +ping +info"},
    {"--cache", "mediawiki", "cache-keys WANCache: except *:lock\nmaxmemory-policy allkeys-lru\n", "~WANCache:* ~wiki:* ~global:* +get +set +setex +del +exists +expire +expireat +persist +incrby +decrby +echo"},
    {"--cache", "laravel", "cache-keys laravel_database_laravel_cache\ndecided-keys laravel_locks_\nmaxmemory-policy allkeys-lru\n", "~laravel_database_laravel_cache* ~laravel_locks_* +get +mget +set +setex +del +exists +incrby +decrby +sadd +sscan +multi +exec "
     "+eval +flushdb +select +echo"},
    {"--cache", "symfony", "cache-keys symfony:\nmaxmemory-policy volatile-lru\n", "~symfony:* ~{symfony:* +get +mget +setex +del +unlink +exists +sadd +srem +sscan +sunionstore +scan +eval +info +select +echo"},
    {"--cache", "rails", "cache-keys rails: except rails:lock:*\ndecided-keys rails:lock:\nmaxmemory-policy allkeys-lru\n", "~rails:* +get +mget +set +mset +del +incrby +decrby +ttl +expire +scan"},
    {"--cache", "django", "cache-keys django: except django:1:lock:*\ndecided-keys django:1:lock:\nmaxmemory-policy allkeys-lru\n", "~django:* +get +mget +set +del +exists +incrby +pexpire +scan +multi +exec +eval +evalsha +script|load +flushdb"},
    {"--cache", "cacheops", "cache-keys cacheops:\nmaxmemory-policy volatile-lru\n", "~cacheops:* +get +setex +del +unlink +sadd +smembers +sunion +keys +evalsha +script|load +flushdb"},
    {"--cache", "keyv", "cache-keys keyv:\nmaxmemory-policy allkeys-lru\n", "~keyv:* +get +mget +set +unlink +exists +scan +multi +exec +client|setinfo"},
    {"--cache", "nextjs", "cache-keys next: except next:__*\nmaxmemory-policy volatile-lru\n", "~next:* +get +set +unlink +hset +hmget +hscan +hdel +client|setinfo"},
    {NULL},
};
