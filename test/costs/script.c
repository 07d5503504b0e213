#include "test/costs/script.h"

#include <stdio.h>
#include <stdlib.h>

#define BYTES_AN_ELEMENT 64 /* of a large string */
#define REST "(rest)"
#define MEMCACHED "memcached|"

struct request {
    struct sizes sizes;
    bool to_memcached;
    size_t words;
    struct buf text;
};

static struct buf last_reply;

static bool take_front(struct bytes *text, const char *front) {
    size_t len = strlen(front);
    if (text->len < len || memcmp(text->data, front, len) != 0) return false;
    *text = bytes_of(text->data + len, text->len - len);
    return true;
}

/* Takes the text up to the mark, or all of it. */
static struct bytes take_until(struct bytes *text, char mark) {
    const uint8_t *end = text->len ? memchr(text->data, mark, text->len) : NULL;
    struct bytes front = bytes_of(text->data, end ? (size_t)(end - text->data) : text->len);
    size_t used = front.len + (end != NULL);
    *text = bytes_of(text->data + used, text->len - used);
    return front;
}

static struct bytes take_word(struct bytes *text) {
    while (take_front(text, " ")) {
    }
    return take_until(text, take_front(text, "'") ? '\'' : ' ');
}

static void put_last_string(struct buf *out) {
    struct bytes reply = buf_bytes(&last_reply);
    take_until(&reply, '\n');
    buf_put(out, reply.data, reply.len - 2);
}

static void expand(struct bytes word, struct sizes sizes, size_t number, struct buf *out) {
    while (word.len) {
        if (take_front(&word, "#")) {
            buf_printf(out, "%06zu", number);
        } else if (take_front(&word, "$i")) {
            buf_printf(out, "%zu", number);
        } else if (take_front(&word, "$n")) {
            buf_printf(out, "%zu", sizes.values);
        } else if (take_front(&word, "$half")) {
            buf_printf(out, "%zu", sizes.values / 2);
        } else if (take_front(&word, "$mid")) {
            buf_printf(out, "%06zu", sizes.values / 2);
        } else if (take_front(&word, "$bytes")) {
            buf_printf(out, "%zu", sizes.values * BYTES_AN_ELEMENT);
        } else if (take_front(&word, "$long")) {
            for (size_t i = 0; i < sizes.values; i++) buf_printf(out, "%0*zu", BYTES_AN_ELEMENT, i);
        } else if (take_front(&word, "$reply")) {
            put_last_string(out);
        } else if (take_front(&word, "\\n")) {
            buf_put_byte(out, '\n');
        } else if (take_front(&word, "\\#")) {
            buf_put_byte(out, '#');
        } else {
            buf_put_byte(out, *word.data);
            word = bytes_of(word.data + 1, word.len - 1);
        }
    }
}

static void add_word(struct request *r, struct bytes word, size_t number) {
    struct buf text = {0};
    expand(word, r->sizes, number, &text);
    if (!r->to_memcached) buf_printf(&r->text, "$%zu\r\n", text.len);
    buf_put_bytes(&r->text, buf_bytes(&text));
    buf_put_str(&r->text, r->to_memcached ? "" : "\r\n");
    r->words++;
    buf_fini(&text);
}

static void add_words(struct request *r, struct bytes words, size_t number) {
    while (words.len) add_word(r, take_word(&words), number);
}

/* memcached's lines end with a comma here. */
static void put_for_memcached(struct bytes text, struct request *r, size_t number, struct buf *out) {
    take_word(&text);
    while (text.len) {
        add_word(r, take_until(&text, ','), number);
        buf_put_str(&r->text, "\r\n");
    }
    buf_put_bytes(out, buf_bytes(&r->text));
}

static void put_for_redis(struct bytes text, struct request *r, size_t number, struct buf *out) {
    while (text.len) {
        bool repeats = take_front(&text, "<") || take_front(&text, " <");
        struct bytes group = repeats ? take_until(&text, '>') : (struct bytes){0};
        for (size_t i = 1; repeats && i <= r->sizes.values; i++) add_words(r, group, i);
        if (!repeats) add_word(r, take_word(&text), number);
    }
    buf_printf(out, "*%zu\r\n", r->words);
    buf_put_bytes(out, buf_bytes(&r->text));
}

static bool is_error(struct bytes reply) {
    return take_front(&reply, "-") || take_front(&reply, "ERROR") || take_front(&reply, "CLIENT_ERROR") ||
           take_front(&reply, "SERVER_ERROR");
}

static void run_request(struct bytes text, struct sizes sizes, struct outcome *out) {
    size_t times = take_front(&text, "values: ") ? sizes.values : take_front(&text, "keys: ") ? sizes.keys : 1;
    bool to_memcached = take_front(&text, MEMCACHED);
    struct buf requests = {0};
    for (size_t i = 1; i <= times; i++) {
        struct request r = {sizes, to_memcached, 0, {0}};
        (to_memcached ? put_for_memcached : put_for_redis)(text, &r, i, &requests);
        buf_fini(&r.text);
    }
    out->cost = (struct cost){0};
    struct bytes reply = pair_ask(buf_bytes(&requests), to_memcached, &out->cost);
    last_reply.len = 0;
    buf_put_bytes(&last_reply, reply);
    if (is_error(reply)) snprintf(out->error, sizeof out->error, "%.*s", (int)take_until(&reply, '\r').len, last_reply.data);
    buf_fini(&requests);
}

static struct bytes take_request(struct bytes *script) {
    while (take_front(script, " ")) {
    }
    return take_until(script, ';');
}

void script_run(struct bytes script, struct sizes sizes, struct outcome *out) {
    out->error[0] = 0;
    while (script.len && !out->error[0]) {
        struct bytes request = take_request(&script);
        int64_t ms;
        if (take_front(&request, REST " ") && bytes_to_i64(request, &ms))
            out->cost = pair_rest(ms);
        else if (take_front(&request, "(next second)"))
            pair_rest_until_second();
        else if (take_front(&request, "(partition)"))
            pair_partition();
        else if (take_front(&request, "(heal) ") && bytes_to_i64(request, &ms))
            out->cost = pair_heal(ms);
        else
            run_request(request, sizes, out);
    }
}

const struct command *script_command(struct bytes script) {
    struct bytes request = {0};
    struct bytes argv[2];
    while (script.len) request = take_request(&script);
    argv[0] = take_word(&request);
    argv[1] = take_word(&request);
    for (size_t i = command_count(); i < command_count_all(); i++)
        if (bytes_is(argv[0], command_at(i)->name)) return command_at(i);
    return command_find(argv, argv[1].len ? 2 : 1);
}
