#include "lattice/values/database.h"

void database_order_read(struct bytes list, struct database_order *out) {
    bool seen[DATABASES_MAX] = {false}, valid = list.len == DATABASES_MAX;
    for (unsigned i = 0; i < DATABASES_MAX && valid; i++) {
        valid = list.data[i] < DATABASES_MAX && !seen[list.data[i]];
        if (valid) seen[list.data[i]] = true;
    }
    for (unsigned i = 0; i < DATABASES_MAX; i++) out->stored[i] = valid ? list.data[i] : (uint8_t)i;
}

unsigned database_selected(const struct database_order *order, unsigned stored) {
    unsigned number = 0;
    while (number < DATABASES_MAX && order->stored[number] != stored) number++;
    return number;
}
