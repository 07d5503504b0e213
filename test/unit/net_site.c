/* The pages of http-port, without HTTP: who may see them, what the health checks say, and that the texts are well-formed. */
#define _GNU_SOURCE /* memmem */
#include "net/frontend/http/json.h"
#include "net/frontend/http/site.h"
#include "test/unit/net_place.h"

static struct place_to_be *p;
static struct site *site;
static struct site_answer answer;

static void start(const char *password) {
    p = open_place(password);
    step_gossip(p);
    site = site_new(&p->host);
}

static void stop(void) {
    site_free(site);
    close_place(p);
}

static unsigned ask_as(struct site_request request) {
    if (!request.method) request.method = "GET";
    site_answer(site, &request, &answer);
    return answer.status;
}
static unsigned ask(const char *path) { return ask_as((struct site_request){.path = path, .local = true}); }

static bool says_that(const char *text) { return answer.body.len && memmem(answer.body.data, answer.body.len, text, strlen(text)); }

static void all_pages_are_there(void **state) {
    (void)state;
    start("");
    assert_int_equal(ask("/"), 200);
    assert_true(says_that("<!doctype html>"));
    assert_int_equal(ask("/page.css"), 200);
    assert_int_equal(ask("/page.js"), 200);
    assert_int_equal(ask("/state.json"), 200);
    assert_int_equal(ask("/history.json"), 200);
    assert_int_equal(ask("/metrics"), 200);
    assert_true(says_that("\nanneal_commands_processed_total 0\n"));
    assert_int_equal(ask("/page.html"), 404);
    assert_int_equal(ask("/../etc/passwd"), 404);
    assert_int_equal(ask_as((struct site_request){.method = "POST", .path = "/", .local = true}), 405);
    assert_int_equal(ask_as((struct site_request){.method = "HEAD", .path = "/", .local = true}), 200);
    stop();
}

static void the_password_is_asked_for(void **state) {
    (void)state;
    start("secret:word");
    assert_int_equal(ask("/"), 401);
    assert_true(answer.wants_password);
    assert_false(says_that("html"));
    assert_int_equal(ask("/nothing"), 401);
    assert_int_equal(p->host.acl_access_denied_auth, 0);
    static const struct {
        const char *given;
        unsigned status;
    } cases[] = {
        {"Basic YW55Ym9keTpzZWNyZXQ6d29yZA==", 200}, /* anybody:secret:word */
        {"basic OnNlY3JldDp3b3Jk", 200},             /* :secret:word */
        {"Basic YW55Ym9keTpzZWNyZXQ=", 401},         /* anybody:secret */
        {"Basic c2VjcmV0OndvcmQ=", 401},             /* secret:word, which is user and password */
        {"Basic ???", 401}, {"Basic ", 401}, {"Bearer secret:word", 401}, {"", 401},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        assert_int_equal(ask_as((struct site_request){.path = "/metrics", .authorization = cases[i].given}), cases[i].status);
    assert_int_equal(p->host.acl_access_denied_auth, 6);
    assert_int_equal(ask_as((struct site_request){.path = "/healthz"}), 200);
    assert_int_equal(ask_as((struct site_request){.path = "/readyz"}), 200);
    stop();
}

static void without_a_password_only_this_machine_may_look(void **state) {
    (void)state;
    start("");
    assert_int_equal(ask_as((struct site_request){.path = "/"}), 403);
    assert_int_equal(p->host.protected_mode_refused, 1);
    assert_int_equal(ask_as((struct site_request){.path = "/healthz"}), 200);
    static const struct {
        const char *name;
        unsigned status;
    } names[] = {{"localhost", 200}, {"LocalHost:8001", 200}, {"127.0.0.1:8001", 200}, {"[::1]:8001", 200},
                 {"evil.example:8001", 403}, {"127.0.0.1.evil.example", 403}, {"localhost.evil.example", 403}};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++)
        assert_int_equal(ask_as((struct site_request){.path = "/", .host = names[i].name, .local = true}), names[i].status);
    set(p, "protected-mode", "no");
    assert_int_equal(ask_as((struct site_request){.path = "/", .host = "cache.example"}), 200);
    stop();
}

static void readiness_has_reasons(void **state) {
    (void)state;
    start("");
    atomic_store(&p->host.loading, true);
    assert_int_equal(ask("/readyz"), 503);
    assert_true(says_that("loading"));
    assert_int_equal(ask("/healthz"), 200);
    atomic_store(&p->host.loading, false);
    assert_int_equal(ask("/readyz"), 200);
    atomic_store(&p->node->refused, true);
    assert_int_equal(ask("/readyz"), 503);
    assert_true(says_that("refused"));
    atomic_store(&p->node->refused, false);
    gossip_leave(p->node->gossip, now(NULL));
    assert_int_equal(ask("/readyz"), 503);
    assert_true(says_that("left"));
    stop();
}

/* Nobody answers at the addresses of `join`, so after a while the node serves what it has. */
static void a_node_that_should_have_others_waits_for_them(void **state) {
    (void)state;
    joins = "127.0.0.1:1";
    start("");
    joins = "";
    assert_int_equal(ask("/readyz"), 503);
    assert_true(says_that("behind"));
    for (int i = 0; i < 10; i++) {
        mono_us += 1000000;
        step_gossip(p);
        worker_tick(&p->worker);
    }
    assert_int_equal(ask("/readyz"), 200);
    stop();
}

static void a_thread_that_hangs_is_noticed(void **state) {
    (void)state;
    start("");
    worker_tick(&p->worker);
    assert_int_equal(ask("/healthz"), 200);
    mono_us += 11000000;
    assert_int_equal(ask("/healthz"), 503);
    assert_true(says_that("11 s"));
    assert_int_equal(ask("/readyz"), 503);
    worker_tick(&p->worker);
    assert_int_equal(ask("/healthz"), 200);
    stop();
}

static void samples_are_taken_every_second(void **state) {
    (void)state;
    start("");
    for (int i = 0; i < 400; i++) {
        assert_true(site_tick(site) > mono_us);
        mono_us += 1000000;
    }
    assert_int_equal(ask("/history.json"), 200);
    size_t samples = 0;
    for (size_t i = 1; i < answer.body.len; i++) samples += answer.body.data[i] == '[' && answer.body.data[i - 1] != ':';
    assert_int_equal(samples, 300);
    assert_int_equal(ask_as((struct site_request){.path = "/history.json", .since = "399500", .local = true}), 200);
    assert_true(says_that("\"samples\":[[400000,"));
    assert_int_equal(ask_as((struct site_request){.path = "/history.json", .since = "nonsense", .local = true}), 200);
    stop();
}

static void texts_are_escaped(void **state) {
    (void)state;
    static const struct {
        const char *text, *json;
    } cases[] = {
        {"a\"b\\c", "\"a\\\"b\\\\c\""}, {"\n\x7f", "\"\\\\x0a\\\\x7f\""}, {"\xc3\xa4\xf0\x9f\x98\x80", "\"\xc3\xa4\xf0\x9f\x98\x80\""},
        {"\xff\xc3", "\"\\\\xff\\\\xc3\""}, {"\xc0\xaf", "\"\\\\xc0\\\\xaf\""}, {"\xed\xa0\x80", "\"\\\\xed\\\\xa0\\\\x80\""}, {"", "\"\""},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct buf out = {0};
        json_put_text(bytes_str(cases[i].text), &out);
        buf_put_byte(&out, 0);
        assert_string_equal((char *)out.data, cases[i].json);
        buf_fini(&out);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_pages_are_there),
        cmocka_unit_test(the_password_is_asked_for),
        cmocka_unit_test(without_a_password_only_this_machine_may_look),
        cmocka_unit_test(readiness_has_reasons),
        cmocka_unit_test(a_node_that_should_have_others_waits_for_them),
        cmocka_unit_test(a_thread_that_hangs_is_noticed),
        cmocka_unit_test(samples_are_taken_every_second),
        cmocka_unit_test(texts_are_escaped),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
