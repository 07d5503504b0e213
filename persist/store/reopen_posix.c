#include "persist/store/reopen_posix.h"

#include "core/mem.h"

struct on_demand {
    struct store_options options;
    struct buf folder;
    struct store store; /* {0} until it is open */
    struct store_queue refused;
};

static enum status submit(void *self, struct store_request *request) {
    struct on_demand *d = self;
    const struct store_settings *settings = &d->options.settings;
    struct buf why = {0};
    if (d->store.submit || store_open(store_options_url(&d->options), settings, &d->store, &why) == STATUS_OK)
        return d->store.submit(d->store.self, request);
    store_answer(request, STORE_REFUSED, "%.*s", (int)why.len, (const char *)why.data);
    buf_fini(&why);
    store_queue_put(&d->refused, request);
    if (settings->ready) settings->ready(settings->ready_arg);
    return STATUS_OK;
}

static struct store_request *poll(void *self) {
    struct on_demand *d = self;
    struct store_request *request = store_queue_take(&d->refused);
    return request || !d->store.submit ? request : store_poll(&d->store);
}

static void hurry(void *self) { store_hurry(&((struct on_demand *)self)->store); }

static void close_store(void *self) {
    struct on_demand *d = self;
    if (d->store.submit) store_close(&d->store);
    store_options_fini(&d->options);
    buf_fini(&d->folder);
    mem_free(d);
}

struct store store_open_on_demand(struct store_options *options) {
    struct on_demand *d = mem_zero(1, sizeof *d);
    d->options = *options;
    buf_put_str(&d->folder, options->settings.folder ? options->settings.folder : "");
    d->options.settings.folder = buf_c_string(&d->folder);
    store_queue_init(&d->refused);
    *options = (struct store_options){0};
    return (struct store){submit, poll, close_store, d, hurry};
}
