/* Serves the site (site.h) over HTTP, in a thread of its own. README.md says why libmicrohttpd does it.
 *
 * No client can hold the port up. A connection carries one request. The client must send it, and read the whole answer, within
 * WEB_PATIENCE_S. There are at most WEB_CONNECTIONS_MAX connections. If one more comes, the oldest is closed. Headers have
 * at most WEB_HEADER_BYTES_MAX together.
 *
 * At most WEB_DELAYED_MAX answers wait for their delay (site.h). If one more comes, the address with most of them loses its newest one:
 * that connection is closed without an answer. */
#ifndef ANNEAL_NET_HTTP_WEB_H
#define ANNEAL_NET_HTTP_WEB_H

#include "core/bytes.h"
#include "core/status.h"

#define WEB_CONNECTIONS_MAX 100u
#define WEB_DELAYED_MAX 32u
#define WEB_PATIENCE_S 20
#define WEB_HEADER_BYTES_MAX (16u << 10)

struct host;
struct listener;
struct web;
/* Listens on a numeric address: at `port`, and with the port and kind of `secure` unless that is NULL. Port 0 beside `secure` means none.
 * On failure, *error says why. host must outlive it. */
enum status web_open(struct host *h, const char *address, uint16_t port, const struct listener *secure, struct web **out, struct buf *error) MUST_CHECK;
/* Closes the port and all connections. */
void web_close(struct web *web);

#endif
