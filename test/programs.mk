# The programs that tests run, and how they are built. The Makefile includes this file.

# A unit test links its own layer and what is below, so a broken layer fails to link.
CORE_TESTS    := $(patsubst %.c,$(BUILD)/%,$(wildcard test/unit/core_*.c))
LATTICE_TESTS := $(patsubst %.c,$(BUILD)/%,$(wildcard test/unit/lattice_*.c))
GOSSIP_TESTS  := $(patsubst %.c,$(BUILD)/%,$(wildcard test/unit/gossip_*.c))
PERSIST_TESTS := $(patsubst %.c,$(BUILD)/%,$(wildcard test/unit/persist_*.c))
NET_TESTS     := $(patsubst %.c,$(BUILD)/%,$(wildcard test/unit/net_*.c))
SIM_TESTS     := $(patsubst %.c,$(BUILD)/%,$(wildcard test/unit/sim_*.c))
# The simulator is the node without the files that touch the operating system.
OS_FILES := $(filter %_posix.c %_epoll.c %_nng.c %_s3.c %_mhd.c %_openssl.c,$(NODE) $(call sources,sim)) net/peers/libc_compat.c
SANS_IO := $(filter-out $(OS_FILES),$(NODE))
MAELSTROM_OWN := $(call sources,sim/maelstrom sim/connection) sim/devices/disk.c sim/devices/memory.c
MAELSTROM := $(SANS_IO) $(MAELSTROM_OWN) core/os_posix.c core/clock_posix.c core/file_posix.c
SIM     := $(SANS_IO) $(filter-out sim/maelstrom/%,$(call sources,sim))
TESTS   := $(CORE_TESTS) $(LATTICE_TESTS) $(GOSSIP_TESTS) $(PERSIST_TESTS) $(NET_TESTS) $(SIM_TESTS)

# Fuzzing: the same sources by clang, with libFuzzer, in a folder of their own. One target a file.
FUZZ    := build/fuzz
FUZZ_CC := clang-22
FUZZ_SAN := -fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer
FUZZ_TARGETS := numbers glob script texts rules table ranked records resp rdb rdb_file s3 session memcached rest commands wire liar settle keeper raft_log objects gossip leaf maelstrom
FUZZ_SHARED := $(filter-out $(patsubst %,test/fuzz/%.c,$(FUZZ_TARGETS)),$(wildcard test/fuzz/*.c))
FUZZ_SOURCES := $(filter-out $(OS_FILES),$(NODE)) $(FUZZ_SHARED)
FUZZ_BINARIES := $(patsubst %,$(FUZZ)/%,$(FUZZ_TARGETS))

# The node again, built to count its steps (test/costs/README.md). Without optimising, it builds in a fraction of the time.
COUNTED := $(BUILD)/counted
COUNTED_FILES := $(filter-out persist/% gossip/members/% core/config% $(addsuffix /%,$(addprefix net/,frontend/http frontend/tls tools/import script users)),$(SANS_IO))
COUNTED_CALLS := memcpy memmove memset memcmp memchr calloc shard_lock shard_try_lock shard_try_lock_first shard_lock_until shard_unlock

# A store on the command line, for the integration tests.
STORE_CLIENT := $(BUILD)/test/integration/store
# nng's own SUB socket.
SUBSCRIBER := $(BUILD)/test/integration/subscriber
# A clock that is wrong, for servers under test.
WRONG_CLOCK := $(BUILD)/test/integration/clock.so
HUNG_SSD := $(BUILD)/test/integration/hung_ssd.so
SLOW_SYNC := $(BUILD)/test/integration/slow_sync.so
NAME_SERVER := $(BUILD)/test/integration/names.so
# Random pauses for the threads of a program.
SHAKE := $(BUILD)/test/shake.so

# Most unit tests take longer to build than to run. They compile 8 times as fast without optimising, and gold links them 3 times as fast.
LONG_TESTS := $(patsubst %,test/unit/%.c,core_ranked lattice_hll lattice_run lattice_shard net_link_rate)
$(call obj,$(filter-out $(LONG_TESTS),$(wildcard test/unit/*.c))): CFLAGS += -O0
CMOCKA_LIBS := -lcmocka -Wl,--wrap=_cmocka_run_group_tests $(if $(shell command -v ld.gold),-fuse-ld=gold)
$(TESTS): $(call obj,test/cases.c)
$(CORE_TESTS): $(BUILD)/%: $(OBJ)/%.o $(call obj,$(CORE))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(CMOCKA_LIBS) $(LDLIBS)
$(LATTICE_TESTS): $(BUILD)/%: $(OBJ)/%.o $(call obj,$(LATTICE) $(call sources,sim/recount))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(CMOCKA_LIBS) $(LDLIBS)
$(GOSSIP_TESTS): $(BUILD)/%: $(OBJ)/%.o $(call obj,$(GOSSIP))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(CMOCKA_LIBS) $(LDLIBS)
$(PERSIST_TESTS): $(BUILD)/%: $(OBJ)/%.o $(call obj,$(PERSIST) $(call sources,sim/devices))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(CMOCKA_LIBS) $(CURL_LIBS) $(LDLIBS)
$(STORE_CLIENT): $(BUILD)/%: $(OBJ)/%.o $(call obj,$(PERSIST))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(CURL_LIBS) $(LDLIBS)
$(SUBSCRIBER): $(BUILD)/%: $(OBJ)/%.o $(call obj,net/peers/libc_compat.c net/peers/no_tls_nng.c)
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(NNG_FILE)
$(BUILD)/%.so: %.c
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) -std=gnu23 -O2 $(WARN) -shared -fPIC $< -o $@
$(NET_TESTS): $(BUILD)/%: $(OBJ)/%.o $(call obj,$(NODE) $(call sources,sim/recount))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(CMOCKA_LIBS) $(NNG_LIBS) $(CURL_LIBS) $(HTTP_LIBS) $(TLS_LIBS) $(LDLIBS)
$(SIM_TESTS): $(BUILD)/%: $(OBJ)/%.o $(call obj,$(filter-out sim/main.c,$(SIM)))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(CMOCKA_LIBS) $(LDLIBS)

# The objects of the thread sanitizer, with test/contention/lines.c in place of its library.
CONTENTION := $(call obj,$(wildcard test/contention/*.c))
$(CONTENTION): SANFLAGS := -DLOCKS_CHECKED
$(BUILD)/contention: $(CONTENTION) $(call obj,$(NODE))
	$(call run,link $@)$(CC) -pthread $^ -o $@ $(NNG_LIBS) $(CURL_LIBS) $(HTTP_LIBS) $(TLS_LIBS) $(LDLIBS) \
	    $(addprefix -Wl$(comma)--wrap=,memcpy memmove pthread_mutex_lock pthread_mutex_trylock pthread_create epoll_wait os_mono_us)

$(BUILD)/test/unit/persist_crc32c: LDLIBS += -Wl,--wrap=pthread_once,--wrap=getauxval
$(BUILD)/test/unit/net_vm: LDLIBS += -Wl,--wrap=memcmp
$(BUILD)/test/unit/lattice_compact: LDLIBS += -Wl,--wrap=unit_replace,--wrap=xxh3
$(BUILD)/test/unit/lattice_held_work: LDLIBS += -Wl,--wrap=evicted_due,--wrap=ghosts_next

# The simulator and unit tests always check the order of locks. In a checked build, the server does so too.
LOCKS_WRAPPED := lock_init rwlock_init lock_try_first lanes_lock_all latch_enter latch_leave latch_close \
                 $(addprefix pthread_mutex_,init lock clocklock trylock unlock) $(addprefix pthread_rwlock_,rdlock wrlock unlock)
# In these tests, one thread locks shards on behalf of two nodes, or of a script and a client.
ORDER_IGNORED := $(patsubst %,$(BUILD)/test/unit/net_%,far_ghosts lean oom revoke script_runs)
ORDER_CHECKED := $(CORE_TESTS) $(filter-out $(ORDER_IGNORED),$(NET_TESTS)) $(SIM_TESTS) $(BUILD)/anneal-sim \
                 $(if $(IS_CHECKED),$(BUILD)/anneal-server)
# It reads the mutexes of nng, too, whose atomics a sanitizer does not see.
$(call obj,sim/locks/checker.c): SANFLAGS :=
$(ORDER_CHECKED): $(call obj,sim/locks/checker.c)
$(ORDER_CHECKED): LDLIBS += $(if $(findstring musl,$(shell $(CC) -dumpmachine)),,$(addprefix -Wl$(comma)--wrap=,$(LOCKS_WRAPPED)))

SIM_WRAPPED := shard_remove losers_remove deleted_repeat repair_lifetimes revival_field_deleted gossip_fetch node_fetch_optional drops_sift resets_join shard_take_step shard_end_lost shard_end_lost_items shard_write_held records_add records_add_bare shard_reset shard_evict shard_cull_record spill_cull_any shard_expire_early
$(BUILD)/anneal-sim $(SIM_TESTS): LDLIBS += $(addprefix -Wl$(comma)--wrap=,$(SIM_WRAPPED))
$(BUILD)/anneal-sim: $(call obj,$(SIM))
	$(call run,link $@)$(CC) $(LDFLAGS) $(filter %.o,$^) -o $@ $(LDLIBS)

$(BUILD)/anneal-maelstrom: $(call obj,$(MAELSTROM))
	$(call run,link $@)$(CC) $(LDFLAGS) $(filter %.o,$^) -o $@ $(LDLIBS)

$(COUNTED)/obj/%.o: %.c | libraries
	@mkdir -p $(@D)
	$(call run,$(CC) $<)$(CC) $(filter-out $(OPT),$(CFLAGS)) -fno-builtin -fsanitize-coverage=trace-pc $(PKG_CFLAGS) -c $< -o $@
$(COUNTED)/costs: $(call obj,$(wildcard test/costs/*.c) $(filter-out $(COUNTED_FILES),$(SANS_IO))) $(patsubst %.c,$(COUNTED)/obj/%.o,$(COUNTED_FILES))
	$(call run,link $@)$(CC) $(LDFLAGS) $(addprefix -Wl$(comma)--wrap=,$(COUNTED_CALLS)) $^ -o $@ $(LDLIBS)

$(FUZZ)/obj/%.o: %.c
	@mkdir -p $(@D)
	$(call run,$(FUZZ_CC) $<)$(FUZZ_CC) $(filter-out $(SANFLAGS) $(ZEROING),$(CFLAGS)) $(FUZZ_SAN) -fsanitize=fuzzer-no-link $(PKG_CFLAGS) -c $< -o $@

$(FUZZ)/maelstrom: $(patsubst %.c,$(FUZZ)/obj/%.o,$(filter-out $(OS_FILES),$(MAELSTROM_OWN)))
$(FUZZ)/raft_log: $(patsubst %.c,$(FUZZ)/obj/%.o,$(call sources,sim/devices))
$(FUZZ_BINARIES): $(FUZZ)/%: $(FUZZ)/obj/test/fuzz/%.o $(patsubst %.c,$(FUZZ)/obj/%.o,$(FUZZ_SOURCES))
	$(call run,link $@)$(FUZZ_CC) $(FUZZ_SAN) -fsanitize=fuzzer -pthread $^ -o $@ $(filter-out $(MALLOC),$(LDLIBS))
