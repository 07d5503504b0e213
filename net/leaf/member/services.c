/* The services of a member, in the order in which they are called. */
#include "net/leaf/member/commands.h"
#include "net/leaf/member/leaves_private.h"
#include "net/leaf/member/leaves.h"

const struct member_service *const member_services[LEAF_SERVICES] = {
    [LEAF_COPIES] = &copies_member_service,
    [LEAF_COMMANDS] = &commands_member_service,
    [LEAF_MESSAGES] = &messages_member_service,
    [LEAF_ORDER] = &order_member_service,
};
