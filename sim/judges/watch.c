/* --watch KEY: prints what each node shows for the key, whenever that changes. */
#include <stdio.h>

#include "net/commands/engine/command.h"
#include "sim/judges/run.h"

/* Runs the command directly on the node, not in a client's session, so that watching does not change the run. (It does if the key is
 * purged: then a read removes the key.) */
static void put_texts(struct node *node, int argc, const char *const *words, struct buf *out) {
    struct buf reply = {0};
    struct bytes argv[5];
    for (int i = 0; i < argc; i++) argv[i] = bytes_str(words[i]);
    command_run(node, argv, (size_t)argc, &reply);
    struct bytes rest = buf_bytes(&reply);
    char text[64];
    while (next_text(&rest, text, sizeof text)) buf_printf(out, " %s", text);
    buf_fini(&reply);
}

/* On a node with a limit, a read would count as a use of the key. */
static void put_presence(struct run *r, uint32_t index, struct buf *out) {
    struct node *node = world_node(r->world, index);
    struct key_ref ref;
    struct shard *shard = node->shards[node_locate(node, bytes_str(r->watch), &ref)];
    shard_lock(shard);
    buf_printf(out, " %s%s", shard_peek(shard, ref, node_now(node).wall_ms) ? "there" : "none", shard_has_ghosts(shard, ref.hash) ? ", ghosts" : "");
    shard_unlock(shard);
}

void watch(struct run *r, uint32_t index, const struct gossip_event *event) {
    static const char *const kinds[] = {"tick", "frame", "up", "down", "sent"};
    struct node *node = world_node(r->world, index);
    struct model_seen seen[ORIGINS_MAX];
    struct buf line = {0};
    if (swarm_limit(&r->swarm, index)) put_presence(r, index, &line);
    else put_texts(node, 2, (const char *[]){"TYPE", r->watch}, &line);
    char type[16] = "";
    const char *argv[5];
    if (line.len) snprintf(type, sizeof type, "%.*s", (int)line.len - 1, (char *)line.data + 1);
    int argc = words_to_read(type, r->watch, argv);
    if (argc) put_texts(node, argc, argv, &line);
    note_issued(r, node);
    uint32_t count = vector_of(node, node_shard_of(node, bytes_str(r->watch)), seen);
    buf_put_str(&line, " |");
    for (uint32_t i = 0; i < count; i++)
        buf_printf(&line, " n%llu:%llu", (unsigned long long)seen[i].node - 1, (unsigned long long)seen[i].counter);
    if (!bytes_equal(buf_bytes(&line), buf_bytes(&r->watched[index]))) {
        printf("%10lld n%u %-5s%.*s\n", (long long)world_now_us(r->world), index, kinds[event->kind], (int)line.len, (char *)line.data);
        r->watched[index].len = 0;
        buf_put_bytes(&r->watched[index], buf_bytes(&line));
    }
    buf_fini(&line);
}
