#include "sim/judges/returns.h"

#include "lattice/replication/resets.h"
#include "sim/judges/journal.h"

static struct run *watched;
static uint64_t drops;

void returns_watch(struct run *r) {
    watched = r;
    drops = 0;
}

/* True if the cluster may have lost all records of a member, or has given it up for good. */
bool returns_may_have_outsider(const struct run *r) {
    const struct swarm *s = &r->swarm;
    bool keeps_tables = s->disks ? !s->disks_lost && !s->rots && !s->disk_fails && !s->fulls : world_has_first_process(r->world);
    for (uint32_t i = 0; i < world_node_count(r->world); i++)
        if (world_times_given_up(r->world, i)) return true;
    return !keeps_tables || s->copies || s->late || s->pods;
}

void returns_check(struct run *r) {
    const struct swarm *s = &r->swarm;
    if (r->gossip.resets && !excuse(EXCUSE_DECLARED_GONE, returns_may_have_outsider(r)))
        run_fail(r, 0, "a node has resynced, although no grace period had ended");
    if (drops && !excuse(EXCUSE_DECLARED_GONE, returns_may_have_outsider(r) || s->budget || s->caps || s->rooms || s->ssds || s->crashes))
        run_fail(r, 0, "increments were dropped, although there was room to remember their reset");
}

static bool has_name(struct bytes name, char space, uint32_t number) {
    char text[16];
    name_key(text, sizeof text, space, number);
    return bytes_equal(name, bytes_str(text));
}

static void tell_model(const struct arrived_increment *one, struct model_seen upto) {
    enum kind kind = one->kind;
    struct model_op like = {.kind = kind == KIND_STRING ? MODEL_INCR : kind == KIND_FIELD ? MODEL_HINCR : MODEL_ZINCR, .at = upto};
    while (like.key < MODEL_KEYS && !has_name(one->key, 'm', like.key)) like.key++;
    while (kind != KIND_STRING && like.field < MODEL_FIELDS && !has_name(one->field, 'f', like.field)) like.field++;
    if (like.key < MODEL_KEYS) model_drop(watched->model, &like);
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
__typeof__(drops_sift) __real_drops_sift, __wrap_drops_sift;

struct increment __wrap_drops_sift(struct shard *shard, const struct element *here, const struct arrived_increment *one) {
    const struct increment *from = one->entry;
    struct increment entry = __real_drops_sift(shard, here, one);
    if (!watched || entry.floor_n == from->floor_n) return entry;
    uint32_t index;
    const struct node *node = journal_owner_of(shard, &index);
    if (!node) return entry;
    struct replica_id by = replicas_id(node->replicas, from->replica);
    drops++;
    tell_model(one, (struct model_seen){by.node, by.incarnation, from->n});
    return entry;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
