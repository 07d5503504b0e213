/* A call carries out one request of the store's user. That may take several HTTP requests, for example to upload a
 * large object in parts. call_s3.c describes the steps; store_s3.c has the thread that runs all calls. */
#ifndef ANNEAL_PERSIST_STORE_CALL_S3_H
#define ANNEAL_PERSIST_STORE_CALL_S3_H

#include "persist/store/credentials.h"
#include "persist/store/work_queue.h"
#include "persist/store/http_s3.h"
#include "persist/store/renewal_s3.h"
#include "persist/store/s3_request.h"

/* Shared by all calls of a store. */
struct s3_client {
    struct work_queue queue;
    struct store_settings settings;
    struct s3_location location;
    struct credentials credentials; /* empty until a role has given the first ones */
    struct renewal renewal;
    uint64_t credentials_version; /* how many times the credentials were renewed */
    bool sends_etags;             /* the store has answered an upload with an ETag */
    CURLM *multi;
};

enum call_state {
    CALL_IDLE,
    CALL_WAITING, /* pauses until at_us, then call_send */
    CALL_RENEWING, /* waits for the credentials of a role, then call_resume */
    CALL_SENT,  /* libcurl works on it, then call_receive */
};

struct call {
    struct http http;
    enum call_state state;
    struct store_request *request; /* NULL: the user has the answer, and the call is only removing a failed upload */
    enum s3_kind kind;
    uint32_t tries; /* of the current HTTP request */
    int64_t deadline_us, at_us;
    struct buf key, url, headers;
    char body_hash[SIGN_HASH_TEXT], body_md5[SIGN_MD5_TEXT];
    uint64_t credentials_version; /* the version that signed the last HTTP request */
    /* For redirects. Each try begins at the client's location. */
    struct s3_location target; /* its origin is empty without a temporary redirect */
    uint32_t redirects;
    /* For a wait for credentials. */
    uint64_t fetches;              /* renewal.ended when the wait began */
    char refusal[STORE_WHY_BYTES]; /* of the current HTTP request, which waits only once after one; "" if there was none */
    /* For an upload in parts. */
    struct buf upload, parts; /* the id of the upload; the list of parts for S3_COMPLETE */
    uint32_t part;
    char nonce[17];
    bool maybe_completed;
    /* For a list. */
    struct buf after;
    struct bytes token; /* the request's, for the first page only */
};

void call_init(struct call *call);
void call_fini(struct call *call); /* the call must be idle */
void call_start(struct s3_client *client, struct call *call, struct store_request *request); /* the call must be idle */
void call_send(struct s3_client *client, struct call *call);
void call_receive(struct s3_client *client, struct call *call, CURLcode code);
/* Goes on if the wait for credentials is over, or the deadline has passed. The call must be CALL_RENEWING. */
void call_resume(struct s3_client *client, struct call *call);
void call_cancel(struct s3_client *client, struct call *call); /* in any state; makes the call idle */

#endif
