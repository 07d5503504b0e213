#define _GNU_SOURCE /* strptime, timegm */
#include "persist/store/role.h"

#include <arpa/inet.h>
#include <time.h>
#include <yyjson.h>

#include "core/text.h"
#include "persist/store/s3_answer.h"

#define MINUTE_MS INT64_C(60000)
#define EARLY_MS (5 * MINUTE_MS) /* EC2 has new credentials at least this long before the old ones expire */

void credentials_source_fini(struct credentials_source *source) {
    struct buf *texts[] = {&source->url, &source->token_file, &source->token, &source->role_arn, &source->session_name, &source->looked};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) credentials_wipe(texts[i]);
}

/* ---------------------------------------------------------------- addresses */

void role_sts_url(struct bytes endpoint, struct bytes region, struct aws_variant variant, struct buf *out) {
    buf_put_bytes(out, endpoint.len ? endpoint : bytes_str("https://"));
    if (!endpoint.len) aws_sts_host(region, variant, out);
    buf_put_byte(out, 0);
}

void role_instance_url(struct bytes endpoint, struct bytes mode, struct buf *out) {
    if (endpoint.len == 0) endpoint = bytes_str(bytes_is(mode, "ipv6") ? "http://[fd00:ec2::254]" : "http://169.254.169.254");
    while (endpoint.len > 0 && endpoint.data[endpoint.len - 1] == '/') endpoint.len--;
    buf_put_bytes(out, endpoint);
    buf_put_byte(out, 0);
}

/* `rest` is a URL without its scheme. Only a port may follow the host: in "localhost:1@elsewhere" the host is the last word. */
static bool is_own_host(struct bytes rest) {
    static const char *const hosts[] = {"localhost", "[::1]", "169.254.170.2", "169.254.170.23", "[fd00:ec2::23]"};
    char host[64];
    size_t len = 0;
    for (; len < rest.len && rest.data[len] != '/'; len++) {
        if (len + 1 == sizeof host || !rest.data[len]) return false;
        host[len] = (char)rest.data[len];
    }
    host[len] = 0;
    char *colon = strrchr(host, ':');
    if (colon && strspn(colon + 1, "0123456789") == strlen(colon + 1)) *colon = 0;
    for (size_t i = 0; i < sizeof hosts / sizeof *hosts; i++)
        if (strcmp(host, hosts[i]) == 0) return true;
    uint8_t address[4];
    return inet_pton(AF_INET, host, address) == 1 && address[0] == 127;
}

bool role_container_url(struct bytes relative, struct bytes full, struct buf *out) {
    bool allowed = relative.len > 0 ? text_starts_with(relative, "/")
                                    : text_starts_with(full, "https://") ||
                                          (text_starts_with(full, "http://") && is_own_host(bytes_of(full.data + 7, full.len - 7)));
    if (!allowed) return false;
    if (relative.len > 0) buf_put_str(out, "http://169.254.170.2");
    buf_put_bytes(out, relative.len > 0 ? relative : full);
    buf_put_byte(out, 0);
    return true;
}

/* ------------------------------------------------------------------ answers */

/* Reads 2026-11-21T11:12:13Z, also with parts of a second, or with an offset such as +02:00. 0: the text is invalid. */
static int64_t time_ms(struct bytes text) {
    char copy[64] = "";
    struct tm tm = {0}, zone = {0};
    if (text.len == 0 || text.len >= sizeof copy) return 0;
    memcpy(copy, text.data, text.len);
    const char *end = strptime(copy, "%Y-%m-%dT%H:%M:%S", &tm);
    if (!end) return 0;
    if (*end == '.') end += 1 + strspn(end + 1, "0123456789");
    if (!strptime(end, "%z", &zone)) zone.tm_gmtoff = 0;
    return ((int64_t)timegm(&tm) - zone.tm_gmtoff) * 1000;
}

static bool set_answer(const struct bytes fields[4], struct role_answer *out) {
    if (!credentials_set(&out->credentials, fields[0], fields[1], fields[2])) return false;
    out->expires_ms = time_ms(fields[3]);
    return true;
}

bool role_read_json(struct bytes body, struct role_answer *out) {
    static const char *const names[4] = {"AccessKeyId", "SecretAccessKey", "Token", "Expiration"};
    struct bytes fields[4];
    yyjson_doc *doc = yyjson_read((const char *)body.data, body.len, 0);
    for (int i = 0; i < 4; i++) {
        yyjson_val *value = yyjson_obj_get(yyjson_doc_get_root(doc), names[i]);
        fields[i] = yyjson_is_str(value) ? bytes_of(yyjson_get_str(value), yyjson_get_len(value)) : bytes_str("");
    }
    bool good = set_answer(fields, out);
    yyjson_doc_free(doc);
    return good;
}

bool role_read_xml(struct bytes body, struct role_answer *out) {
#define FIELD(name) "AssumeRoleWithWebIdentityResult/Credentials/" name
    static const char *const paths[4] = {FIELD("AccessKeyId"), FIELD("SecretAccessKey"), FIELD("SessionToken"), FIELD("Expiration")};
    struct buf texts[4] = {0};
    struct bytes fields[4];
    bool whole = true;
    for (int i = 0; i < 4; i++) {
        whole = s3_text(body, paths[i], &texts[i]) && whole;
        fields[i] = buf_bytes(&texts[i]);
    }
    bool good = whole && set_answer(fields, out);
    for (int i = 0; i < 4; i++) credentials_wipe(&texts[i]);
    return good;
}

/* Credentials that look expired are still used: the local clock may be wrong, and S3 decides. */
int64_t role_renew_after_ms(int64_t expires_ms, int64_t now_ms) {
    int64_t left_ms = expires_ms - now_ms;
    if (expires_ms == 0) return 15 * MINUTE_MS;
    if (left_ms <= 0) return MINUTE_MS;
    return left_ms > 2 * EARLY_MS ? left_ms - EARLY_MS : left_ms / 2;
}
