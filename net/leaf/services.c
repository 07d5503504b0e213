/* The services of a leaf, in the order in which they are called. */
#include "net/leaf/copies/copies.h"
#include "net/leaf/forwarding.h"
#include "net/leaf/order.h"
#include "net/leaf/upstream.h"
#include "net/leaf/messages.h"

const struct upstream_service *const upstream_services[LEAF_SERVICES] = {
    [LEAF_COPIES] = &copies_upstream_service,
    [LEAF_COMMANDS] = &commands_upstream_service,
    [LEAF_MESSAGES] = &messages_upstream_service,
    [LEAF_ORDER] = &order_upstream_service,
};
