/* The story of a key: what the clients of an application have asked for, and what each of them could know.
 *
 * The judges of the applications (apps.c) compare a story with what a node shows. They know the promises of the manual, and nothing of
 * how the nodes keep them. Times are Unix times in milliseconds. */
#ifndef ANNEAL_SIM_STORY_H
#define ANNEAL_SIM_STORY_H

#include "sim/judges/run.h"

#define FLUSHES_MAX 3u /* that a full story has room for */
#define DEEDS_MAX 60u  /* sets of deeds are bits, and a counter adds up one bit for each */
#define MEMBERS_MAX ((size_t)4 * WORLD_NODES_MAX)
#define NEVER INT64_MAX
#define ABSENT INT64_MIN
#define LONG_MS INT64_C(900000) /* a time to live that outlasts the run */
#define CLOCKS_AGREE_MS INT64_C(1000)

enum deed_kind {
    DEED_MAKE = 1,                       /* writes a key anew, and says when it ends, if ever */
    DEED_CHANGE = 2,                     /* writes to a key that is there, and leaves its expiry alone */
    DEED_TERM = 4,                       /* gives a key that is there another expiry, or none */
    DEED_DELETE = 8,                     /* DEL, FLUSHDB or FLUSHALL */
    DEED_SAVE = DEED_DELETE | DEED_MAKE, /* in one transaction */
};

enum condition { CONDITION_NONE, CONDITION_NX, CONDITION_GT, CONDITION_LT };

struct deed {
    enum deed_kind kind;
    int64_t until_ms; /* the expiry that it asked for; of a change, the one that its client saw */
    int64_t at_ms;    /* by a right clock */
    uint64_t saw;     /* the earlier deeds that its node had applied */
    uint32_t node;
    struct replica_id by;
    uint64_t counter; /* its last mutation */
    bool orphan;      /* its own node has lost it, at a time when all others had it */
    int64_t found_ms; /* the expiry that its client saw */
    uint64_t timestamp;
    enum condition condition;
    uint32_t mutation;  /* in the journal: the string that it wrote, or else its DEL. 0: it has neither */
    unsigned field;     /* of a login's hash */
    bool has_strangers; /* some node was no member for its node */
    bool is_blind;      /* its node lacked a value of the key */
    bool replaces;      /* a value that its client saw */
    uint64_t spread;    /* the earlier deeds that some other node had applied */
};

enum app { APP_SESSION, APP_LIMITER, APP_SETTING, APP_FIELD, APP_LOGIN, APP_SCORE, APP_CLAIM, APPS };
#define STORY_FIELD "f" /* the stories of APP_FIELD are about this field of their key */

struct story {
    enum app app;
    char key[24];
    uint32_t shard;
    unsigned shape; /* see items.c */
    bool has_base;  /* a counter that was made by SET */
    int64_t life_ms;
    /* The manual allows that something of the key is lost. It must still end, but need not be there before. */
    enum excuse excused;
    bool is_replaced; /* eviction deleted the key between a read and a write, which made another key of that name */
    bool closed;      /* its clients have gone */
    bool was_overdue; /* a node showed it while another one only knew of an expiry that had passed */
    uint32_t count;
    struct deed deeds[DEEDS_MAX + FLUSHES_MAX];
};

/* A client's visit to a key on one node. No time passes meanwhile. */
struct visit {
    struct run *r;
    uint32_t index;
    const struct node *node; /* stays valid if the node dies during the visit */
    struct story *story;
    uint64_t here;    /* the deeds that the node has applied */
    bool informed;    /* these are all, and the story is not excused */
    bool evicted;     /* eviction has deleted the key on some node */
    bool lacks;       /* the node has ghosts of the key */
    bool healed;      /* all faults are over, and all nodes agree */
    int64_t now_ms;   /* the node's time */
    int64_t from_ms;  /* the time from which it counts a time to live */
    int64_t until_ms; /* the expiry that it shows: a time, NEVER or ABSENT */
    uint64_t own;     /* its last mutation */
};

static inline uint64_t deed_bit(uint32_t number) { return UINT64_C(1) << number; }

struct number {
    char text[24];
};

/* story.c */
struct number number_of(int64_t value);
bool clocks_are_right(const struct run *r);
static inline bool may_have_ghosts(const struct run *r) { return r->swarm.pads || r->swarm.rooms || r->swarm.caps; }
bool knows_the_time(struct run *r, uint32_t index); /* the node is up, and agrees with a right clock */
int64_t margin_ms(const struct run *r);             /* by so much two nodes that know the time may differ about an expiry */
bool deed_is_at(struct run *r, const struct story *s, const struct deed *d, uint32_t index);
bool deed_has_restarted(const struct visit *v, const struct deed *d); /* its node runs as another replica now */
uint64_t deeds_of(const struct story *s, unsigned kinds);
uint64_t writes_of(const struct story *s, unsigned field);
uint64_t creations_of(const struct story *s);            /* the writes that made the key where it was absent */
uint64_t seen_by(const struct story *s, uint64_t deeds); /* all that any of these deeds saw */
uint64_t concurrent_with(const struct story *s, uint32_t number);
int64_t latest_of(const struct story *s, uint64_t deeds); /* the latest until_ms; ABSENT if there are no deeds */
/* Notes the state of the node. visit_begin also asks it for the key's expiry. False: it does not say, or does not know the time. */
struct visit visit_of(struct run *r, uint32_t index, struct story *s);
bool visit_begin(struct run *r, uint32_t index, struct story *s, struct visit *out);
/* True if this expiry has passed, or is within margin_ms. */
bool visit_is_after(const struct visit *v, int64_t until_ms);
/* Adds a deed to the story if the node has written since the visit began, and says so. */
bool visit_wrote(const struct visit *v, enum deed_kind kind, int64_t until_ms);
/* visit_wrote for a command with this reply. A refusal without a reason fails the run. Returns the deed, or NULL. */
struct deed *visit_did(const struct visit *v, enum deed_kind kind, int64_t until_ms, struct bytes reply);
/* Reads a value that ends with the number of its deed, as "3" or "3,5" does. */
enum shown { SHOWN_UNKNOWN, SHOWN_NONE, SHOWN_VALUE };
enum shown visit_read(const struct visit *v, int argc, const char *const *argv, uint32_t *number);
/* Fails the run, and prints the story. */
void visit_fails(const struct visit *v, const char *what);

/* voids.c: the writes of strings and fields that lose against a concurrent DEL */
bool deed_may_be_void(const struct story *s, uint32_t number); /* call it last in a condition, since it counts an excuse */
enum loss { LOSS_NONE, LOSS_OUTDATED, LOSS_VOID_UPDATE };
enum loss deed_loss(const struct visit *v, uint32_t number);         /* why the node must not show it */
enum loss deed_must_be_void(const struct visit *v, uint32_t number); /* the same for a deed that it shows: counts the excuses */

/* items.c: keys to which each deed adds an item */
unsigned items_shape(struct run *r);
bool items_are_string(const struct story *s);
bool items_add_up(const struct story *s); /* false: each write replaces the value */
int64_t deed_lives_until(const struct story *s, uint32_t number);
void items_make(const struct visit *v, int64_t life_ms);
void items_add(const struct visit *v);
void items_judge(const struct visit *v);
uint64_t items_shown(const struct visit *v); /* the deeds whose items the node shows. All, if it does not say */

/* sessions.c, limiters.c, settings.c, fields.c: the judge looks at the key, and then a client uses it */
void session_judge(const struct visit *v);
void session_acts(const struct visit *v);
bool session_seems_expired(const struct visit *v);
void session_judge_late_write(const struct visit *v, uint64_t shown);
void session_judge_survivors(const struct visit *v, uint64_t wanted, uint64_t shown);
void limiter_judge(const struct visit *v);
void limiter_acts(const struct visit *v);
void setting_judge(const struct visit *v);
void setting_acts(const struct visit *v);
void field_judge(const struct visit *v);
void field_acts(const struct visit *v);

/* logins.c, conditions.c: likewise */
void login_judge(const struct visit *v);
void login_acts(const struct visit *v);
void score_judge(const struct visit *v);
void score_acts(const struct visit *v);
bool deed_may_be_refused(const struct visit *v, uint32_t number); /* it is an NX beside an earlier value */
void claim_judge(const struct visit *v);
void claim_acts(const struct visit *v);

#endif
