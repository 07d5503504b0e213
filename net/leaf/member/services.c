/* The services of a member, in the order in which they are called. */
#include "net/leaf/member/leaves.h"

const struct member_service *const member_services[LEAF_SERVICES] = {
    [LEAF_COPIES] = NULL,

    [LEAF_COMMANDS] = NULL,

    [LEAF_MESSAGES] = NULL,

    [LEAF_ORDER] = NULL,
};
