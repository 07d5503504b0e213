#include "net/users/absent.h"

#include "core/glob.h"

static const char PATTERNS[] =
    /* Redis */
    "@array arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop arring "
    "arscan arseek arset cluster|migration cluster|slot-stats cluster|syncslots debug|?* host: hotkeys hotkeys|?* pfdebug pfselftest "
    "post restore-asking sflush stralgo stralgo|lcs trimslots xidmprecord vadd vcard vdim vemb vgetattr vinfo vismember vlinks "
    "vrandmember vrange vrem vsetattr vsim "
    /* Valkey */
    "client|import-source clusterscan cluster|cancelslotmigrations cluster|flushslot cluster|getslotmigrations "
    "cluster|migrateslots commandlog commandlog|?* script|show "
    /* KeyDB */
    "expiremember expirememberat pexpirememberat lfence replping rreplay "
    /* Modules, whose commands have a dot, as in json.get */
    "?*.?* @bloom @cms @cuckoo @json @search @tdigest @timeseries @topk ";

bool absent_has(struct bytes name) {
    for (struct bytes rest = bytes_str(PATTERNS), pattern; (pattern = bytes_take_word(&rest)).len;)
        if (glob_match(pattern, name, true)) return true;
    return false;
}
