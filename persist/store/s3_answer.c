/* Judges the answers of S3 servers. Servers differ: some send a code with an unusual status, some answer 200 and put
 * an error into the body, and any proxy in between may answer instead. So nothing is trusted until it was checked,
 * and an unclear answer counts as UNKNOWN, not as a failure: the request may have been carried out. */
#include "persist/store/s3_answer.h"

#include <stdlib.h>

#include "persist/store/s3_xml.h"

/* ----------------------------------------------------------------- errors */

static void copy_text(struct bytes text, char *out, size_t size) {
    size_t len = text.len < size ? text.len : size - 1;
    if (len > 0) memcpy(out, text.data, len);
    out[len] = 0;
}

static bool visit_error(void *arg, const char *path, struct bytes text) {
    struct s3_error *out = arg;
    const char *name = xml_below_root(path);
    if (strcmp(name, "Code") == 0) copy_text(text, out->code, sizeof out->code);
    if (strcmp(name, "Message") == 0) copy_text(text, out->message, sizeof out->message);
    if (strcmp(name, "Region") == 0) copy_text(text, out->region, sizeof out->region);
    return true;
}

/* Reads as much as it can. s3_judge uses the code; the rest is for the log. */
void s3_error_read(struct bytes body, struct s3_error *out) {
    *out = (struct s3_error){0};
    xml_read(body, visit_error, out);
}

static bool visit_first(void *is_error, const char *path, struct bytes text) {
    (void)text;
    *(bool *)is_error = bytes_equal(bytes_of(path, strcspn(path, "/")), bytes_str("Error"));
    return false;
}

bool s3_is_error(struct bytes body) {
    bool is_error = false;
    xml_read(body, visit_first, &is_error);
    return is_error;
}

struct wanted {
    const char *element;
    struct buf *text;
    bool found;
};

static bool visit_until_found(void *arg, const char *path, struct bytes text) {
    struct wanted *w = arg;
    w->found = strcmp(xml_below_root(path), w->element) == 0;
    if (w->found) buf_put_bytes(w->text, text);
    return !w->found;
}

bool s3_text(struct bytes body, const char *element, struct buf *out) {
    struct wanted wanted = {element, out, false};
    xml_read(body, visit_until_found, &wanted);
    return wanted.found;
}

/* The code in the body says more than the HTTP status, and servers send some codes with various statuses. So these
 * are looked up first. */
static const struct {
    const char *code;
    enum s3_verdict verdict;
} codes[] = {
    {"NoSuchUpload", S3_NO_UPLOAD},
    {"NoSuchBucket", S3_REFUSED},
    {"SlowDown", S3_RETRY},
    {"ServiceUnavailable", S3_RETRY},
    {"Throttling", S3_RETRY},
    {"ThrottlingException", S3_RETRY}, /* of KMS */
    {"KMS.ThrottlingException", S3_RETRY},
    {"RequestTimeout", S3_RETRY}, /* the server did not get the body in time */
    {"RequestTimeTooSkewed", S3_REFUSED},
    {"BadDigest", S3_RETRY}, /* the body was damaged on its way */
    {"XAmzContentSHA256Mismatch", S3_RETRY},
    {"IncompleteBody", S3_RETRY},
    {"OperationAborted", S3_RETRY},
    {"ConditionalRequestConflict", S3_RETRY},
    {"InternalError", S3_UNKNOWN},
    {"EntityTooLarge", S3_TOO_LARGE},
    {"ExpiredToken", S3_BAD_CREDENTIALS},
    {"InvalidToken", S3_BAD_CREDENTIALS},
    {"TokenRefreshRequired", S3_BAD_CREDENTIALS},
};

/* Only the store's own code says that an object is missing. A proxy that has lost its route answers 404 too. */
static enum s3_verdict judge_not_found(enum s3_kind kind, const char *code) {
    bool is_missing = strcmp(code, "NoSuchKey") == 0 || strcmp(code, "NotFound") == 0;
    if (kind == S3_GET || kind == S3_HEAD) return is_missing ? S3_MISSING : S3_RETRY;
    if (kind == S3_PART || kind == S3_COMPLETE) return S3_NO_UPLOAD;
    return kind == S3_DELETE && is_missing ? S3_OK : S3_REFUSED;
}

enum s3_verdict s3_judge(enum s3_kind kind, long status, const char *code) {
    bool good = status >= 200 && status < 300;
    if (good && !*code) return S3_OK;
    if (kind == S3_CREATE && (status == 501 || strcmp(code, "NotImplemented") == 0)) return S3_UNCONDITIONAL;
    for (size_t i = 0; i < sizeof codes / sizeof *codes; i++)
        if (strcmp(code, codes[i].code) == 0) return codes[i].verdict;
    switch (status) {
    case 401:
    case 403: return S3_BAD_CREDENTIALS;
    case 404: return judge_not_found(kind, code);
    case 408: return S3_UNKNOWN;
    case 409:
    case 429:
    case 503: return S3_RETRY;
    case 412: return kind == S3_CREATE ? S3_EXISTS : S3_REFUSED;
    case 413: return kind == S3_PUT || kind == S3_CREATE || kind == S3_PART ? S3_TOO_LARGE : S3_REFUSED;
    case 416: return kind == S3_GET || kind == S3_HEAD ? S3_RANGE_BEYOND_END : S3_REFUSED;
    case 501: return S3_REFUSED;
    }
    return status >= 500 || good ? S3_UNKNOWN : S3_REFUSED;
}

static bool number(const char **at, char end, uint64_t *out) {
    const char *stop = strchr(*at, end);
    int64_t value;
    if (!stop || !bytes_to_i64(bytes_of(*at, (size_t)(stop - *at)), &value) || value < 0) return false;
    *at = stop + (end != 0);
    *out = (uint64_t)value;
    return true;
}

/* Example: "bytes 5-9/100" are 5 bytes, since it names the last byte and not the one after it. */
bool s3_range_is_right(const char *content_range, uint64_t offset, uint64_t len, uint64_t came) {
    uint64_t first, last, size;
    if (strncmp(content_range, "bytes ", 6) != 0) return false;
    const char *at = content_range + 6;
    if (!number(&at, '-', &first) || !number(&at, '/', &last) || !number(&at, 0, &size)) return false;
    if (first != offset || last < first || last >= size || last - first + 1 != came) return false;
    return len == 0 ? last + 1 == size : came == len || (came < len && last + 1 == size);
}

/* ---------------------------------------------------------------- listings */

struct page {
    struct store_request *request;
    struct bytes prefix;
    struct buf key, *last;
    uint64_t size;
    bool urls, truncated;
};

/* Decodes a URL-encoded key. AWS encodes a space as '+', other servers as %20. A plus sign is always %2B. */
bool s3_decode_url(struct buf *text) {
    size_t to = 0;
    for (size_t i = 0; i < text->len; i++) {
        uint8_t c = text->data[i];
        if (c == '+') c = ' ';
        if (c == '%') {
            char digits[3] = {0}, *end;
            if (text->len - i < 3) return false;
            memcpy(digits, text->data + i + 1, 2);
            c = (uint8_t)strtoul(digits, &end, 16);
            if (end != digits + 2 || digits[0] == '+' || digits[0] == '-' || digits[0] == ' ') return false;
            i += 2;
        }
        text->data[to++] = c;
    }
    text->len = to;
    return true;
}

/* Adds the entry of a complete <Contents>. The order is checked, because the next page begins after the last key of
 * this one. */
static bool end_entry(struct page *p) {
    if (p->urls && !s3_decode_url(&p->key)) return false;
    struct bytes key = buf_bytes(&p->key);
    if (key.len < p->prefix.len || !bytes_equal(bytes_of(key.data, p->prefix.len), p->prefix)) return false;
    if (bytes_compare(key, buf_bytes(p->last)) <= 0) return false;
    buf_set(p->last, key);
    key = bytes_of(key.data + p->prefix.len, key.len - p->prefix.len);
    struct bytes asked = p->request->key;
    if (key.len < asked.len || !bytes_equal(bytes_of(key.data, asked.len), asked)) return false;
    int order = p->request->after.len ? bytes_compare(key, p->request->after) : 1;
    if (order <= 0) return order == 0; /* SeaweedFS repeats the key of start-after in versioned buckets */
    if (!store_key_valid(key)) return true;
    if (p->request->count == p->request->limit) return false;
    store_page_add(p->request, key, p->size);
    return true;
}

static bool visit_page(void *arg, const char *path, struct bytes text) {
    struct page *p = arg;
    int64_t number;
    if (!strchr(path, '/')) return strcmp(path, "ListBucketResult") == 0;
    const char *name = xml_below_root(path);
    if (strcmp(name, "IsTruncated") == 0) p->truncated = bytes_is(text, "true");
    if (strcmp(name, "Contents/Key") == 0) buf_put_bytes(&p->key, text);
    if (strcmp(name, "Contents/Size") == 0) {
        if (!bytes_to_i64(text, &number) || number < 0) return false;
        p->size = (uint64_t)number;
    }
    if (strcmp(name, "Contents") != 0) return true;
    bool good = end_entry(p);
    p->key.len = 0;
    p->size = 0;
    return good;
}

enum status s3_listing_read(struct bytes body, struct bytes prefix, struct store_request *request, struct buf *last, bool *more) {
    struct buf encoding = {0};
    struct page page = {.request = request, .prefix = prefix, .last = last};
    page.urls = s3_text(body, "EncodingType", &encoding) && bytes_is(buf_bytes(&encoding), "url");
    last->len = 0;
    store_page_clear(request);
    bool good = xml_read(body, visit_page, &page);
    if (!good) store_page_clear(request);
    *more = good && page.truncated;
    buf_fini(&encoding);
    buf_fini(&page.key);
    return good ? STATUS_OK : STATUS_ERR_MALFORMED;
}
