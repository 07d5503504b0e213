/* Commands about connections, users, options and commands, with all their errors. The texts are those of Redis 7.0, where it has the same error. */
#include "net/clients/accounts.h"
#include "net/clients/pubsub.h"
#include "net/clients/tracking.h"
#include "test/unit/captured_log.h"
#include "test/unit/net_talk.h"

#define SHA256_OF_ABC "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
#define BAD_NAME "-ERR Client names cannot contain spaces, newlines or special characters."
#define WRONGPASS "-WRONGPASS invalid username-password pair or user is disabled."

static void a_node_stands_alone_and_has_one_user(void **state) {
    (void)state;
    talk(&a, "ROLE; REPLICAOF NO ONE; REPLICAOF no 1", "[master :0 []] +OK -ERR not supported: nodes are no replicas...");
    talk(&a, "FAILOVER; MIGRATE h 1 k 0 0; SYNC", "-ERR not supported: all nodes... -ERR not supported: DUMP... -ERR not supported: Redis cannot copy...");
    talk(&a, "LOLWUT", "...anneal, as Redis ver. 7.4.0\n");
    talk(&a, "ACL USERS; ACL LIST; ACL GETUSER x", "[default] [user default on nopass ~* &* +@all] nil");
    talk(&a, "ACL GETUSER default", "[flags [on nopass] passwords [] commands +@all keys ~* channels &* selectors []]");
    talk(&a, "CONFIG SET requirepass abc; ACL LIST", "+OK [user default on #" SHA256_OF_ABC " ~* &* +@all]");
    talk(&a, "ACL GETUSER default", "[flags [on] passwords [" SHA256_OF_ABC "] commands +@all keys ~* channels &* selectors []]");
    talk(&a, "ACL CAT; ACL CAT HyperLogLog; ACL CAT x", "[keyspace read ... scripting] [pfadd pfcount pfmerge] -ERR Unknown category 'x'");
    assert_null(strstr(answer(&a, "ACL CAT slow; COMMAND LIST"), "memcached"));
    talk(&a, "ACL DRYRUN default GET k; ACL DRYRUN default GET", "+OK " ARITY("get"));
    talk(&a, "ACL DRYRUN x GET k; ACL DRYRUN default y", "-ERR User 'x' not found -ERR Command 'y' not found");
    talk(&a, "ACL LOG; ACL LOG 1; ACL LOG RESET; ACL LOG x", "[] [] +OK " NOT_INTEGER);
    talk(&a, "ACL DELUSER x default; ACL DELUSER x", "-ERR The 'default' user cannot be removed :0");
    talk(&a, "ACL GENPASS 1; ACL GENPASS 65; ACL GENPASS x", "0 00000000000000010 " NOT_INTEGER);
    talk(&a, "ACL GENPASS 0; ACL GENPASS 4097", "-ERR ACL GENPASS argument must...4096 -ERR ACL GENPASS argument must...4096");
    assert_int_equal(strlen(answer(&a, "ACL GENPASS")), 64);
    assert_int_equal(strlen(answer(&a, "ACL GENPASS 4096")), 1024);
}

static void errors_quote_only_the_beginning_of_a_long_word(void **state) {
    (void)state;
    static const struct {
        const char *before, *behind;
        int shown;
    } rows[] = {{"ACL CAT", "", 64}, {"ACL DRYRUN", "PING", 64}, {"ACL DRYRUN default", "", 64}, {"HELLO 2", "", 64}, {"CLIENT LIST TYPE", "", 64},
                {"CLIENT KILL USER", "", 64}, {"LATENCY GRAPH", "", 64}, {"CONFIG SET", "1", 64}, {"", "", 128}, {"x", "", 128}, {"CLIENT", "", 128}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++)
        talk(&a, text_of("%s %s %s", rows[i].before, zeros(200), rows[i].behind), text_of("-ERR ...'%s'...", zeros(rows[i].shown)));
    talk(&a, text_of("x %s y", zeros(125)), text_of("-ERR unknown command 'x', with args beginning with: '%s' ", zeros(125)));
    talk(&a, "client|id; CLIENT x", "-ERR unknown command 'client|id', with args beginning with:  -ERR unknown subcommand 'x'. Try CLIENT HELP.");
}

static void clients_log_in_and_have_names(void **state) {
    (void)state;
    talk(&a, "PING; PING x; PING x y", "+PONG x " ARITY("ping"));
    talk(&a, "AUTH a b c; AUTH default x; AUTH x", SYNTAX " +OK -ERR AUTH <password> called without...");
    talk(&a, "HELLO x; HELLO 4", "-ERR Protocol version is not an integer or out of range -NOPROTO unsupported protocol version");
    talk(&a, "HELLO 3 AUTH x; HELLO 3 SETNAME", "-ERR Syntax error in HELLO option 'AUTH' -ERR Syntax error in HELLO option 'SETNAME'");
    talk(&a, "HELLO 3 SETNAME 'a b'; CLIENT SETNAME \"a\\x7f\"; CLIENT GETNAME", BAD_NAME " " BAD_NAME " nil");
    talk(&a, "HELLO 3 SETNAME !~; CLIENT GETNAME", "{server redis version 7.4.0 proto :3 id :1 mode standalone role master modules []} !~");
    talk(&a, "CLIENT SETNAME me; HELLO; CLIENT GETNAME", "+OK {...proto :3...} me");
    talk(&a, "CONFIG SET requirepass abc; RESET; GET k; HELLO 3", "+OK +RESET -NOAUTH Authentication required. -NOAUTH HELLO must...");
    talk(&a, "AUTH x; HELLO 2 AUTH x abc; HELLO 2 AUTH default abc; GET k", WRONGPASS " " WRONGPASS " [...proto :2...] nil");
    assert_int_equal(p->host.acl_access_denied_auth, 2);
    talk(&a, "AUTH abc; QUIT; PING", "+OK +OK");
    struct client far = (set(p, "requirepass", ""), connect_from(p, 9, "far:1", false));
    talk(&far, "", "-DENIED...");
    assert_true(far.session->closing && p->host.protected_mode_refused == 1 && p->host.total_connections_received == 4);
    hang_up(&far);
}

static void client_list_shows_all_that_reset_ends(void **state) {
    (void)state;
    mono_us += 5000000;
    talk(&a, "CLIENT LIST ID 2", "id=2 addr=there:2 laddr=here:1 fd=0 name= age=5 idle=5 flags=N db=0 sub=0 psub=0 ssub=0 multi=-1 ... redir=-1 resp=2 lib-name= lib-ver=\n");
    talk(&b, "HELLO 3 SETNAME x; SELECT 2; CLIENT TRACKING ON; CLIENT NO-EVICT ON; SUBSCRIBE s; WATCH k; MONITOR",
         "{...} +OK +OK +OK <subscribe s :1> +OK +OK");
    talk(&a, "CLIENT LIST TYPE pubsub", "id=2 ... name=x age=5 idle=0 flags=OPte db=2 sub=1 psub=0 ssub=0 multi=-1 watch=1 ... redir=0 resp=3 lib-name= lib-ver=\n");
    answer(&b, "CLIENT REPLY OFF; MULTI");
    talk(&a, "CLIENT LIST ID 9 8 7 2", "id=2 ... flags=OPxte ... multi=0 ...");
    talk(&b, "RESET", "+RESET");
    talk(&b, "CLIENT INFO", "id=2 ... name= age=5 idle=0 flags=N db=0 sub=0 psub=0 ssub=0 multi=-1 watch=0 ... multi-mem=0 ... redir=-1 resp=2 lib-name= lib-ver=\n");
    talk(&a, "CLIENT LIST; CLIENT LIST TYPE master; CLIENT LIST TYPE x", "id=3 ...\nid=2 ...\nid=1 ...\n '' -ERR Unknown client type 'x'");
    talk(&a, "CLIENT LIST ID; CLIENT LIST ID 1 x; CLIENT LIST x y", SYNTAX " -ERR Invalid client ID " SYNTAX);
    talk(&a, "CLIENT NO-EVICT x; CLIENT REPLY x", SYNTAX " " SYNTAX);
    talk(&a, "CLIENT REPLY SKIP; ECHO 1; ECHO 2; CLIENT REPLY OFF; CLIENT REPLY SKIP; ECHO 3; ECHO 4; CLIENT REPLY ON", "2 +OK");
}

static void clients_are_killed_paused_and_unblocked(void **state) {
    (void)state;
    talk(&a, "CLIENT KILL ID 0; CLIENT KILL USER x", "-ERR client-id should be greater than 0 -ERR No such user 'x'");
    talk(&a, "CLIENT KILL x y; CLIENT KILL SKIPME x; CLIENT KILL ID 2 ID", SYNTAX " " SYNTAX " " SYNTAX);
    talk(&a, "CLIENT KILL LADDR here:1 USER default; CLIENT KILL LADDR x; CLIENT KILL ADDR there:3; CLIENT KILL TYPE pubsub; CLIENT KILL ID 2",
         ":2 :0 :1 :0 :1");
    talk(&a, "CLIENT KILL there:2; CLIENT KILL x", "+OK -ERR No such client");
    talk(&c, "CLIENT KILL ID 3 SKIPME no; PING", ":1");
    talk(&a, "CLIENT PAUSE 1 ALL x", "-ERR unknown subcommand or wrong number of arguments for 'PAUSE'. Try CLIENT HELP.");
    talk(&a, "CLIENT PAUSE 1 x; CLIENT PAUSE x", "-ERR CLIENT PAUSE mode must be WRITE or ALL -ERR timeout is not an integer or out of range");
    talk(&a, "CLIENT PAUSE -1; CLIENT PAUSE 0; CLIENT PAUSE 5 WRITE; CLIENT PAUSE 2 WRITE; GET k", "-ERR timeout is negative +OK +OK +OK nil");
    takes(&b, "DEL k", 5000, ":0");
    talk(&a, "CLIENT PAUSE 5; CLIENT PAUSE 7 WRITE", "+OK +OK");
    takes(&b, "GET k", 7000, "nil");
    talk(&a, "CLIENT PAUSE 5; CLIENT UNPAUSE; GET k", "+OK +OK nil");
    assert_int_equal(p->wakes, 1);
    talk(&a, "CLIENT UNBLOCK 2 ERROR x", "-ERR unknown subcommand or wrong number of arguments for 'UNBLOCK'. Try CLIENT HELP.");
    talk(&a, "CLIENT UNBLOCK 2 x; CLIENT UNBLOCK x", "-ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR " NOT_INTEGER);
    talk(&b, "BLPOP k 0", "");
    talk(&a, "CLIENT UNBLOCK 3; CLIENT UNBLOCK 2 TIMEOUT", ":0 :1");
    assert_ptr_equal(worker_next_ready(&p->worker), b.session);
    talk(&b, "WAIT 1 0", "nil");
    talk(&a, "CLIENT LIST ID 2; CLIENT UNBLOCK 2 ERROR", "... flags=b ... :1");
    talk(&b, "", "-UNBLOCKED client unblocked via CLIENT UNBLOCK");
    assert_null(worker_next_ready(&p->worker));
    assert_int_equal(p->host.parked, 0);
}

static void the_options_of_tracking_are_checked(void **state) {
    (void)state;
    talk(&a, "CLIENT TRACKING x; CLIENT TRACKING ON x; CLIENT TRACKING ON PREFIX", SYNTAX " " SYNTAX " " SYNTAX);
    talk(&a, "CLIENT TRACKING ON REDIRECT x; CLIENT TRACKING ON REDIRECT 9", NOT_INTEGER " -ERR The client ID you want redirect to does not exist");
    talk(&a, "CLIENT TRACKING ON REDIRECT 2 REDIRECT 3", "-ERR A client can only redirect to a single other client");
    talk(&a, "CLIENT TRACKING ON PREFIX x", "-ERR PREFIX option requires BCAST mode to be enabled");
    talk(&a, "CLIENT TRACKING ON BCAST OPTIN", "-ERR OPTIN and OPTOUT are not compatible with BCAST");
    talk(&a, "CLIENT TRACKING ON OPTOUT OPTIN", "-ERR You can't specify both OPTIN mode and OPTOUT mode");
    talk(&a, "CLIENT TRACKING ON BCAST PREFIX x PREFIX ab PREFIX a", "-ERR Prefix 'ab' overlaps with another provided prefix 'a'. Prefixes... overlap.");
    talk(&a, "CLIENT CACHING YES; CLIENT TRACKINGINFO", "-ERR CLIENT CACHING can be called only... [flags [off] redirect :-1 prefixes []]");
    talk(&a, "CLIENT TRACKING ON BCAST PREFIX x PREFIX ab; CLIENT TRACKING ON BCAST PREFIX ac NOLOOP REDIRECT 2", "+OK +OK");
    talk(&a, "CLIENT TRACKING ON BCAST PREFIX abc", "-ERR Prefix 'abc' overlaps with an existing prefix 'ab'. Prefixes... overlap.");
    talk(&a, "CLIENT TRACKING ON; CLIENT TRACKINGINFO", "-ERR You can't switch BCAST... [flags [on bcast noloop] redirect :2 prefixes [x ab ac]]");
    talk(&a, "CLIENT TRACKING OFF; CLIENT TRACKING ON OPTIN; CLIENT TRACKING ON OPTOUT", "+OK +OK -ERR You can't switch OPTIN/OPTOUT...");
    talk(&a, "CLIENT CACHING x; CLIENT CACHING NO", SYNTAX " -ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.");
    talk(&a, "CLIENT CACHING YES; CLIENT TRACKINGINFO", "+OK [flags [on optin caching-yes] redirect :0 prefixes []]");
    talk(&a, "CLIENT TRACKING OFF; CLIENT TRACKING ON OPTOUT; CLIENT TRACKINGINFO", "+OK +OK [flags [on optout] redirect :0 prefixes []]");
    talk(&a, "CLIENT CACHING YES; CLIENT CACHING NO", "-ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode. +OK");
    talk(&b, "CLIENT TRACKING ON BCAST; CLIENT TRACKING ON BCAST; CLIENT TRACKINGINFO", "+OK +OK [flags [on bcast] redirect :0 prefixes ['']]");
}

static void a_redirection_is_broken_until_tracking_is_set_anew(void **state) {
    (void)state;
    talk(&a, "HELLO 3; CLIENT TRACKING ON REDIRECT 2 BCAST PREFIX k", "{...} +OK");
    go(&b);
    talk(&a, "SET k 1; CLIENT TRACKINGINFO", "+OK {flags (on bcast broken_redirect) redirect :2 prefixes [k]} <tracking-redir-broken :2>");
    talk(&a, "CLIENT TRACKING ON REDIRECT 3 BCAST PREFIX l; CLIENT TRACKINGINFO", "+OK {flags (on bcast) redirect :3 prefixes [k l]}");
    go(&c);
    talk(&a, "SET m 1; SET ll 1; CLIENT TRACKING OFF", "+OK +OK +OK <tracking-redir-broken :3>");
    talk(&a, "CLIENT TRACKINGINFO", "{flags (off) redirect :-1 prefixes []}");
}

static void each_of_many_clients_is_told_once(void **state) {
    (void)state;
    struct client many[7];
    for (unsigned i = 0; i < 7; i++) come(&many[i], &p->worker, 10 + i);
    for (unsigned i = 0; i < 21; i++) talk(&many[i * 3 % 7], "HELLO 3; CLIENT TRACKING ON; CLIENT TRACKING OFF; CLIENT TRACKING ON", "{...} +OK +OK +OK");
    for (unsigned i = 0; i < 21; i++) talk(&many[i * 5 % 7], "MGET k l; SUBSCRIBE s t u", "[nil nil] <...>");
    assert_true(trackers_keys(p->host.trackers) == 2 && trackers_clients(p->host.trackers) == 7);
    for (unsigned i = 1; i < 7; i += 2) talk(&many[i], "CLIENT TRACKING OFF; UNSUBSCRIBE t s", "+OK <unsubscribe t :2> <unsubscribe s :1>");
    talk(&a, "SET k 1; SET k 2; SCRIPT FLUSH; FLUSHALL; PUBLISH t x", "+OK +OK +OK +OK :4");
    for (unsigned i = 0; i < 7; i++) talk(&many[i], "", i % 2 ? "" : "<invalidate [k]> <invalidate nil> <message t x>");
    assert_int_equal(trackers_keys(p->host.trackers), 0);
    talk(many, "MGET {t}1 {t}2", "[nil nil]");
    talk(many, "GET {t}3", "nil <invalidate [{t}...]>");
    for (int i = 0; i < 2; i++) {
        talk(&a, i ? "SWAPDB 0 1" : "PURGE tag", "+OK");
        worker_expire(&p->worker);
        talk(many, "", "<invalidate nil>...");
        worker_expire(&p->worker);
        talk(many, "", "");
    }
    for (unsigned i = 0; i < 7; i++) go(&many[i * 2 % 7]);
    assert_true(!trackers_keys(p->host.trackers) && !trackers_clients(p->host.trackers));
}

static void subscriptions_are_listed_and_ended(void **state) {
    (void)state;
    talk(&a, "UNSUBSCRIBE; UNSUBSCRIBE x; SUBSCRIBE s s; PING x", "[unsubscribe nil :0] [unsubscribe x :0] [subscribe s :1] [subscribe s :1] [pong x]");
    talk(&a, "PSUBSCRIBE s* t*; SSUBSCRIBE h", "[psubscribe s* :2] [psubscribe t* :3] [ssubscribe h :1]");
    talk(&b, "PUBSUB CHANNELS; PUBSUB CHANNELS x*; PUBSUB SHARDCHANNELS h; PUBSUB NUMPAT", "[s] [] [h] :2");
    talk(&b, "PUBSUB NUMSUB; PUBSUB NUMSUB s h; PUBSUB SHARDNUMSUB s h", "[] [s :1 h :0] [s :0 h :1]");
    talk(&b, "PUBSUB CHANNELS x y", "-ERR unknown subcommand or wrong number of arguments for 'CHANNELS'. Try PUBSUB HELP.");
    talk(&b, "MULTI; SSUBSCRIBE h; MONITOR; EXEC",
         "+OK +QUEUED +QUEUED [-ERR SSUBSCRIBE isn't allowed... -ERR MONITOR isn't allowed for DENY BLOCKING client]");
    says(&b, "PUBLISH s 1\r\nPUBLISH t 2\r\nSPUBLISH h 3\r\n", ":2\r\n:1\r\n:1\r\n");
    talk(&a, "PUNSUBSCRIBE s*", "[punsubscribe s* :2] [message s 1] [pmessage t* t 2] [smessage h 3]");
    says(&b, "PUBLISH s 1\r\n", ":1\r\n");
    talk(&a, "SUNSUBSCRIBE", "[sunsubscribe h :0] [message s 1]");
    says(&b, "PUBLISH s 1\r\n", ":1\r\n");
    talk(&a, "RESET", "+RESET");
    assert_int_equal(p->host.pubsub_messages_dropped, 0);
    buf_printf(&a.query, "*3\r\n$6\r\nPUBSUB\r\n$6\r\nNUMSUB\r\n$1100000\r\n%1100000s\r\n", "");
    talk(&a, "", "-ERR the names of the channels are longer than 1 MB...");
}

static enum status rewritten(void *arg, struct buf *error) { return arg == p && !error->len ? STATUS_OK : STATUS_ERR_INVALID; }

static void options_hold_from_their_reply_on(void **state) {
    (void)state;
    talk(&a, "CONFIG SET maxmemory 0 x; CONFIG SET maxmemory 0 x 1", SYNTAX " -ERR Unknown option or number of arguments for CONFIG SET - 'x'");
    talk(&a, "CONFIG SET maxmemory x", "-ERR CONFIG SET failed (possibly related to argument 'maxmemory') - ...");
    talk(&a, "CONFIG GET x TIMEOU?; CONFIG REWRITE", "[timeout 0] -ERR the server is running without a config file");
    p->host.ports.rewrite = rewritten;
    unsigned limited = p->host.limited;
    assert_true(p->node->asks_by_default);
    capture_log(LOG_WARNING);
    talk(&a, "CONFIG REWRITE; CONFIG SET loglevel debug maxmemory 1gb ask-peers 'k 5' client-output-buffer-limit 'normal 3mb 2mb 7'", "+OK +OK");
    log_line(LOG_DEBUG, "a line");
    assert_string_equal(strchr(logged(), '\n') + 1, ". a line\n"); /* behind the audit line of CONFIG SET */
    assert_true(!p->node->asks_by_default && p->node->room.most == 1 << 30 && p->host.limited == limited + 1);
    assert_true(p->host.out_bytes_max == 3 << 20 && p->host.out_limits[0].soft == 2 << 20 && p->host.out_limits[0].soft_ms == 7000);
    p->host.out_bytes_max = 900;
    talk(&a, "COMMAND DOCS set set", "-ERR the reply would exceed client-output-buffer-limit");
    talk(&a, text_of("MULTI; ECHO %s; EXEC", zeros(892)), "+OK +QUEUED [0...0]");
    talk(&a, text_of("MULTI; ECHO %s; WAIT 0 0; EXEC; PING", zeros(893)), "+OK +QUEUED +QUEUED -ERR the transaction was done, but ...-limit");
    assert_int_equal(p->host.client_output_buffer_limit_disconnections, 1);
}

static void options_hold_from_the_start(void **state) {
    (void)state;
    assert_true(p->host.limits.bulk_bytes_max == 2 << 20 && p->host.limits.query_bytes_max == 3 << 20 && p->node->room.most == 1 << 30 && p->node->asks);
    assert_true(p->host.run_id[0] == 1 && p->host.run_id[1] == 1 && !p->host.port);
    talk(&a, "DEBUG SLEEP 0; DEBUG OBJECT k; DEBUG GOSSIP PAUSE", "-ERR DEBUG command not... -ERR DEBUG command not... -ERR DEBUG command not... server.");
    talk(&a, "WATCH k", "+OK");
    p->host.limits.query_bytes_max = 2 * a.session->shown.queued_bytes;
    talk(&a, "WATCH l; WATCH m; UNWATCH; WATCH m", "+OK -ERR the watched keys would exceed client-query-buffer-limit +OK +OK");
}

static void debug_time_and_shutdown(void **state) {
    (void)state;
    talk(&a, "DEBUG SLEEP 0; DEBUG SLEEP -1; DEBUG SLEEP 3601", "+OK -ERR value is not a valid float -ERR value is not a valid float");
    talk(&a, text_of("DEBUG SLEEP %s; DEBUG SLEEP %s", zeros(31), zeros(32)), "+OK -ERR value is not a valid float");
    takes(&a, "DEBUG SLEEP 3600", 3600000000, "+OK");
    takes(&a, "DEBUG SLEEP 0.25", 250000, "+OK");
    talk(&a, "TIME; DEBUG GOSSIP x; DEBUG GOSSIP PAUSE; DEBUG OBJECT k", "[3601 250000] " SYNTAX " +OK -ERR no such key");
    assert_true(gossip_paused(p->node->gossip));
    talk(&a, "SET k abc; DEBUG OBJECT k",
         text_of("+OK +Value at:... refcount:1 type:string shard:%u serializedlength:3", node_shard_of(p->node, bytes_str("k"))));
    talk(&a, "SADD s 1 2; DEBUG OBJECT s", ":2 +Value at:... type:set ... serializedlength:2");
    talk(&a, "SHUTDOWN x; SHUTDOWN SAVE NOSAVE; SHUTDOWN NOW ABORT; SHUTDOWN ABORT", SYNTAX " " SYNTAX " " SYNTAX " -ERR No shutdown in progress.");
    talk(&a, "SHUTDOWN SAVE; SHUTDOWN NOSAVE; PING", "-ERR this node keeps nothing: it has no directory");
    assert_true(p->shutdowns == 1 && p->host.no_last_save);
    p->host.ports.shutdown = NULL;
    talk(&b, "SHUTDOWN", "-ERR Errors trying to SHUTDOWN. Check logs.");
}

static void numbers_have_exact_limits(void **state) {
    (void)state;
    talk(&a, "SELECT 2147483647; SELECT -2147483648; SELECT 16", "-ERR DB index is out of range -ERR DB index is out of range -ERR DB index is out of range");
    talk(&a, "SELECT 2147483648; SELECT x", "-ERR value is out of range, value must between -2147483648 and 2147483647 " NOT_INTEGER);
    talk(&a, "ZADD z 1e-999 m; ZADD z 1e999 m; ZADD z 1e-310 m; ZADD z inf m", "-ERR value is not a valid float -ERR value is not a valid float :1 :0");
    talk(&a, text_of("ZADD z %s m", zeros(512)), ":0");
    talk(&a, "INCRBYFLOAT f -inf; INCRBYFLOAT f +Infinity", "-ERR increment would produce NaN or Infinity -ERR increment would produce NaN or Infinity");
    talk(&a, "WAIT 0 2305843009213693; WAIT 0 2305843009213694; WAIT 0 -1", ":0 -ERR timeout is out of range -ERR timeout is negative");
    talk(&a, "BLPOP k 9223372036854775.808; BLPOP k ' 1'", "-ERR timeout is out of range -ERR timeout is not a float or out of range");
    takes(&a, "BLPOP k 0.0001", 1000, "nil");
    talk(&a, "REVOKE k EX 316224000; REVOKE k EX 316224001", ":0 -ERR invalid expire time in 'revoke' command");
    talk(&a, text_of("MSET e x%s r x%s; OBJECT ENCODING e; OBJECT ENCODING r", zeros(43), zeros(44)), "+OK embstr raw");
    talk(&a, "OBJECT REFCOUNT e; OBJECT FREQ x; OBJECT FREQ e; OBJECT IDLETIME e",
         ":1 nil -ERR An LFU maxmemory policy... :0");
    talk(&a, "SET v 1 PX 100; GETLEASE v 9 EARLY 100; GETLEASE v 3600000 EARLY 101", "+OK [1 :0 nil] [1 :0 ...]");
    assert_false(fits((char *)last_answer.data, "...nil]"));
}

static void a_member_named_incr_is_no_option(void **state) {
    (void)state;
    talk(&a, "REVOKE k EX 9; ZADD k 1 incr; ZADD k CH INCR 1 m", ":0 :0 nil");
}

#define RANGE(first, last, step) \
    "begin_search [type index spec [index :" #first "]] find_keys [type range spec [lastkey :" #last " keystep :" #step " limit :0]]"

static void commands_that_redis_lacks_are_described_too(void **state) {
    (void)state;
    talk(&a, "COMMAND INFO stale x",
         "[[stale :2 [+write] :1 :1 :1 [+@keyspace +@write +@slow] [] [[flags [+RW +access +update] " RANGE(1, 0, 1) "]] []] nil]");
    talk(&a, "COMMAND INFO revoke", "[[revoke :-4 [+write] :1 :-3 :1 [...] [] [[flags [+RW +access +update] " RANGE(1, -3, 1) "]] []]]");
    talk(&a, "COMMAND INFO debug|object",
         "[[debug|object :3 [+admin +loading] :2 :2 :1 [+@admin +@slow +@dangerous] [] [[flags [+RO +access] " RANGE(2, 0, 1) "]] []]]");
    talk(&a, "COMMAND INFO waitaof", "[[waitaof :4 [] :0 :0 :0 [+@slow] [request_policy:all_shards response_policy:agg_min] [] []]]");
    talk(&a, "COMMAND INFO", "[[get :2 ...[xread :-4 [+readonly +blocking +movablekeys] :0 :0 :0 ...[type keyword spec [keyword STREAMS startfrom :1]]...]]");
    talk(&a, "COMMAND DOCS hmset x",
         "[hmset [summary ... since 2.0.0 group hash complexity ... doc_flags [+deprecated] deprecated_since 4.0.0 replaced_by HSET arg...]]");
    talk(&a, "COMMAND DOCS slowlog", "[slowlog [summary ... subcommands [slowlog|get [summary ...] slowlog|help [...]]]]");
    talk(&a, "COMMAND LIST FILTERBY PATTERN PFA*; COMMAND LIST FILTERBY ACLCAT hyperloglog; COMMAND LIST FILTERBY MODULE x",
         "[pfadd] [pfadd pfcount pfmerge] []");
    talk(&a, "COMMAND LIST x; COMMAND LIST FILTERBY x y", SYNTAX " " SYNTAX);
    talk(&a, "SLOWLOG HELP",
         "[+SLOWLOG <subcommand> [<arg> ...]. Subcommands are: +GET [count] -- Get the latest ... +LEN -- Count the slow commands that are kept +RESET...]");
    talk(&a, "COMMAND INFO revoke", "[[revoke :-4 [+write] :1 :-3 :1 [+@keyspace +@write +@slow] [] [[flags [+RW +access +update] " RANGE(1, -3, 1) "]] []]]");
}

static void the_keys_of_a_command_are_found(void **state) {
    (void)state;
    talk(&a, "COMMAND GETKEYS x y; COMMAND GETKEYS ECHO x", "-ERR Invalid command specified -ERR The command has no key arguments");
    talk(&a, "COMMAND GETKEYS GET a b", "-ERR Invalid number of arguments specified for command");
    talk(&a, "COMMAND GETKEYS ZUNION 2 a; COMMAND GETKEYS ZUNION 1 a", "-ERR Invalid arguments specified for command [a]");
    talk(&a, "COMMAND GETKEYS XREADGROUP GROUP streams streams COUNT 1 STREAMS a b 0 0 0; COMMAND GETKEYS SORT a STORE", "[a b] [a]");
    talk(&a, "COMMAND GETKEYSANDFLAGS SET a b NX GET; COMMAND GETKEYSANDFLAGS SET a b NX", "[[a [+RW +access +update]]] [[a [+OW +update]]]");
    talk(&a, "COMMAND GETKEYSANDFLAGS BITFIELD a OVERFLOW SAT GET i8 0; COMMAND GETKEYSANDFLAGS BITFIELD a GET i8",
         "[[a [+RO +access]]] [[a [+RW +access +update]]]");
    talk(&a, "COMMAND GETKEYSANDFLAGS XREAD COUNT 1 streams a b 0 0", "[[a [+RO +access]] [b [+RO +access]]]");
    talk(&a, "COMMAND GETKEYSANDFLAGS GEORADIUS a 1 2 3 km STOREDIST b", "[[a [+RO +access]] [b [+OW +update]]]");
    talk(&a, "COMMAND GETKEYSANDFLAGS ZUNIONSTORE a 1 b; COMMAND GETKEYSANDFLAGS MSETNX a 1 b 2",
         "[[a [+OW +update]] [b [+RO +access]]] [[a [+OW +insert]] [b [+OW +insert]]]");
}

static void keys_that_move_keep_all_that_they_have(void **state) {
    (void)state;
    talk(&a, "SET k v PX 500 TAG t; HSET h f 1 g 2; SADD s m; XADD x 1 f v; XGROUP CREATE x g 0", "+OK :2 :1 1-0 +OK");
    talk(&b, "PSUBSCRIBE *", "[psubscribe * :1]");
    talk(&a, "MOVE k 1", ":1");
    talk(&b, "", "[pmessage * __keyevent@1__:new k] [pmessage * __keyevent@0__:move_from k] [pmessage * __keyevent@1__:move_to k]");
    talk(&a, "RENAME h s; HMGET s f g; COPY x y; XINFO GROUPS y; COPY x y DB", "+OK [1 2] :1 [[name g ...]] " SYNTAX);
    talk(&b, "", "[...:new s] [...:rename_from h] [...:rename_to s] [...:new y] [...:copy_to y]");
    talk(&a, "PURGE t; COPY s k DB 1; SET t 1 TAG u; PURGE u; INCR t", "+OK :1 +OK +OK :1");
    talk(&b, "", "...:set t] [pmessage * __keyevent@0__:del t] [pmessage * __keyevent@0__:new t] [pmessage * __keyevent@0__:incrby t]");
    talk(&a, "SET e 1 PX 1; ZADD z CH INCR 1 m; ZADD z 1 incr; ZMPOP 1 z MIN", "+OK 1 :1 [z [[incr 1]]]");
    talk(&b, "", "...:zincr z] [...:zadd z] [...:zpopmin z]");
    mono_us += 2000;
    assert_true(worker_expire(&p->worker) == 1 && p->host.expired_keys == 1);
    talk(&b, "", "[pmessage * __keyevent@0__:expired e]");
    talk(&a, "CONFIG SET notify-keyspace-events Em; GET q; OBJECT ENCODING r; EXISTS t t t t t t t t t t t t t t t t t t", "+OK nil nil :18");
    talk(&b, "", "[pmessage * __keyevent@0__:keymiss q]");
}

static void shards_tell_of_changes_only_while_someone_listens(void **state) {
    (void)state;
    talk(&b, "PSUBSCRIBE *", "[psubscribe * :1]");
    talk(&a, "XGROUP CREATE s g 0 MKSTREAM; XGROUP SETID s g 1; WATCH k; UNWATCH", "+OK +OK +OK +OK");
    talk(&b, "", "[...:xgroup-create s] [pmessage * __keyevent@0__:xgroup-setid s]");
    talk(&c, "BLPOP k 0", "");
    go(&a), go(&b), go(&c);
    worker_fini(&p->worker);
    host_fini(&p->host);
    struct buf out = {0};
    resp_speak(true);
    command_run(p->node, (struct bytes[]){bytes_str("RPUSH"), bytes_str("k"), bytes_str("v")}, 3, &out);
    command_run(p->node, (struct bytes[]){bytes_str("MOVE"), bytes_str("k"), bytes_str("1")}, 3, &out);
    command_run(p->node, (struct bytes[]){bytes_str("GET"), bytes_str("k")}, 2, &out);
    command_run(p->node, (struct bytes[]){bytes_str("MULTI")}, 1, &out);
    buf_put_byte(&out, 0);
    expect("without a host", (char *)out.data, ":1\r\n:1\r\n$-1\r\n-ERR this command needs a connection\r\n");
    buf_fini(&out);
    assert_true(!p->node->post_listener);
    host_init(&p->host, p->node, p->config, NULL);
    worker_init(&p->worker, &p->host);
}

static int secrets_freed;
static void look_for_secret(const void *block, size_t size) { secrets_freed += size >= 16 && memcmp(block, "0000000000000001", 16) == 0; }

static void copies_of_passwords_are_wiped(void **state) {
    (void)state;
    talk(&a, "CONFIG SET requirepass 0000000000000001", "+OK");
    heap.before_free = look_for_secret;
    accounts_follow_password(&p->host, NULL);
    talk(&a, "ACL LIST; ACL GENPASS 64", "[...] 0000000000000001");
    assert_int_equal(secrets_freed, 0);
}

/* A command that was held has a copy of its arguments without room behind it, where the address sanitizer notices a read. */
static void commands_that_were_held_have_the_same_replies(void **state) {
    (void)state;
    static const char *const commands[] = {"COMMAND DOCS get", "LATENCY HISTOGRAM set", "XREAD COUNT 1 BLOCK 1", "ZADD gone NX CH", "SUNIONSTORE t u v",
                                           "COMMAND GETKEYSANDFLAGS GEORADIUS a 1 2 3 km STOREDIST b", "SORT l BY {t}* GET {u}*", "PURGE soft"};
    talk(&a, "REVOKE gone EX 9; RPUSH l 1; SET k v TAG soft", ":0 :1 +OK");
    for (size_t i = 0; i < sizeof commands / sizeof *commands; i++) {
        const char *reply = text_of("%s", answer(&a, commands[i]));
        talk(&b, "CLIENT PAUSE 1", "+OK");
        takes(&a, commands[i], 1000, reply);
    }
    talk(&a, "GET k; CLIENT PAUSE 1", "nil +OK");
    takes(&a, text_of("MSET k v l %s; GET k", zeros(9000)), 1000, "+OK v");
    talk(&a, text_of("ZADD z %sx m", zeros(9000)), "-ERR value is not a valid float");
}

static void sort_locks_only_the_shards_of_tagged_patterns(void **state) {
    (void)state;
    static const char *const patterns[] = {"{t}*", "*{t}", "{t*}", "*", "none"};
    static const size_t shards[] = {2, 16, 16, 16, 1};
    for (int i = 0; i < 5; i++) {
        const struct bytes argv[] = {bytes_str("sort"), bytes_str("k"), bytes_str("BY"), bytes_str(patterns[i])};
        struct command_locks locks;
        command_choose(&(struct call){.node = p->node, .command = command_named(*argv), .argv = argv, .argc = 4}, false, &locks);
        assert_int_equal(locks.count, shards[i]);
        command_chosen(&locks);
    }
}

static void other_databases_have_their_own_keys_and_waiters(void **state) {
    (void)state;
    talk(&a, "SELECT 1; BLPOP l 0", "+OK");
    talk(&b, "SELECT 1; BLPOP l 0", "+OK");
    talk(&a, "", "");
    talk(&c, "SELECT 1; RPUSH l x; SADD s 1; SADD t 2; RENAME s t; SMEMBERS t; COPY t t DB 2; COPY t t DB 2; MOVE t 2", "+OK :1 :1 :1 +OK [1] :1 :0 :0");
    talk(&a, "", "[l x]");
    long before = heap.blocks;
    p->worker.hotkeys.until = 1000; /* samples of hot keys would take memory */
    for (int i = 0; i < 50; i++) talk(&c, text_of("WATCH {t}%d; UNWATCH", i), "+OK +OK");
    assert_true(heap.blocks < before + 10);
    outbox_limit(c.session->outbox, 10);
    talk(&c, "SUBSCRIBE s", "[subscribe s :1]");
    talk(&a, "PUBLISH s x", ":1");
    assert_true(c.session->closing);
}

static int64_t blocks_most;
static void note_peak(const void *block, size_t size) {
    (void)block, (void)size;
    if (heap.blocks > blocks_most) blocks_most = heap.blocks;
}

static void sort_in_another_database_does_not_keep_the_names_that_it_looks_up(void **state) {
    (void)state;
    talk(&a, "SELECT 1", "+OK");
    for (int i = 1; i <= 200; i++) talk(&a, "RPUSH l x", text_of(":%d", i));
    heap.before_free = note_peak;
    talk(&a, "SORT l BY weight:* LIMIT 0 1", "[x]");
    assert_true(blocks_most < heap.blocks + 50);
}

static void a_script_in_another_database_does_not_keep_the_names_of_its_commands(void **state) {
    (void)state;
    talk(&a, "SELECT 1; EVAL 'return 1' 0", "+OK :1");
    blocks_most = 0;
    heap.before_free = note_peak;
    talk(&a, "EVAL 'for i = 1, 1000 do redis.call([[GET]], KEYS[1]) end' 1 k", "nil");
    assert_true(blocks_most < heap.blocks + 500);
}

static void final_deletes_count_towards_the_limit_of_revocations(void **state) {
    (void)state;
    for (int i = 0; i < 2048; i++) talk(&a, text_of("DEL {s}:%d", i), ":0");
    talk(&a, "SET other{s} v; DEL other{s} {s}:new; GETDEL {s}:new; GET other{s}", "+OK -ERR too many keys are revoked... -ERR too many keys are revoked... v");
    talk(&a, "DEL other{s} unknown{s}", ":1");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        TALK(a_node_stands_alone_and_has_one_user),
        TALK(errors_quote_only_the_beginning_of_a_long_word),
        TALK(clients_log_in_and_have_names),
        TALK(client_list_shows_all_that_reset_ends),
        TALK(clients_are_killed_paused_and_unblocked),
        TALK(the_options_of_tracking_are_checked),
        TALK(a_redirection_is_broken_until_tracking_is_set_anew),
        TALK_WITH(each_of_many_clients_is_told_once, "tracking-table-max-keys 32"),
        TALK(subscriptions_are_listed_and_ended),
        TALK(options_hold_from_their_reply_on),
        TALK_WITH(options_hold_from_the_start, "proto-max-bulk-len 2mb\nclient-query-buffer-limit 3mb\nmaxmemory 1gb\nask-peers k 5"),
        TALK_WITH(debug_time_and_shutdown, "enable-debug-command local"),
        TALK(numbers_have_exact_limits),
        TALK(a_member_named_incr_is_no_option),
        TALK(commands_that_redis_lacks_are_described_too),
        TALK(the_keys_of_a_command_are_found),
        TALK_WITH(keys_that_move_keep_all_that_they_have, "notify-keyspace-events EAn"),
        TALK_WITH(shards_tell_of_changes_only_while_someone_listens, "notify-keyspace-events EA"),
        TALK(copies_of_passwords_are_wiped),
        TALK(commands_that_were_held_have_the_same_replies),
        TALK(sort_locks_only_the_shards_of_tagged_patterns),
        TALK(other_databases_have_their_own_keys_and_waiters),
        TALK(sort_in_another_database_does_not_keep_the_names_that_it_looks_up),
        TALK(a_script_in_another_database_does_not_keep_the_names_of_its_commands),
        TALK_WITH(final_deletes_count_towards_the_limit_of_revocations, "final-deletes {s}: 60"),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
