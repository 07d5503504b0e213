#include "persist/store/s3_redirect.h"

#include "core/text.h"

static const char INVALID[] = "its Location is invalid";

/* Takes the text before the first of `ends`, or all of it. */
static struct bytes take_until(struct bytes *text, const char *ends) {
    struct bytes front = bytes_of(text->data, 0);
    while (front.len < text->len && !strchr(ends, text->data[front.len])) front.len++;
    *text = text_from(*text, front.len);
    return front;
}

static struct bytes without_bucket(const struct s3_location *home, struct bytes host) {
    struct bytes rest = host;
    return text_take_prefix(&rest, buf_bytes(&home->bucket)) && text_take_prefix(&rest, bytes_str(".")) ? rest : host;
}

/* *region gets the region that the host names, if any. */
static bool is_same_store(const struct s3_location *home, struct bytes host, struct bytes *region) {
    struct bytes own = s3_host_name(buf_bytes(&home->endpoint_host)), near = bytes_str(home->region), own_region;
    struct bytes service = without_bucket(home, host);
    if (bytes_equal(host, own) || bytes_equal(service, own)) return true;
    if (aws_is_s3_host(own, near, &own_region))
        return aws_is_s3_host(service, near, region) && (text_starts_with(service, "s3-fips") || !text_starts_with(own, "s3-fips"));
    /* A name without a dot, such as "storage", may also be a top-level domain. */
    return text_has(own, ".") && text_take_suffix(&host, own) && text_take_suffix(&host, bytes_str("."));
}

static const char *take_origin(struct bytes *url, const struct s3_location *from, struct s3_location *to) {
    struct bytes origin = *url;
    if (text_take_prefix(url, bytes_str("https://")) || text_take_prefix(url, bytes_str("http://"))) {
        buf_put_bytes(&to->host, take_until(url, "/?"));
        buf_put(&to->origin, origin.data, origin.len - url->len);
    } else if (text_starts_with(*url, "/") && !text_starts_with(*url, "//")) {
        buf_put_bytes(&to->host, buf_bytes(&from->host));
        buf_put_bytes(&to->origin, buf_bytes(&from->origin));
    }
    if (!s3_host_is_valid(buf_bytes(&to->host))) return INVALID;
    bool is_downgrade = text_starts_with(buf_bytes(&from->origin), "https:") && !text_starts_with(buf_bytes(&to->origin), "https:");
    return is_downgrade ? "it leads from https to http" : NULL;
}

/* Keeps the part before the object's name. A 200 or a 404 for any other path would be taken for the object's. */
static const char *read_path(struct bytes path, struct bytes key, struct s3_location *to) {
    struct buf decoded = {0};
    buf_put_bytes(&decoded, path);
    bool fits = s3_decode_url(&decoded);
    struct bytes front = buf_bytes(&decoded);
    if (key.len) fits = fits && text_take_suffix(&front, key) && text_take_suffix(&front, buf_bytes(&to->prefix));
    bool has_slash = text_take_suffix(&front, bytes_str("/"));
    sign_encode(front, true, &to->path);
    buf_fini(&decoded);
    return fits && (has_slash || !key.len) ? NULL : "it leads to another object";
}

static const char *read_query(struct bytes query, struct s3_location *to) {
    for (; query.len > 1; to->query_count++) {
        if (to->query_count == S3_REDIRECT_PAIRS_MAX) return INVALID;
        struct s3_parameter *p = &to->query[to->query_count];
        query = text_from(query, 1); /* skips ? or & */
        buf_put_bytes(&p->name, take_until(&query, "=&"));
        if (text_take_prefix(&query, bytes_str("="))) buf_put_bytes(&p->value, take_until(&query, "&"));
        if (!s3_decode_url(&p->name) || !s3_decode_url(&p->value)) return INVALID;
    }
    return NULL;
}

const char *s3_redirect_follow(const struct s3_location *home, const struct s3_redirect *redirect, struct s3_location *target) {
    const struct s3_location *from = target->origin.len ? target : home;
    struct s3_location to = {.is_gcs = home->is_gcs};
    struct bytes rest = redirect->url, region = {0};
    buf_put_bytes(&to.prefix, buf_bytes(&home->prefix));
    const char *why = take_origin(&rest, from, &to);
    if (!why && !is_same_store(home, s3_host_name(buf_bytes(&to.host)), &region))
        why = "it leaves this endpoint; if the host is right, set object-store-endpoint";
    if (!why) why = read_path(take_until(&rest, "?"), redirect->key, &to);
    if (!why) why = read_query(rest, &to);
    if (!s3_location_set_region(&to, redirect->region.len ? redirect->region : region)) memcpy(to.region, from->region, sizeof to.region);
    s3_location_fini(why ? &to : target);
    if (!why) *target = to;
    return why;
}
