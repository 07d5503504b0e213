/* The **sender info** is a section of a member table in which its sender describes itself. Nodes read it before the records, and also when the
 * sender cannot become a member: it has another cluster-name, say, or the node id of another process.
 *
 * A sender that is not a member has no link from this node. It gets its answer by a **call**, a short connection made for that answer.
 * Only holders of the cluster's key are called. */
#include <stdio.h>

#include "core/version.h"
#include "gossip/members/state.h"

#define RUNNING_MS_MAX (UINT64_C(1) << 42)
#define TIE_MS 250
#define CALL_BEATS 3
/* These are sent as if they were options. */
#define STORE_SETTING "store-hash"
#define VERSION_SETTING "version"
#define KEYS_SETTING "cluster-keys"

void sender_info_text(struct bytes text, char *out, size_t size) {
    assert(size > 3);
    size_t len = text.len < size ? text.len : size - 1;
    for (size_t i = 0; i < len; i++) out[i] = (char)(text.data[i] < ' ' || text.data[i] == 0x7f ? '?' : text.data[i]);
    if (len < text.len) memset(out + len - 3, '.', 3);
    out[len] = 0;
}

bool process_is_senior(int64_t started_us, uint64_t incarnation, int64_t other_started_us, uint64_t other_incarnation) {
    int64_t ahead_ms = (other_started_us - started_us) / MS;
    return ahead_ms > -TIE_MS && ahead_ms < TIE_MS ? incarnation < other_incarnation : ahead_ms > 0;
}

/* ------------------------------------------------------------------- writing */

static void write_notice(struct wire_writer *w, const struct notice *notice) {
    wire_u64(w, notice ? notice->kind : NOTICE_NONE);
    if (!notice || !notice->kind) return;
    wire_u64(w, notice->to);
    wire_u64(w, notice->rival);
    wire_bytes(w, bytes_str(notice->address));
}

static void write_setting(struct wire_writer *w, const char *name, const char *value, uint64_t hash) {
    wire_bytes(w, bytes_str(name));
    wire_bytes(w, bytes_str(value));
    wire_u64(w, hash);
}

void sender_info_write(struct gossip *g, struct wire_writer *w, const struct notice *notice) {
    int64_t running_us = g->now.mono_us - duplicate_started_us(g);
    wire_u64(w, SECTION_SENDER);
    wire_u64(w, running_us > 0 ? (uint64_t)running_us / MS : 0);
    wire_u64(w, g->config.home);
    wire_u64(w, (g->duplicate.held ? SENDER_HELD : 0U) | (g->own.stops ? SENDER_STOPS : 0U) | (g->config.restores ? SENDER_RESTORES : 0U) |
                    mismatch_flags(g));
    wire_u64(w, g->duplicate.rival);
    wire_u64(w, g->config.shard_count);
    wire_bytes(w, bytes_str(g->config.cluster_name));
    wire_u64(w, g->settings.count + (g->config.setting ? 3 : 1));
    for (const struct setting *s = g->settings.at; s < g->settings.at + g->settings.count; s++)
        write_setting(w, s->name, s->value, s->hash);
    write_setting(w, STORE_SETTING, "", g->config.store);
    if (g->config.setting) write_setting(w, VERSION_SETTING, ANNEAL_VERSION, 0);
    if (g->config.setting) write_setting(w, KEYS_SETTING, keyring_fingerprints(&g->config.keys).text, 0);
    write_notice(w, notice);
    label_write(g, w);
}

/* ------------------------------------------------------------------- reading */

static void read_notice(struct wire_reader *r, struct notice *out) {
    uint64_t kind = wire_read_u64(r);
    if (!kind) return;
    out->kind = kind == NOTICE_YIELD ? NOTICE_YIELD : NOTICE_RIVAL;
    out->to = wire_read_u64(r);
    out->rival = wire_read_u64(r);
    sender_info_text(wire_read_bytes(r), out->address, sizeof out->address);
}

/* A later release may send more settings than there is room for. */
static void read_settings(struct wire_reader *r, struct sender_info *out) {
    for (uint64_t count = wire_read_u64(r); count && !r->bad; count--) {
        struct setting s;
        sender_info_text(wire_read_bytes(r), s.name, sizeof s.name);
        sender_info_text(wire_read_bytes(r), s.value, sizeof s.value);
        s.hash = wire_read_u64(r);
        if (strcmp(s.name, STORE_SETTING) == 0) {
            out->is_supported = true;
            out->store = s.hash;
        } else if (strcmp(s.name, VERSION_SETTING) == 0) {
            snprintf(out->process.version, sizeof out->process.version, "%.15s", s.value);
        } else if (strcmp(s.name, KEYS_SETTING) == 0) {
            memcpy(out->process.keys, s.value, sizeof s.value);
        } else if (out->setting_count < GOSSIP_SETTINGS_MAX) {
            out->settings[out->setting_count++] = s;
        }
    }
}

void sender_info_read(const struct gossip *g, struct wire_reader *r, struct sender_info *out) {
    if (!members_section(r, SECTION_SENDER)) return;
    uint64_t running_ms = wire_read_u64(r);
    if (running_ms > RUNNING_MS_MAX) r->bad = true;
    out->process.started_us = g->now.mono_us - (r->bad ? 0 : (int64_t)running_ms * MS);
    out->process.home = wire_read_u64(r);
    out->process.flags = wire_read_u64(r);
    out->rival = wire_read_u64(r);
    out->shards = wire_read_u64(r);
    sender_info_text(wire_read_bytes(r), out->cluster, sizeof out->cluster);
    out->setting_count = 0;
    read_settings(r, out);
    read_notice(r, &out->notice);
    label_read(r, &out->label);
    out->process.is_known = !r->bad;
}

/* Reads a record up to its epoch, the part that all releases share, so that a refusal can name the node. */
static void read_record_head(struct wire_reader *r, struct sender_info *out) {
    (void)wire_read_dot(r);
    struct bytes place = wire_read_bytes(r);
    uint64_t epoch = wire_read_u64(r);
    if (!out) return;
    out->epoch = epoch;
    sender_info_text(place, out->address, sizeof out->address);
    out->address[strcspn(out->address, "/")] = 0;
}

/* Skips the records. The reader is just past the first record's epoch. */
static void skip_to_sections(struct wire_reader *r, uint64_t records) {
    for (uint64_t i = 0; i < records && !r->bad; i++) {
        if (i) read_record_head(r, NULL);
        (void)wire_read_u64(r);
        (void)wire_read_u64(r);
    }
    for (uint64_t clocks = wire_read_u64(r); clocks && !r->bad; clocks--) {
        (void)wire_read_dot(r);
        (void)wire_read_u64(r);
    }
}

bool sender_info_of_table(const struct gossip *g, struct wire_reader r, struct sender_info *out) {
    *out = (struct sender_info){0};
    out->asks = wire_read_u64(&r);
    out->token = wire_read_u64(&r);
    (void)wire_read_u64(&r);
    uint64_t records = wire_read_u64(&r);
    if (records) read_record_head(&r, out);
    if (r.bad) return false;
    skip_to_sections(&r, records);
    sender_info_read(g, &r, out);
    return true;
}

/* The replica ids in the message are not kept, since its sender may never become a member. */
bool sender_info_of_message(const struct gossip *g, struct bytes message, struct sender_info *out) {
    struct replicas *replicas = replicas_new();
    struct wire_reader r;
    bool read = false;
    if (message.len && wire_open(&r, message, replicas) == STATUS_OK) {
        read = wire_read_u64(&r) == MESSAGE_MEMBERS && sender_info_of_table(g, r, out);
        wire_close(&r);
    }
    replicas_free(replicas);
    return read;
}

/* --------------------------------------------------------------------- calls */

/* A notice has no record, so that it adds no member. */
void sender_info_send(struct gossip *g, int link, const struct notice *notice) {
    struct wire_writer w;
    assert(link >= 0);
    message_begin(g, &w, MESSAGE_MEMBERS);
    wire_u64(&w, ASKS_OWN_LEVEL | (notice->kind == NOTICE_YIELD ? ASKS_REFUSES : 0U));
    wire_u64(&w, 0);
    wire_u64(&w, 0);
    wire_u64(&w, !notice->kind);
    if (!notice->kind) members_write_own(g, &w);
    wire_u64(&w, 0);
    sender_info_write(g, &w, notice);
    transfer_send_link(g, link, &w);
}

static struct call_back *call_to(struct gossip *g, const char *address) {
    for (uint32_t i = 0; i < CALLS_MAX; i++)
        if (strcmp(g->calls.at[i].dial.address, address) == 0) return &g->calls.at[i];
    return NULL;
}

void calls_make(struct gossip *g, const char *address, const struct notice *notice) {
    struct call_back *c = *address ? call_to(g, address) : NULL;
    if (!c && *address && (c = call_to(g, ""))) {
        *c = (struct call_back){.dial.link = members_dial(g, address, false),
                                .hangup_us = g->now.mono_us + CALL_BEATS * g->config.heartbeat_ms * MS};
        snprintf(c->dial.address, sizeof c->dial.address, "%s", address);
        if (c->dial.link >= 0) g->links.join[c->dial.link] = &c->dial;
    }
    if (!c) return;
    c->notice = *notice;
    c->owed = true;
}

static void hang_up(struct gossip *g, struct call_back *c) {
    if (*c->dial.address) members_hangup_join(g, &c->dial);
    *c->dial.address = 0;
}

void calls_tick(struct gossip *g) {
    for (struct call_back *c = g->calls.at; c < g->calls.at + CALLS_MAX; c++) {
        if (!*c->dial.address) continue;
        if (c->owed && c->dial.up && (!c->dial.said_us || g->now.mono_us - c->dial.said_us >= g->config.heartbeat_ms * MS / 2)) {
            sender_info_send(g, c->dial.link, &c->notice);
            if (!c->dial.said_us) c->hangup_us = g->now.mono_us + g->config.heartbeat_ms * MS; /* other nodes may be waiting for a call */
            c->dial.said_us = g->now.mono_us;
            c->owed = false;
        } else if (g->now.mono_us >= c->hangup_us && g->now.mono_us - c->dial.said_us >= g->config.heartbeat_ms * MS / 2) {
            hang_up(g, c);
        }
    }
}

void calls_free(struct gossip *g) {
    for (uint32_t i = 0; i < CALLS_MAX; i++) hang_up(g, &g->calls.at[i]);
}
