/* Counts the cases that a judge lets pass although a user would call them wrong. Each has a row in test/hunt/excuses.md, where
 * BIT_FLIP is bit-flip. */
#ifndef ANNEAL_SIM_EXCUSES_H
#define ANNEAL_SIM_EXCUSES_H

#include <stdbool.h>

#define EXCUSES(X)                                                                                                                         \
    X(RESET_LOST)                                                                                                                          \
    X(RESET_AFTER_DATA_LOSS)                                                                                                               \
    X(MISCONF_WROTE)                                                                                                                       \
    X(MESSAGE_BEFORE_WRITE)                                                                                                                \
    X(BIT_FLIP)                                                                                                                            \
    X(DECLARED_GONE)                                                                                                                       \
    X(LOG_DISCARDED)                                                                                                                       \
    X(GONE_FOR_MEMORY)                                                                                                                     \
    X(USER_CHANGE_LOST)                                                                                                                    \
    X(EVICTED_NOT_AWAITED)                                                                                                                 \
    X(FAR_VALUE_COMING)                                                                                                                    \
    X(FAR_VALUE_LOST)                                                                                                                      \
    X(LIMIT_PUT_OFF)                                                                                                                       \
    X(HOT_KEYS_FILL_NODE)                                                                                                                  \
    X(HOT_KEYS_SSD)                                                                                                                        \
    X(HOT_KEYS_WITH_FAULTS)                                                                                                                \
    X(CLOCK_TOLERANCE)                                                                                                                     \
    X(TTL_OWN_CLOCK)                                                                                                                       \
    X(TTL_NO_MAJORITY)                                                                                                                     \
    X(APP_WRITE_LOST)                                                                                                                      \
    X(APP_WRITER_GONE)                                                                                                                     \
    X(APP_AFTER_DEL)                                                                                                                       \
    X(STRING_OF_TRANSACTION)                                                                                                               \
    X(UPDATE_OF_OTHER_VALUE)                                                                                                               \
    X(UPDATE_SOON_AFTER_DEL)                                                                                                               \
    X(UPDATE_NOT_MARKED)                                                                                                                   \
    X(UPDATE_BESIDE_NEW_VALUE)                                                                                                             \
    X(UPDATE_LONG_AFTER_DEL)                                                                                                               \
    X(UPDATE_FROM_STORAGE)                                                                                                                 \
    X(DEL_AMONG_STRANGERS)                                                                                                                 \
    X(DEL_FORGOTTEN)                                                                                                                       \
    X(VOID_BESIDE_GHOST)                                                                                                                   \
    X(DEL_WRONG_CLOCK)                                                                                                                     \
    X(WRITE_WRONG_CLOCK)                                                                                                                   \
    X(NX_WITHOUT_ITS_NODE)                                                                                                                 \
    X(FIELD_ORDER_AFTER_LOSS)                                                                                                              \
    X(SESSION_OUTLIVES)                                                                                                                    \
    X(APPEND_OTHER_EXPIRY)                                                                                                                 \
    X(EVENTS_TIME_STEP)                                                                                                                    \
    X(REVOKE_WRONG_CLOCK)                                                                                                                  \
    X(PURGE_WRONG_CLOCK)                                                                                                                   \
    X(LOCK_WRONG_CLOCK)                                                                                                                    \
    X(RECOVERY_TWO_LEADERS)                                                                                                                \
    X(REPLY_COMPACTED)                                                                                                                     \
    X(GROUP_WRITE_LOST)                                                                                                                    \
    X(GROUP_SSD_VALUE_LOST)                                                                                                                \
    X(GROUP_TWO_MAPS)                                                                                                                      \
    X(GROUP_OLD_MAP)                                                                                                                       \
    X(GROUP_TWO_WRITERS)                                                                                                                   \
    X(GROUP_STALE_AFTER_FAULT)                                                                                                             \
    X(GROUP_REFUSAL)                                                                                                                       \
    X(GROUP_REFUSED_WROTE)                                                                                                                 \
    X(GROUP_SYNCED_BEFORE_CRASH)                                                                                                           \
    X(GROUP_STAYS_FROZEN)                                                                                                                  \
    X(ORDERED_UNDONE)                                                                                                                      \
    X(ORDERED_PARTITION)                                                                                                                   \
    X(ORDERED_TIMEOUT_RESTARTS)

#define X(name) EXCUSE_##name,
enum excuse { EXCUSE_NONE, EXCUSES(X) EXCUSE_COUNT };
#undef X

/* Returns `applies`, and counts a use if it is true. Call it last in a condition, so that it counts only checks that would fail. */
bool excuse(enum excuse which, bool applies);

void excuses_reset(void);
/* Prints a line "excused: NAME COUNT" for each excuse that was used since the reset, or for all. */
void excuses_print(bool with_unused);

#endif
