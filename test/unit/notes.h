/* Looks at the notes of keys and at the table of purges. */
#ifndef ANNEAL_TEST_UNIT_NOTES_H
#define ANNEAL_TEST_UNIT_NOTES_H

#include "lattice/invalidation/note.h"
#include "lattice/invalidation/purges.h"

#define NOTE_EMPTY ((struct note){.flags = 0})

static inline bool note_has_tag(const struct note *note, uint64_t hash) {
    for (uint32_t i = 0; i < note->tag_count; i++)
        if (note->tags[i].hash == hash) return true;
    return false;
}

static inline uint64_t purges_count(struct purges *p) {
    lanes_lock_own(&p->lock);
    uint64_t count = p->table.count;
    lanes_unlock_own(&p->lock);
    return count;
}

#endif
