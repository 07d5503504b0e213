/* A write-ahead log has the table of members. Without one, the first node of a cluster would restart alone, and serve without the data. */
#include "net/main/start_posix.h"

#include <unistd.h>

#include "core/os_posix.h"

#define NOTED_MAX 8U /* one that answers is enough */

static bool is_needed(const struct app *a) { return !config_is_set(a->config, OPTION_JOIN) && !config_bool(a->config, OPTION_APPENDONLY); }

static char *path_of(const struct app *a) {
    struct buf path = {0};
    config_string(a->config, OPTION_DIR, &path);
    buf_put_str(&path, "/node-peers");
    return buf_c_string(&path);
}

void known_peers_recall(struct app *a) {
    struct buf error = {0};
    char *path = path_of(a);
    if (is_needed(a) && os_read_file(path, (size_t)NOTED_MAX * GOSSIP_ADDRESS_MAX, &a->known_peers, &error) == STATUS_OK) {
        config_set_default(a->config, OPTION_JOIN, buf_c_string(&a->known_peers));
        log_line(LOG_NOTICE, "joining %s, which %s lists", (char *)a->known_peers.data, path);
        a->known_peers.len--;
    }
    buf_fini(&error);
    mem_free(path);
}

/* Members that are up come first. */
static void list_peers(const struct app *a, struct buf *out) {
    struct member_info *members;
    size_t count = node_list_members(a->node->mesh ? a->node->mesh : a->node, &members), noted = 0;
    for (enum member_status status = MEMBER_UP; status <= MEMBER_DOWN; status++)
        for (size_t i = 1; i < count && noted < NOTED_MAX; i++)
            if (members[i].status == status && *members[i].address) buf_printf(out, "%s%s", noted++ ? "," : "", members[i].address);
    mem_free(members);
}

void known_peers_note(struct app *a) {
    struct buf peers = {0}, error = {0};
    if (!is_needed(a)) return;
    list_peers(a, &peers);
    if (!bytes_equal(buf_bytes(&peers), buf_bytes(&a->known_peers))) {
        char *path = path_of(a);
        buf_set(&a->known_peers, buf_bytes(&peers));
        if (!peers.len)
            unlink(path);
        else if (os_write_file(path, buf_bytes(&peers), &error) != STATUS_OK)
            log_line(LOG_WARNING, "%.*s: set join, or this node starts alone the next time", (int)error.len, (char *)error.data);
        mem_free(path);
    }
    buf_fini(&peers);
    buf_fini(&error);
}
