/* Tells the writes that may be a logout from those that store or extend a value. */
#include "net/leaf/copies/state.h"

#define SOON_MS 1000 /* some libraries end a session by EXPIRE key 1 */

static bool ends_soon(const struct call *call, enum removes unit, size_t at) {
    int64_t time;
    if (at >= call->argc || !bytes_to_i64(call->argv[at], &time)) return false;
    if (unit == REMOVES_BY_EXPTIME && !time) return false;
    int64_t latest_ms = SOON_MS + (unit == REMOVES_AT_S || unit == REMOVES_AT_MS ? call->now_ms : 0);
    return time <= (unit == REMOVES_AFTER_MS || unit == REMOVES_AT_MS ? latest_ms : latest_ms / 1000);
}

static bool option_ends_soon(const struct call *call) {
    static const char *const options[] = {
        [REMOVES_AFTER_S] = "ex", [REMOVES_AFTER_MS] = "px", [REMOVES_AT_S] = "exat", [REMOVES_AT_MS] = "pxat"};
    for (enum removes unit = REMOVES_AFTER_S; call->argc > 2 && unit <= REMOVES_AT_MS; unit++)
        if (bytes_is(call->argv[2], options[unit])) return ends_soon(call, unit, 3);
    return false;
}

bool call_removes(const struct call *call, const struct key_use *use) {
    enum removes how = call->command->removes;
    if (how == REMOVES_BY_FLAGS) return use->flags & (USE_DELETE | USE_MOVES) || call->command->flags & COMMAND_SCRIPT;
    return how == REMOVES_ALWAYS || (how == REMOVES_BY_OPTION ? option_ends_soon(call) : ends_soon(call, how, 2));
}
