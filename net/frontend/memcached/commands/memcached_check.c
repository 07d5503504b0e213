#include "net/frontend/memcached/commands/memcached_check.h"

#include "net/frontend/memcached/commands/memcached_binary.h"

/* Handlers of the text protocol read a malformed number as 0, so checking the argument count is enough. */
static const struct {
    uint8_t least, most;
} ARGUMENTS[] = {
    [MC_GET] = {2, 2},  [MC_GETS] = {2, 2},    [MC_GAT] = {3, 3},    [MC_GATS] = {3, 3},    [MC_SET] = {5, 7},
    [MC_ADD] = {6, 7},  [MC_REPLACE] = {6, 7}, [MC_APPEND] = {6, 7}, [MC_PREPEND] = {6, 7}, [MC_CAS] = {7, 8},
    [MC_INCR] = {3, 4}, [MC_DECR] = {3, 4},    [MC_TOUCH] = {3, 4},  [MC_DELETE] = {2, 4},  [MC_FLUSH_ALL] = {1, 3},
};

const struct command *memcached_named(struct bytes name) {
    for (enum memcached_command which = 0; which < MC_COMMANDS; which++)
        if (bytes_equal(name, bytes_str(memcached_command(which)->name))) return memcached_command(which);
    return NULL;
}

static bool is_meta_call(enum memcached_command which, const struct call *call) {
    enum memcached_command plain = which == MC_MG_WRITES ? MC_MG : which == MC_MS_READS ? MC_MS : which == MC_MD_READS ? MC_MD : which;
    size_t first = plain == MC_MS ? 4 : 2;
    struct meta m;
    for (size_t i = first; i < call->argc; i++)
        if (!call->argv[i].len) return false;
    return call->argc >= first && !meta_read(plain, call->argv + first, call->argc - first, &m) && meta_command(plain, &m) == which;
}

static bool is_packet_call(enum memcached_command which, const struct call *call) {
    if (call->argc != PACKET_ARGUMENTS || call->argv[PACKET_HEAD].len < PACKET_HEADER_BYTES) return false;
    struct bytes head = call->argv[PACKET_HEAD];
    const struct packet_form *form = packet_form(head.data[1]);
    return packet_command(form, head.data) == which && packet_fits_extras(form, head.len - PACKET_HEADER_BYTES);
}

bool memcached_is_well_formed(const struct call *call) {
    enum memcached_command which = (enum memcached_command)(command_number(call->command) - command_count());
    if (command_specs(call->command)->any && (call->argc < 2 || call->argv[1].len > MEMCACHED_KEY_BYTES_MAX)) return false;
    if (which <= MC_FLUSH_ALL) return call->argc >= ARGUMENTS[which].least && call->argc <= ARGUMENTS[which].most;
    return which >= MC_MG && which <= MC_ME ? is_meta_call(which, call) : is_packet_call(which, call);
}
