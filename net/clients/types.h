/* The keyspace events and read commands of each type. lattice/README.md has the steps to add a type. */
#ifndef ANNEAL_NET_CLIENTS_TYPES_H
#define ANNEAL_NET_CLIENTS_TYPES_H

#include "net/clients/events.h"

static const struct {
    enum event_class class;      /* of its keyspace events; EVENT_MODULE for a type that Redis lacks */
    const char *added, *removed; /* the events for elements, unless the row of a command names its own */
    const char *readers[2];      /* commands that read the whole key. A leaf copies the key if its user may run one of them */
} CLIENT_TYPES[] = {
    [KEY_STRING] = {EVENT_STRING, "set", "del", {"get", "mget"}},
    [KEY_SET] = {EVENT_SET, "sadd", "srem", {"smembers"}},
    [KEY_HASH] = {EVENT_HASH, "hset", "hdel", {"hgetall"}},
    [KEY_ZSET] = {EVENT_ZSET, "zadd", "zrem", {"zrange"}},
    [KEY_LIST] = {EVENT_LIST, "rpush", "lrem", {"lrange"}},
    [KEY_STREAM] = {EVENT_STREAM, "xadd", "xdel", {"xrange"}},
    [KEY_GROUP] = {EVENT_STREAM, NULL, NULL, {NULL}},
    [KEY_UNKNOWN] = {EVENT_MODULE, "set", "del", {NULL}},
};
_Static_assert(sizeof CLIENT_TYPES / sizeof *CLIENT_TYPES == KEY_TYPES, "add a row for the new type to CLIENT_TYPES");
_Static_assert(KEY_TYPES <= 32, "a set of types is an unsigned");

#endif
