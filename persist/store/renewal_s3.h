/* Keeps the credentials of an S3 store fresh. Those of a role are renewed before they expire, and requests go on with the old ones
 * meanwhile. After a refusal, a file is read again, and a role is asked again. All functions but open and close run in the
 * driver's thread. */
#ifndef ANNEAL_PERSIST_STORE_RENEWAL_S3_H
#define ANNEAL_PERSIST_STORE_RENEWAL_S3_H

#include "persist/store/http_s3.h"
#include "persist/store/role.h"

/* Asks the service of a role for credentials. The requests run beside those to S3, in the driver's thread, so a slow service holds up
 * neither them nor any client. */

/* One exchange with the service. For an instance it has three requests: for a token, the role's name, and its credentials. */
struct role_fetch {
    struct http http;
    unsigned step;
    struct buf token, body;
    struct role_answer answer;
    char why[STORE_WHY_BYTES]; /* after ROLE_FAILED; has no secrets */
};

struct renewal {
    struct credentials_source source;
    struct role_fetch fetch; /* only for a role */
    bool running, failed;    /* failed: the last fetch failed, and fetch.why says why */
    int64_t due_us;          /* when the next fetch begins */
    int64_t earliest_us;     /* refusals cannot make a fetch begin before this */
    uint64_t ended;          /* completed fetches */
};

struct s3_client;

/* Finds the credentials. Blocks on the network only if the instance role is the last resort, so that startup fails without any. */
enum status renewal_open(struct s3_client *client, struct buf *error) MUST_CHECK;
/* Begins a fetch if one is due. Returns when to call again; INT64_MAX: not before something else has happened. */
int64_t renewal_step(struct s3_client *client);
/* Call it when the request of fetch.http has ended. */
void renewal_receive(struct s3_client *client, CURLcode code);
/* Asks the role's service as soon as that is allowed. */
void renewal_hurry(struct s3_client *client);
/* Reads the file of credentials again, if they are from one. True if they have changed. */
bool renewal_read_again(struct s3_client *client);
void renewal_close(struct s3_client *client);

#endif
