/* The packets of memcached's binary protocol, and its commands. net/frontend/memcached/binary.h checks the requests.
 *
 *   packet := header, extras, key, value
 *   header := magic (1) | opcode (1) | key size (2) | extras size (1) | data type (1) | status (2) | body size (4) | opaque (4) | cas (8)
 *
 * Numbers are big-endian. A reply repeats the opcode and the opaque of its request. The arguments of each call are those of
 * enum packet_argument, so a command that waits keeps all that its reply needs. */
#ifndef ANNEAL_NET_FRONTEND_MEMCACHED_COMMANDS_MEMCACHED_BINARY_H
#define ANNEAL_NET_FRONTEND_MEMCACHED_COMMANDS_MEMCACHED_BINARY_H

#include "core/big_endian.h"
#include "net/frontend/memcached/commands/memcached.h"

#define PACKET_HEADER_BYTES 24U
#define PACKET_REQUEST 0x80
#define PACKET_REPLY 0x81

enum packet_argument { PACKET_NAME, PACKET_KEY, PACKET_HEAD /* header and extras */, PACKET_VALUE, PACKET_ARGUMENTS };

enum packet_status {
    PACKET_OK = 0x00,
    PACKET_NOT_FOUND = 0x01,
    PACKET_EXISTS = 0x02,
    PACKET_TOO_LARGE = 0x03,
    PACKET_INVALID = 0x04,
    PACKET_NOT_STORED = 0x05,
    PACKET_NO_NUMBER = 0x06,
    PACKET_DENIED = 0x20,
    PACKET_UNKNOWN = 0x81,
    PACKET_NO_MEMORY = 0x82,
    PACKET_INTERNAL = 0x84,
    PACKET_TRY_AGAIN = 0x86,
};

enum packet_trait {
    PACKET_QUIET = 1,       /* a miss of a read, or the success of a write, has no reply */
    PACKET_TELLS_KEY = 2,   /* the reply repeats the key */
    PACKET_NEEDS_KEY = 4,   /* the request must have a key */
    PACKET_MAY_KEY = 8,     /* the request may have a key, or none */
    PACKET_MAY_VALUE = 16,  /* the request may have a value */
    PACKET_MAY_LACK = 32,   /* the request may lack its extras */
    PACKET_FOR_ANYONE = 64, /* allowed before the login */
    PACKET_QUITS = 128,
};

/* The meaning of an opcode. */
struct packet_form {
    const char *name; /* NULL: the opcode is unknown */
    enum memcached_command command;
    uint8_t extras_bytes, traits;
};
const struct packet_form *packet_form(uint8_t opcode);

static inline uint64_t packet_cas(const uint8_t *header) { return take_big_endian(header + 16, 8); }
/* The opcode and the opaque of a request, as one number that is never 0. */
static inline uint64_t packet_tag(const uint8_t *header) { return take_big_endian(header, 2) << 32 | take_big_endian(header + 12, 4); }

static inline bool packet_fits_extras(const struct packet_form *form, size_t bytes) {
    return bytes == form->extras_bytes || (!bytes && form->traits & PACKET_MAY_LACK);
}

/* With a cas, set and delete need the old value. */
static inline enum memcached_command packet_command(const struct packet_form *form, const uint8_t *header) {
    if (form->command == MC_BINARY_SET && packet_cas(header)) return MC_BINARY_CAS;
    return form->command == MC_BINARY_DELETE && packet_cas(header) ? MC_BINARY_DELETE_READS : form->command;
}

struct packet_reply {
    enum packet_status status;
    uint64_t cas;
    struct bytes extras, key, value;
};
void packet_put(struct buf *out, uint64_t tag, const struct packet_reply *reply);
/* The value of the reply is memcached's text for the status. */
void packet_put_failure(struct buf *out, uint64_t tag, enum packet_status status);

void packet_get(struct call *call); /* also serves get-and-touch */
void packet_set(struct call *call);
void packet_add(struct call *call);
void packet_replace(struct call *call);
void packet_append(struct call *call);
void packet_prepend(struct call *call);
void packet_count(struct call *call);
void packet_delete(struct call *call);
void packet_flush(struct call *call);
void packet_stats(struct call *call);
void packet_version(struct call *call);
void packet_noop(struct call *call);
void packet_list_mechanisms(struct call *call);
void packet_login(struct call *call);
enum command_order packet_order_of_cas(struct call *call); /* ordered if the request has a cas */
enum command_order packet_order_of_add(struct call *call);

#endif
