#include "net/frontend/http/failover.h"

#include "core/text.h"
#include "net/clients/ready.h"
#include "net/frontend/http/json.h"
#include "net/options/options.h"

#define TOLERANCE_MS 100 /* Redis Software's default */

bool failover_has_path(const char *path) { return text_starts_with(bytes_str(path), "/v1/"); }

static unsigned fail(unsigned status, const char *code, const char *description, struct buf *body) {
    buf_printf(body, "{\"error_code\":\"%s\",\"description\":", code);
    json_put_text(bytes_str(description), body);
    buf_put_str(body, "}\n");
    return status;
}

static struct bytes without_port(const char *host) {
    struct bytes rest = bytes_str(host ? host : "");
    bool is_ipv6 = text_take_prefix(&rest, bytes_str("["));
    return text_take_until(&rest, is_ipv6 ? ']' : ':');
}

/* A client looks for the host that it sends commands to. Behind NAT or a DNS name, only its Host header has that name. */
static unsigned list_databases(const struct host *h, const struct site_request *request, struct buf *body) {
    static const int NAMING[] = {OPTION_BIND, OPTION_REPLICA_ANNOUNCE_IP, OPTION_CLUSTER_ANNOUNCE_IP, OPTION_CLUSTER_ANNOUNCE_HOSTNAME};
    struct bytes asked = without_port(request->host);
    buf_put_str(body, "[{\"uid\":1,\"endpoints\":[{\"dns_name\":");
    json_put_text(asked, body);
    buf_put_str(body, ",\"addr\":[");
    json_put_text(asked, body);
    for (size_t i = 0; i < sizeof NAMING / sizeof *NAMING; i++) {
        struct buf names = {0};
        config_text(h->config, NAMING[i], &names);
        for (struct bytes rest = buf_bytes(&names), name; (name = bytes_take_word(&rest)).len;) {
            text_take_prefix(&name, bytes_str("-"));
            if (bytes_equal(name, asked)) continue;
            buf_put_byte(body, ',');
            json_put_text(name, body);
        }
        buf_fini(&names);
    }
    buf_put_str(body, "]}]}]\n");
    return 200;
}

static unsigned check_availability(struct host *h, const struct site_request *request, struct buf *body) {
    int64_t max_ms = TOLERANCE_MS;
    struct lag_text text;
    if (request->extend_check && strcmp(request->extend_check, "lag") != 0)
        return fail(400, "invalid_schema", "extend_check can only be lag", body);
    if (!ready_read_max_lag(request->lag_tolerance_ms, &max_ms))
        return fail(400, "invalid_schema", "availability_lag_tolerance_ms must be a whole number of milliseconds, such as 5000", body);
    const char *why = ready_why_not(h);
    if (!why && request->extend_check) why = ready_why_lagging(h, max_ms, &text);
    if (why) return fail(503, "bdb_unavailable", why, body);
    buf_put_str(body, "{}\n");
    return 200;
}

unsigned failover_answer(struct host *h, const struct site_request *request, struct buf *body) {
    if (!strcmp(request->path, "/v1/bdbs")) return list_databases(h, request, body);
    if (!strcmp(request->path, "/v1/bdbs/1/availability") || !strcmp(request->path, "/v1/local/bdbs/1/endpoint/availability"))
        return check_availability(h, request, body);
    return fail(404, "db_not_exist", "there are /v1/bdbs, /v1/bdbs/1/availability and /v1/local/bdbs/1/endpoint/availability", body);
}
