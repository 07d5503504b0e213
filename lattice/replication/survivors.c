/* Finds the elements of a large collection that survive a removal, without reading the others. So these can be freed lazily (lazy_free.h).
 *
 * A peer's removal covers the writes that the peer had seen. The rest are concurrent, and so recent: the replication log names them. */
#include "lattice/replication/units.h"

void survivors_add(struct survivors *out, uint64_t field_hash, struct bytes name) {
    *MORE(out, item) = (struct survivor){element_of(field_hash), name};
}

bool survivors_beyond(const struct shard *shard, const struct tally *tally, const struct vclock *seen, struct survivors *out) {
    const struct shard_replication *r = replication_of(shard);
    bool any = false;
    for (const struct writer *w = tally->writers; w < tally->writers + tally->writer_count; w++) {
        uint64_t upto = vclock_get(seen, w->replica), forgotten = vclock_get(&r->forgotten, w->replica);
        if (!w->writes || w->newest <= upto) continue;
        if (forgotten > upto && forgotten >= w->oldest) return false;
        any = true;
    }
    struct record record;
    for (struct records_at at = records_first(&r->log); any && records_next(&at, &record);) {
        bool is_of_it = !record.flush && record.key_hash == tally->key_hash && kind_of(element_of(record.field_hash)) == tally->kind;
        if (is_of_it && dot_counter(record.dot) > vclock_get(seen, dot_replica(record.dot)))
            survivors_add(out, record.field_hash, record.name);
    }
    return true;
}
