/* Chooses the groups of a store that an action is about (persist/archive/sites.h). */
#include "persist/inspect/store.h"

#include "persist/archive/sites.h"

static enum inspect_exit inspect_site(struct inspect *i, const char *folder, bool may_be_empty) {
    struct catalog c;
    enum inspect_exit code = INSPECT_UNREADABLE;
    i->store.settings.folder = folder;
    i->found = 0;
    if (!catalog_open(&c, i)) goto out;
    if (!c.count && may_be_empty)
        code = INSPECT_WELL;
    else if (!c.count)
        buf_printf(&i->error, "%s: it has no objects of anneal%s", i->where, c.foreign.count ? ", but other objects" : "");
    else if (i->action == INSPECT_LIST)
        code = store_list(&c);
    else if (i->action == INSPECT_DUMP && i->object)
        code = store_one(&c);
    else
        code = store_verify(&c);
out:
    catalog_close(&c);
    i->store.settings.folder = NULL;
    return code;
}

static bool ask(void *remote, struct store_request *request) {
    remote_ask(remote, request);
    return true;
}

/* A store that cannot be listed is reported with its objects. */
static bool read_sites(struct inspect *i, struct sites *out) {
    struct remote remote = {0};
    struct buf why = {0};
    struct asker asker = {ask, &remote, &why};
    bool is_open = remote_open(&remote, i), is_listed = is_open && sites_read_below(&asker, out);
    if (is_listed && !sites_read_root(&asker, out))
        inspect_problem(i, SITES_MARKER, "cannot be read", "no node with --group starts until its only line names the group at the root");
    if (is_open && !is_listed && out->count) buf_printf(&i->error, "%s: %.*s", i->where, (int)why.len, (char *)why.data);
    remote_close(&remote);
    buf_fini(&why);
    return !i->error.len;
}

static enum inspect_exit worse(enum inspect_exit a, enum inspect_exit b) { return a > b ? a : b; }

static enum inspect_exit inspect_with_title(struct inspect *i, const char *group, const char *folder) {
    if (*group && i->json) {
        struct json line = json_new_about("group");
        json_add_text(line, "name", group);
        json_add_text(line, "folder", folder);
        json_print(line);
    }
    if (*group) inspect_print(i, "group %s, in %s:\n", group, *folder ? folder : "the root");
    return inspect_site(i, folder, true);
}

static enum inspect_exit inspect_all(struct inspect *i, const struct sites *sites) {
    char folder[SITE_FOLDER_BYTES];
    enum inspect_exit code = inspect_with_title(i, sites->root, "");
    for (size_t n = 0; n < sites->count && code != INSPECT_UNREADABLE; n++) {
        site_folder(folder, sites->below[n]);
        code = worse(code, inspect_with_title(i, sites->below[n], folder));
    }
    return code;
}

static enum inspect_exit inspect_chosen(struct inspect *i, const struct sites *sites) {
    const char *group = (const char *)i->group.data;
    char folder[SITE_FOLDER_BYTES];
    if (*group ? !strcmp(group, sites->root) : !sites->count || i->object) return inspect_site(i, "", false);
    if (sites_has_below(sites, group)) {
        site_folder(folder, group);
        return inspect_site(i, folder, false);
    }
    if (!*group && !i->manifest && (i->action == INSPECT_LIST || i->action == INSPECT_VERIFY)) return inspect_all(i, sites);
    bool has_groups = *sites->root || sites->count;
    buf_printf(&i->error, "%s: it has %s", i->where, has_groups ? "the groups " : "no groups");
    sites_put_names(sites, &i->error);
    buf_put_str(&i->error, has_groups ? "; choose one with --group" : "; leave out --group");
    return INSPECT_UNREADABLE;
}

enum inspect_exit inspect_store(struct inspect *i) {
    struct sites sites = {0};
    enum inspect_exit code = INSPECT_UNREADABLE;
    if (read_sites(i, &sites)) {
        enum inspect_exit of_marker = i->found ? INSPECT_DAMAGED : INSPECT_WELL;
        i->has_groups = sites.count;
        code = worse(of_marker, inspect_chosen(i, &sites));
    }
    sites_fini(&sites);
    return code;
}
