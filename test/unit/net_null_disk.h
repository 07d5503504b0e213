/* A disk that accepts all writes and stores nothing. */
#ifndef ANNEAL_TEST_NET_NULL_DISK_H
#define ANNEAL_TEST_NET_NULL_DISK_H

#include "persist/disk/keeper.h"
#include "test/unit/net_place.h"

static inline enum status take_open(void *self, const char *name, int *file) {
    (void)self, (void)name;
    *file = 0;
    return STATUS_OK;
}
static inline void take_close(void *self, int file) { (void)self, (void)file; }
static bool disk_fails;
static inline enum status take_append(void *self, int file, struct bytes bytes) {
    (void)self, (void)file, (void)bytes;
    return disk_fails ? STATUS_ERR_IO : STATUS_OK;
}
static inline enum status take_sync(void *self, int file) {
    (void)file;
    ++*(int *)self;
    return STATUS_OK;
}
static inline enum status take_cut(void *self, int file, uint64_t size) {
    (void)self, (void)file, (void)size;
    return STATUS_OK;
}
static inline enum status take_list(void *self, void (*visit)(void *arg, const char *name, uint64_t size), void *arg) {
    (void)self, (void)visit, (void)arg;
    return STATUS_OK;
}
static inline enum status take_rename(void *self, const char *from, const char *to) {
    (void)self, (void)from, (void)to;
    return STATUS_OK;
}
static inline enum status take_remove(void *self, const char *name) { return take_rename(self, name, NULL); }

/* Gives the node a log on this disk. *syncs counts from now on. */
static inline struct keeper *keep_nothing(struct node *node, int *syncs) {
    struct keeper_recovery recovery;
    struct buf error = {0};
    struct keeper_config config = {.disk = {.open = take_open, .close = take_close, .append = take_append, .sync = take_sync, .cut = take_cut,
                                            .rename = take_rename, .remove = take_remove, .list = take_list, .self = syncs},
                                   .shards = node->shards, .shard_count = node->shard_count, .replicas = node->replicas, .cluster = "c", .logs = true};
    struct keeper *keeper = keeper_new(&config);
    assert_int_equal(keeper_recover(keeper, 0, &recovery, &error), STATUS_OK);
    node_keep(node, keeper, false);
    *syncs = 0;
    return keeper;
}

#endif
