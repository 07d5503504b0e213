/* Completes a plan with values from the SSD (revival_copy.h). */
#include <stdlib.h>

#include "lattice/expiry/revival_copy.h"
#include "lattice/replication/units.h"

struct spilled_values {
    struct spilled_value {
        struct dot dot;
        struct copied copied;
    } * items;
    size_t item_count, item_cap;
};

/* A hash with field TTLs never spills, so no field expires. */
static struct spilled_values values_by_dot(const struct parsed *p) {
    struct spilled_values all = {0};
    for (const struct unit *u = p->units; u && u < p->units + p->unit_count; u++)
        for (uint32_t i = 0; i < u->dots_count; i++) {
            const struct payload *one = &p->payloads[u->dots_at + i];
            *MORE(&all, item) = (struct spilled_value){one->dot, {u->field_hash, one->clock, u->field, one->value, EXPIRY_NEVER, 0}};
        }
    if (all.item_count) qsort(all.items, all.item_count, sizeof *all.items, dot_compare);
    return all;
}

static bool fill_elements(struct wire_reader *r, const struct spilled_values *all, struct wire_writer *w) {
    for (struct copied c; (c.field_hash = wire_read_u64(r));) {
        if (!copy_read_value(r, &c)) {
            struct dot dot = wire_read_dot(r);
            const struct spilled_value *one = all->item_count ? bsearch(&dot, all->items, all->item_count, sizeof *one, dot_compare) : NULL;
            if (!one || one->copied.field_hash != c.field_hash) return false;
            c = one->copied;
        }
        wire_u64(w, c.field_hash);
        copy_write_value(w, &c);
    }
    wire_u64(w, 0);
    return !r->bad;
}

bool plan_fill(const struct shard *shard, struct buf *plan, struct bytes record) {
    struct wire_reader message, r;
    struct copy_head head;
    struct parsed p = {0};
    struct buf filled = {0};
    if (wire_open_from(&message, record, shard->config.replicas, WIRE_FOREIGN) != STATUS_OK) return false;
    if (read_wholes(shard, &message, &p, false) && plan_open(shard, buf_bytes(plan), &r, &head)) {
        struct spilled_values all = values_by_dot(&p);
        struct wire_writer w;
        wire_init(&w, shard->config.replicas);
        copy_write_head(&w, &head);
        if (fill_elements(&r, &all, &w)) wire_finish(&w, &filled);
        wire_fini(&w);
        wire_close(&r);
        mem_free(all.items);
    }
    parsed_fini(&p);
    wire_close(&message);
    buf_fini(plan);
    *plan = filled;
    return filled.len;
}
