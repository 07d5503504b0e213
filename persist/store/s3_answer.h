/* Reads what an S3 server answered. Pure functions of the status, headers and body. */
#ifndef ANNEAL_PERSIST_STORE_S3_ANSWER_H
#define ANNEAL_PERSIST_STORE_S3_ANSWER_H

#include "persist/store/store.h"

enum s3_kind { /* the kind of an HTTP request */
    S3_PUT,
    S3_CREATE, /* PUT with If-None-Match: * */
    S3_GET,
    S3_HEAD, /* a GET of one byte: the 404 of an HTTP HEAD has no body, so it could be of a proxy, or for the bucket */
    S3_DELETE,
    S3_LIST,
    S3_UPLOAD, /* starts an upload in parts */
    S3_PART,
    S3_COMPLETE,
    S3_ABORT,
};

enum s3_verdict {
    S3_OK,
    S3_RETRY,     /* not carried out: retry */
    S3_UNKNOWN,   /* may have been carried out, or may still be: retry where a second time does no harm */
    S3_EXISTS,     /* CREATE: the name is taken */
    S3_MISSING,      /* no such object */
    S3_NO_UPLOAD, /* the upload in parts does not exist: it was completed or aborted before */
    S3_RANGE_BEYOND_END,    /* GET: the range begins beyond the end of the object */
    S3_TOO_LARGE,
    S3_UNCONDITIONAL,
    S3_BAD_CREDENTIALS,     /* the credentials are invalid or have expired */
    S3_REFUSED, /* any other refusal: an operator has to change something */
    S3_REDIRECTED, /* a refusal that names another address, which the call has taken */
};

/* The texts in an <Error> document; "" where one is missing. */
struct s3_error {
    char code[64], message[640], region[64];
};

void s3_error_read(struct bytes body, struct s3_error *out);
enum s3_verdict s3_judge(enum s3_kind kind, long status, const char *code);

/* True if the answer has the range that was requested: `len` bytes from `offset` on, or fewer if the object ends
 * before. len 0 means to the end. `came` is how many bytes came. */
bool s3_range_is_right(const char *content_range, uint64_t offset, uint64_t len, uint64_t came);

/* Appends the decoded text of the first element with that path below the root: "Code", "Error/Code". False: there is none, or the
 * body is not XML. */
bool s3_text(struct bytes body, const char *element, struct buf *out);
/* True if the body is an <Error>. S3 sends the status 200 before it has completed an upload, so only the body shows
 * whether that succeeded. */
bool s3_is_error(struct bytes body);

/* Decodes percent escapes in place. False if one is invalid. */
bool s3_decode_url(struct buf *text);

/* Reads a page of ListObjectsV2 into the request. `prefix` is what the driver puts before every key. Names that are
 * not valid keys are skipped, such as the folders that some consoles create. *last gets the last name of the page,
 * skipped or not, and is empty if the page is. The key `after` itself is skipped too. */
enum status s3_listing_read(struct bytes body, struct bytes prefix, struct store_request *request, struct buf *last, bool *more) MUST_CHECK;

#endif
