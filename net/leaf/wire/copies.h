/* The service LEAF_COPIES. A frame is a sequence of items. The leaf sends:
 *
 *   FETCH    fetch database key flags digest bytes-max     fetch: a number of the leaf. database: as clients select it. digest: of the
 *                                                          copy that the leaf has, or 0. A longer value than bytes-max is UNCOPIED
 *   FORGET   id                                            the leaf has neither a copy nor an open fetch with this id
 *   USED     database key                                  clients read this copy, so members should not evict the key
 *   CANCEL   fetch                                         its clients have left
 *   REFRESH  command until-ms                              ahead of a FETCH, whose key's expiry it extends first
 *
 * The member sends, as urgent frames:
 *
 *   STARTED  fetch id         before it reads the key. The key's next change sends INVALID, once. Several keys may share an id
 *   INVALID  id               also spoils each open fetch that has STARTED with this id
 *   LEASED   fetch mark       ahead of the answer, if the value has a lease
 *   FLUSHED                   INVALID for all ids
 *   SUSPECT  slots            changes of these keys may have been missed, as after a reconnect. It spoils their open fetches
 *   SILENT   age-ms slots     for the keys of another group, the next heartbeat counts as so much older
 *   PURGED   tag how clock    as in lattice/invalidation/purges.h; tag 0: all tags
 *
 *   slots := count (first last)*
 *
 * And one answer to each FETCH, after its STARTED, in any lane:
 *
 *   VALUE    fetch digest version record     record: net/routing/transfer/key_transfer.h, with an empty name.
 *                                            version: memcached's cas. The digest is never 0, and covers all but the key's expiry
 *   SAME     fetch version until-ms          the digest still holds; until-ms is the expiry, or 0. Version 0: unchanged
 *   ABSENT   fetch
 *   CHANGED  fetch                           in place of VALUE, with FETCH_CHECK
 *   UNCOPIED fetch                           the key is decided, too long, or not wholly readable by the user: forward its reads
 *   FAILED   fetch                           the member cannot tell now. A forwarded read gets the reason
 *   UNREACHABLE fetch                        FAILED, because the key's group is down: a suspect copy may be served
 *   CANCELLED fetch                          after CANCEL, unless the fetch has its answer already
 *
 * With FETCH_IF_CHANGED, a fetch whose copy the member still tracks gets no STARTED, but only this urgent answer:
 *
 *   TRACKED  fetch count                     for so many fetches with consecutive numbers */
#ifndef ANNEAL_NET_LEAF_WIRE_COPIES_H
#define ANNEAL_NET_LEAF_WIRE_COPIES_H

#include "net/leaf/wire/frames.h"

#define FETCHES_OPEN_MAX 4096U /* per leaf */
#define DIGEST_OF_STALE 2U     /* added to the digest of a value that is stale or has a lease */

/* A mark has these flags, plus MARK_LEASE times the end of the value's lease in Unix milliseconds, if that is in force. */
enum copy_mark { MARK_STALE = 1, MARK_ONLY_LEASED = 2, MARK_LEASE = 4 };

enum fetch_flag {
    FETCH_PLAIN,
    FETCH_CHECK,      /* no client waits: send no value, and count no use */
    FETCH_IF_CHANGED, /* the copy is valid, but an INVALID may be on its way */
};

/* A REFRESH names a command that the leaf's user may run. */
enum { REFRESH_RELATIVE = 1, REFRESH_IN_SECONDS = 2, REFRESH_COMMANDS = 4 };
static inline const char *refresh_command_name(unsigned command) {
    static const char *const names[REFRESH_COMMANDS] = {"pexpireat", "pexpire", "expireat", "expire"};
    return names[command];
}

enum copy_request { COPY_FETCH, COPY_FORGET, COPY_USED, COPY_CANCEL, COPY_REFRESH, COPY_REQUESTS };
enum copy_notice {
    COPY_STARTED,
    COPY_INVALID,
    COPY_FLUSHED,
    COPY_SUSPECT,
    COPY_SILENT,
    COPY_PURGED,
    COPY_VALUE,
    COPY_SAME,
    COPY_ABSENT,
    COPY_CHANGED,
    COPY_UNCOPIED,
    COPY_FAILED,
    COPY_UNREACHABLE,
    COPY_TRACKED,
    COPY_LEASED,
    COPY_CANCELLED,
    COPY_NOTICES
};

#endif
