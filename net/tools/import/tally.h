/* Counts by name what an import has left out, so that nothing is dropped silently. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_TALLY_H
#define ANNEAL_NET_TOOLS_IMPORT_TALLY_H

#include "core/metric.h"

#define TALLY_NAMES 12u /* the last one is "others" */

/* Starts as {0}. */
struct tally {
    struct {
        char name[20];
        int64_t count;
    } rows[TALLY_NAMES];
    size_t row_count;
    int64_t total;
};

/* The name may have any bytes. The first time, it is logged with the reason. */
void tally_add(struct tally *t, struct bytes name, struct bytes why);
void tally_merge(struct tally *t, const struct tally *more);          /* logs nothing */
void tally_write(const struct tally *t, char out[METRIC_TEXT_BYTES]); /* array=2,vectorset=1 */

#endif
