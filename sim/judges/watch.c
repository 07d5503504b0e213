/* --watch KEY: prints the writes that each node holds of the key, whenever they change. It runs no command, since a read would change the run. */
#include <stdio.h>

#include "sim/judges/key_text.h"
#include "sim/judges/run.h"

void watch(struct run *r, uint32_t index, const struct gossip_event *event) {
    static const char *const kinds[] = {"tick", "frame", "up", "down", "sent"};
    struct node *node = world_node(r->world, index);
    struct key_ref ref;
    struct buf line = {0};
    struct shard *shard = node->shards[node_locate(node, bytes_str(r->watch), &ref)];
    key_text(shard, ref, node_now(node).wall_ms, &line);
    if (!bytes_equal(buf_bytes(&line), buf_bytes(&r->watched[index]))) {
        printf("%10lld n%u %-5s %s: %.*s\n", (long long)world_now_us(r->world), index, kinds[event->kind], r->watch, (int)line.len, (char *)line.data);
        r->watched[index].len = 0;
        buf_put_bytes(&r->watched[index], buf_bytes(&line));
    }
    buf_fini(&line);
}
