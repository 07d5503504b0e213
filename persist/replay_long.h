/* Shared by replay.c and replay_long.c. */
#ifndef ANNEAL_PERSIST_REPLAY_LONG_H
#define ANNEAL_PERSIST_REPLAY_LONG_H

#include "persist/replay.h"

/* ------------------------------------------------------------ replay_long.c */

void long_image_begin(const struct replay *r, uint32_t shard, struct replay_slices *s, size_t elements); /* drops the slices so far */
void long_image_prepare(struct replay_slices *s);                                                        /* image_prepare */
bool long_image_go_on(struct replay_slices *s);                                                          /* image_go_on */
bool long_image_pack(struct replay_slices *s); /* moves a slice to s->tail. True, and s->packing is freed, after the last one */
/* Compresses the body into `tail`. `keeps_end`: the 0 that ends the units stays, since spilled values go in before it. */
void replay_pack_body(struct replay_slices *s, bool keeps_end);
void long_image_free(struct long_image *l);

enum replay_form { REPLAY_WHOLE, REPLAY_PIECE, REPLAY_LAST_PIECE };
/* Reads an image or a piece of `len` bytes into *gathered. Unless it is a REPLAY_PIECE, that is then applied and counted. */
bool long_image_read(const struct replay_sink *s, struct text_reader *text, uint64_t len, enum replay_form form, struct shard **gathered);

/* ----------------------------------------------------------------- replay.c */

void replay_read_rest(const struct replay_sink *s, struct shard *gathered, struct bytes payload); /* `gathered` may be NULL */
void replay_make_room(const struct replay_sink *s);

#endif
