/* The checks behind the table of findings. Each reads the facts, and adds its findings. */
#ifndef ANNEAL_NET_DOCTOR_CHECKS_H
#define ANNEAL_NET_DOCTOR_CHECKS_H

#include "net/doctor/facts.h"

struct finding {
    struct finding *next;
    enum finding_kind kind;
    uint64_t id;            /* stable while the finding lasts */
    struct buf text, lines; /* sentences, and lines of configuration */
};

struct findings {
    struct finding *first, **end;
    enum finding_kind kind; /* the kind that the running check reports */
    struct buf *notes;      /* NULL: the caller wants no notes */
};
/* `subject` and `variant` distinguish findings of the same kind. */
struct finding *findings_add(struct findings *to, const char *subject, unsigned variant);
void finding_put_option(struct finding *f, int option, struct buf *value); /* frees the value */

#define X(kind, name, help) void check_##name(const struct facts *facts, struct findings *out);
FINDINGS(X)
#undef X

#endif
