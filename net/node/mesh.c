#include "net/node/mesh.h"

#include "core/log.h"
#include "gossip/replication/grace.h"
#include "net/node/record_file.h"

struct node *node_of_frame(struct node *node, struct bytes frame) {
    return node->mesh && gossip_is_for_mesh(node->gossip, frame) ? node->mesh : node;
}

bool node_couple(struct node *node) { return node->mesh && gossip_couple(node->gossip, node->mesh->gossip, node_now(node).mono_us); }

enum keyring_change node_set_keys(struct node *node, const struct keyring *keys) {
    if (node->mesh) gossip_set_keys(node->mesh->gossip, keys);
    return gossip_set_keys(node->gossip, keys);
}

void node_pause(struct node *node, bool pause) {
    if (node->mesh) gossip_pause(node->mesh->gossip, pause);
    gossip_pause(node->gossip, pause);
}

void node_leave(struct node *node) {
    gossip_leave(node->gossip, node_now(node));
    if (node->mesh) gossip_leave(node->mesh->gossip, node_now(node->mesh));
}

/* The member's own group learns of this through the mesh. */
enum status node_forget(struct node *node, uint64_t id) {
    enum status in_group = gossip_forget(node->gossip, id);
    if (!node->mesh || in_group == STATUS_ERR_BUSY) return in_group;
    enum status in_mesh = gossip_forget(node->mesh->gossip, id);
    /* The mesh may see the member as down a heartbeat later, and migrations would then still wait for it. */
    if (in_group == STATUS_OK && in_mesh == STATUS_ERR_BUSY) gossip_forget_suspect(node->mesh->gossip, id);
    return in_group == STATUS_OK ? STATUS_OK : in_mesh;
}

/* Only the frame counters are summed. The other counters describe this node's data. */
void node_gossip_stats(struct node *node, struct gossip_stats *out) {
    struct gossip_stats mesh;
    gossip_stats(node->gossip, out);
    if (!node->mesh) return;
    gossip_stats(node->mesh->gossip, &mesh);
#define ADD(name) out->name += mesh.name
    ADD(frames_sent), ADD(bytes_sent), ADD(frames_received), ADD(bytes_received);
    ADD(frames_malformed), ADD(frames_version), ADD(frames_key), ADD(frames_stranger), ADD(frames_own);
    ADD(parts_dropped), ADD(messages_malformed), ADD(outbox_dropped), ADD(members_refused);
    ADD(broadcasts_sent), ADD(broadcasts_lost), ADD(broadcasts_repeated), ADD(peers_left_out);
    ADD(bundles_sent), ADD(bundles_received), ADD(bundles_dropped);
    ADD(posts_sent), ADD(posts_received), ADD(posts_late), ADD(posts_resent);
#undef ADD
}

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
