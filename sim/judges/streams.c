#include "sim/judges/streams.h"

#include "persist/archive/layout.h"
#include "persist/archive/object.h"
#include "sim/devices/store.h"

static bool has_writes_of(const struct node *node, struct bytes bytes, struct replicas *replicas) {
    struct object object;
    struct segment_head head;
    size_t need;
    bool has_all = true;
    if (object_read_head(bytes, NULL, &object, &need) != STATUS_OK || object.kind != OBJECT_SEGMENT) return true;
    if (segment_head_read(object.head, replicas, &head) != STATUS_OK) return false;
    for (uint32_t s = 0; !head.closed && s < head.shard_count; s++) has_all &= applied_of(node, s, head.writer) >= head.upto[s];
    segment_head_fini(&head);
    return has_all;
}

bool streams_are_read(struct run *r, uint32_t index) {
    const struct bucket_sim *bucket = world_bucket(r->world, index);
    struct replicas *replicas = replicas_new();
    struct bytes object;
    bool has_all = !bucket_sim_has_late_writes(bucket);
    for (size_t i = 0; has_all && bucket_sim_object(bucket, i, &object); i++)
        has_all = has_writes_of(world_node(r->world, index), object, replicas);
    replicas_free(replicas);
    return has_all;
}
