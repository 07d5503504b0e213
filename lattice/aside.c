/* Reads messages into scratch shards, which only their creator sees. */
#include "lattice/cache/mend.h"
#include "lattice/merging_state.h"

struct shard *shard_new_staging(const struct shard *shard) {
    struct shard_config config = shard->config;
    config.shared = false;
    config.conflicts = NULL; /* not merged yet */
    return shard_new(shard->index, &config);
}

enum status shard_read_piece(struct shard *shard, struct wire_reader *reader, struct shard **gathered) {
    shard_assert_held(shard);
    struct parsed p = {0};
    bool good = read_wholes(shard, reader, &p, true) && !p.ghost_count; /* ghosts are in the last piece */
    if (good) {
        if (!*gathered) *gathered = shard_new_staging(shard);
        gathered_add(*gathered, &p);
        shard->paths.pieces++;
    }
    parsed_fini(&p);
    return good ? STATUS_OK : STATUS_ERR_MALFORMED;
}

/* Without a reader, the shard stays empty. */
struct shard *shard_shown(struct shard *shard, struct wire_reader *reader) {
    shard_assert_held(shard);
    struct parsed p = {0};
    struct shard *shown = NULL;
    if (!reader || read_wholes(shard, reader, &p, false)) {
        struct shard_config config = shard->config;
        config.shared = false;
        config.conflicts = NULL;
        config.total = NULL;
        shown = shard_new(shard->index, &config);
        context_copy(&shown->context, &shard->context); /* what is in it, and not here, was removed */
        add_parsed(shown, &p);
        mend_merge_ends(shown);
    }
    parsed_fini(&p);
    return shown;
}

/* Parses with an empty shard, since `shard` is locked. */
enum status shard_skip_delta(const struct shard *shard, struct wire_reader *reader) {
    struct shard_config config = shard->config;
    config.self = 0;
    config.shared = false;
    struct shard *empty = shard_new(shard->index, &config);
    bool valid = delta_skip(empty, reader);
    shard_free(empty);
    return valid ? STATUS_OK : STATUS_ERR_MALFORMED;
}
