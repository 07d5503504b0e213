#include "net/node/mesh_file.h"

#include "core/log.h"
#include "net/node/record_file.h"

#define NAME "anneal-mesh"

void mesh_file_read(struct node *node) {
    struct buf table = {0};
    if (!record_file_read(node, NAME, &table))
        log_line(LOG_WARNING, "groups: " NAME " cannot be read, so this node finds other groups only through its peers and `join`");
    if (table.len) gossip_recovered_empty(node->mesh->gossip, buf_bytes(&table));
    buf_fini(&table);
}

enum status mesh_file_write(struct node *node) {
    struct buf table = {0};
    gossip_write_members(node->mesh->gossip, &table);
    enum status status = record_file_write(node, NAME, buf_bytes(&table));
    buf_fini(&table);
    return status;
}
