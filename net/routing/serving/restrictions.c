#include "net/routing/serving/restrictions.h"

#include "core/text.h"
#include "net/routing/forwarding/forward.h"

#define SEPARATOR " \n" /* no valid rule has it */

static const struct restrictions *restrictions_of(const struct session *s) { return s->routing ? s->routing->restrictions : NULL; }

const struct user *routing_second_user(const struct session *s) { return restrictions_of(s) ? restrictions_of(s)->user : NULL; }

struct user *user_of_rules(struct bytes rules) {
    struct buf error = {0};
    struct user *user = user_new(false);
    bool is_valid = user_apply_text(user, rules, (struct user_rules){.lenient = true}, &error);
    buf_fini(&error);
    if (is_valid) return user;
    user_drop(user);
    return user_new(false);
}

void restrictions_set(struct session *s, struct bytes rules, struct bytes renames) {
    struct restrictions *r = rules.len || renames.len ? mem_zero(1, sizeof *r) : NULL;
    if (r) {
        r->user = rules.len ? user_of_rules(rules) : NULL;
        buf_put_bytes(&r->rules, rules);
        buf_put_bytes(&r->renames, renames);
    }
    restrictions_free(session_routing(s)->restrictions);
    s->routing->restrictions = r;
    user_drop(s->routing->user); /* its cached rules are out of date */
    s->routing->user = NULL;
    login_look(s);
}

void restrictions_copy(struct session *to, const struct session *from) {
    const struct restrictions *r = restrictions_of(from);
    if (r) restrictions_set(to, buf_bytes(&r->rules), buf_bytes(&r->renames));
}

void restrictions_put_rules(const struct session *s, struct buf *rules) {
    if (!routing_second_user(s)) return;
    buf_put_str(rules, SEPARATOR);
    buf_put_bytes(rules, buf_bytes(&restrictions_of(s)->rules));
}

struct bytes restrictions_take_rules(struct bytes *rules) {
    struct bytes all = *rules;
    for (size_t at = 0; at + strlen(SEPARATOR) <= all.len; at++) {
        if (memcmp(all.data + at, SEPARATOR, strlen(SEPARATOR)) != 0) continue;
        rules->len = at;
        return text_from(all, at + strlen(SEPARATOR));
    }
    return (struct bytes){0};
}

void restrictions_free(struct restrictions *r) {
    if (!r) return;
    user_drop(r->user);
    buf_fini(&r->rules);
    buf_fini(&r->renames);
    mem_free(r);
}
