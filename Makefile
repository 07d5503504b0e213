# anneal: make help lists what there is.
CC      ?= gcc
BUILD   ?= build
# -g1 gives backtraces and profiles their lines. OPT="-O2 -g" adds variables, for a debugger.
OPT     ?= -O2 -g1
SAN     ?=
WARN    := -Wall -Wextra -Wshadow -Wstrict-prototypes -Wmissing-prototypes -Wconversion -Werror
# Debian packages to build and run the server; test/deps/headers.sh adds to them. Of "a,b" the first that Debian has is taken.
SERVER_PACKAGES := gcc make pkgconf,pkg-config libc6-dev libsodium-dev libxxhash-dev liblz4-dev libzstd-dev libexpat1-dev libjansson-dev liblzf-dev \
            libssl3t64,libssl3 libcurl4t64,libcurl4 libmicrohttpd12t64,libmicrohttpd12 libjemalloc2
# And for make test. netbase gives a minimal system the name localhost.
TEST_PACKAGES := git netbase libcmocka-dev iproute2 openssl python3 python3-pytest python3-pytest-xdist python3-redis redis-server redis-tools \
            memcached libmemcached-tools python3-pymemcache
# And for the other tests, some of which build copies of the tree.
PACKAGES := $(TEST_PACKAGES) curl nginx-light libmsgpack-c-dev,libmsgpack-dev libssl-dev libcurl4-openssl-dev libmicrohttpd-dev libjemalloc-dev liblua5.1-0-dev
# test/deps/reference.sh says what lies here.
REFERENCE := $(CURDIR)/build/reference
PYTHON  = $(if $(shell ls build/reference/done 2>/dev/null),env PATH="$(REFERENCE)/bin:$$PATH" PYTHONPATH="$(REFERENCE)/python") /usr/bin/python3
# A seed must give the same run each time, also if the test walks through a set.
export PYTHONHASHSEED := 0
PYTEST  = BUILD=$(BUILD) SAN=$(SAN) $(PYTHON) -B -m pytest -q -rs -p no:cacheprovider
VERSION := $(shell sed -n 's/^.define ANNEAL_VERSION "\(.*\)"/\1/p' core/version.h)
PREFIX  ?= /usr/local
comma   := ,
# make V=1 shows whole commands.
V       ?=
JOBS    ?= $(shell nproc)
run      = $(if $(V),,@echo "  $(1)";)
# make test THREADS=128 gives so many threads to each server whose test does not choose.
ifdef THREADS
export ANNEAL_THREADS := $(THREADS)
endif
SEEDS   ?= 1000
OPS     ?= 1000

ifneq ($(SAN),)
BUILD   := build/$(SAN)
SANFLAGS := -fsanitize=$(SAN) -fno-sanitize-recover=all -fno-omit-frame-pointer -DLOCKS_CHECKED
endif
IS_CHECKED := $(filter -DLOCKS_CHECKED,$(SANFLAGS) $(CPPFLAGS) $(OPT))

# Libraries are found by pkg-config, also those that test/deps/headers.sh has unpacked. They are looked for when a recipe needs them.
HEADERS := build/headers
PKG_CONFIG = PKG_CONFIG_PATH="$${PKG_CONFIG_PATH:+$$PKG_CONFIG_PATH:}$(HEADERS)/pkgconfig" pkg-config
libs     = $(shell $(PKG_CONFIG) --libs $(1) 2>/dev/null)
# Of several names for one library, the first that pkg-config knows; else the first.
known    = $(firstword $(shell for name in $(1); do $(PKG_CONFIG) --exists $$name 2>/dev/null && echo $$name; done) $(1))
# $(call once,NAME,value) makes the variable NAME keep its first value.
once     = $(eval $(1) := $$(2))$(2)
in_system = $(filter /%,$(shell $(CC) -print-file-name=$(1)))
MSGPACK  = $(call once,MSGPACK,$(call known,msgpack-c msgpack))
LUA      = $(call once,LUA,$(call known,lua5.1 lua-5.1 lua51 lua))
PKGS     = $(MSGPACK) libsodium libxxhash liblz4 libzstd libcrypto expat jansson
# What the server needs, each with its Debian package.
LIBRARIES = "$(MSGPACK):libmsgpack-c-dev, in Debian 12 libmsgpack-dev" libsodium:libsodium-dev libxxhash:libxxhash-dev liblz4:liblz4-dev \
            libzstd:libzstd-dev liblzf:liblzf-dev "libssl >= 3:libssl-dev" libcrypto:libssl-dev expat:libexpat1-dev jansson:libjansson-dev "libcurl >= 7.81:libcurl4-openssl-dev" libmicrohttpd:libmicrohttpd-dev \
            "$(LUA) >= 5.1, $(LUA) < 5.2:liblua5.1-0-dev" $(if $(SAN)$(filter-out file,$(origin MALLOC)),,jemalloc:libjemalloc-dev)
# libcurl is for object stores, libmicrohttpd for http-port, libssl for tls-port.
CURL_LIBS = $(call libs,libcurl)
HTTP_LIBS = $(call libs,libmicrohttpd)
TLS_LIBS = $(call libs,libssl)

PKG_CFLAGS = $(call once,PKG_CFLAGS,$(patsubst -I%,-isystem %,$(shell $(PKG_CONFIG) --cflags $(PKGS) libcurl libmicrohttpd $(LUA) 2>/dev/null)) $(if $(RAFT_ROOT),-isystem $(RAFT_ROOT)/include))
# A fused multiply-add rounds differently, so nodes on arm64 would compute other scores than their peers.
CFLAGS  = -std=gnu17 -ffp-contract=off $(OPT) $(WARN) $(SANFLAGS) -pipe -I. -MMD -MP -pthread -fPIE $(CPPFLAGS)
# LINK is for the user's flags to the linker.
LINK    ?=
LDFLAGS = $(SANFLAGS) -pthread -fno-lto $(LINK)
# jemalloc has no headers between pieces and closer sizes than libc's malloc; sanitizers bring their own. MALLOC= takes libc's.
MALLOC  = $(if $(SAN),,$(call libs,jemalloc))
# Lua is linked statically where it can be, so that scripts do the same with any version of Debian's library. net/README.md explains the wrap.
LUA_LIBS = $(or $(call in_system,liblua5.1.a),$(call libs,$(LUA))) -Wl,--wrap=luaS_newlstr
LDLIBS  = $(call libs,$(PKGS) liblzf) $(LUA_LIBS) $(RAFT_FILE) -ldl -lm $(MALLOC)

# nng >= 1.10 has no file for pkg-config. It comes from the prefix NNG if that has it, else from the system. The static library is
# preferred, since only with that --wrap has an effect: see "Linker wraps" in net/README.md.
NNG     ?= build/nng
NNG_ROOT = $(patsubst %/include/nng/nng.h,%,$(firstword $(wildcard $(NNG)/include/nng/nng.h $(NNG)/usr/include/nng/nng.h)))
beside_nng = $(if $(NNG_ROOT),$(firstword $(wildcard $(addprefix $(NNG_ROOT)/,lib/$(1) lib64/$(1) lib/*/$(1)))),$(call in_system,$(1)))
NNG_FILE = $(or $(call beside_nng,libnng.a),$(call beside_nng,libnng.so))
NNG_SHARED = $(filter %.so,$(NNG_FILE))
NNG_CFLAGS = $(if $(NNG_ROOT),-isystem $(NNG_ROOT)/include)
# The wraps rely on nng's inner functions. Add a version here only after net_peer, net_links and make stress have passed with them.
# The release 1.10.1 calls itself 1.10.0.
NNG_TESTED := 1.10.0
NNG_VERSION = $(call once,NNG_VERSION,$(shell echo NNG_MAJOR_VERSION NNG_MINOR_VERSION NNG_PATCH_VERSION | \
            $(CC) $(CPPFLAGS) $(NNG_CFLAGS) -include nng/nng.h -E -P - 2>/dev/null | tail -n 1 | tr ' ' .))
NNG_IS_WRAPPED = $(if $(NNG_SHARED),,$(filter $(NNG_TESTED),$(NNG_VERSION)))
NNG_WRAPPED := nni_task_abort nni_task_prep nni_task_dispatch nni_lmq_put nni_sock_proto_pipe_ops
# A static nng may need Mbed TLS in a program without net/peers/peer_nng.c.
NNG_STOCK_LIBS = $(NNG_FILE) $(if $(NNG_SHARED),,$(foreach part,tls x509 crypto,$(or $(call beside_nng,libmbed$(part).a),$(call in_system,libmbed$(part).so))))
# cowsql's raft 0.22.1 comes from the prefix RAFT, else from the system. Its static library needs no libuv.
RAFT    ?= $(NNG)
RAFT_ROOT = $(patsubst %/include/raft.h,%,$(firstword $(wildcard $(RAFT)/include/raft.h $(RAFT)/usr/include/raft.h)))
beside_raft = $(if $(RAFT_ROOT),$(firstword $(wildcard $(addprefix $(RAFT_ROOT)/,lib/$(1) lib64/$(1) lib/*/$(1)))),$(call in_system,$(1)))
RAFT_FILE = $(call once,RAFT_FILE,$(or $(call beside_raft,libraft.a),$(call beside_raft,libraft.so)))
NNG_LIBS = $(if $(NNG_IS_WRAPPED),$(NNG_FILE) $(addprefix -Wl$(comma)--wrap=,$(NNG_WRAPPED)),$(NNG_STOCK_LIBS))
NNG_LDFLAGS = $(if $(and $(NNG_ROOT),$(NNG_SHARED)),-Wl$(comma)-rpath$(comma)$(abspath $(dir $(NNG_FILE))))

obj     = $(patsubst %.c,$(BUILD)/obj/%.o,$(1))
sources = $(sort $(shell find $(1) -name '*.c'))
CORE    := $(call sources,core)
LATTICE := $(CORE) $(call sources,lattice)
GOSSIP  := $(LATTICE) $(call sources,gossip)
PERSIST := $(LATTICE) $(filter-out persist/inspect/%,$(call sources,persist))
INSPECT := $(call sources,persist/inspect)
NODE    := $(sort $(GOSSIP) $(PERSIST) $(filter-out net/main/main.c net/package/%,$(call sources,net)))
# What serves clients is optimised as a whole when the server is linked: 6 to 9 % fewer instructions a command. Everything else links
# the same objects the ordinary way, which is quicker. LTO= does so for the server, too.
LTO     ?= $(if $(SAN)$(IS_CHECKED)$(findstring clang,$(CC)),,-flto=auto)
SERVING := core/% lattice/% $(patsubst %,net/%/%,clients commands memcached node resp routing script server) net/reply.c \
           gossip/gossip.c gossip/members/time.c gossip/services/acks.c gossip/services/written.c persist/disk/keeper.c persist/disk/wal.c
# On x86-64, gcc clears a struct with rep stos, which takes longer to start than vector stores take in all.
CLEARING = $(call once,CLEARING,$(if $(findstring x86_64,$(shell $(CC) -dumpmachine)),-mmemset-strategy=vector_loop:512:noalign$(comma)libcall:-1:noalign))
WHOLE    = $(if $(LTO),$(LTO) -fno-plt $(if $(findstring clang,$(CC)),,$(CLEARING)))
$(call obj,$(filter $(SERVING),$(NODE))): CFLAGS += $(if $(LTO),$(WHOLE) -ffat-lto-objects)
# Some linkers lose a wrapper in that step.
$(call obj,net/script/strings.c): CFLAGS += -fno-lto
# That link takes half a minute, so make run and make test go without it (QUICK_LINK=1). They leave a mark, and other targets link again.
QUICKLY_LINKED := $(BUILD)/quickly-linked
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
FUZZ_CC := clang
FUZZ_SAN := -fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer
FUZZ_TARGETS := numbers glob script texts rules table ranked records resp rdb rdb_file s3 session memcached commands wire liar settle keeper raft_log objects gossip leaf maelstrom
FUZZ_SHARED := $(filter-out $(patsubst %,test/fuzz/%.c,$(FUZZ_TARGETS)),$(wildcard test/fuzz/*.c))
FUZZ_SOURCES := $(filter-out $(OS_FILES),$(NODE)) $(FUZZ_SHARED)
FUZZ_BINARIES := $(patsubst %,$(FUZZ)/%,$(FUZZ_TARGETS))

# The node again, built to count its steps (test/costs/README.md). Without optimising, it builds in a fraction of the time.
COUNTED := $(BUILD)/counted
COUNTED_FILES := $(filter-out persist/% gossip/members/% core/config% $(addsuffix /%,$(addprefix net/,http import script tls users)),$(SANS_IO))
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

# Applications from Debian; those from npm are in test/applications/package.json.
APPLICATION_PACKAGES := python3-celery python3-rq ruby-sidekiq nginx-light php-memcached ruby-dalli
SESSION_PACKAGES := haproxy python3-django python3-django-redis php-cli php-laravel-framework php-redis puma ruby-connection-pool ruby-redis-rack
BENCH_PACKAGES := python3 redis-server redis-tools memcached gnuplot-nox util-linux valgrind

.DEFAULT_GOAL := programs
.PHONY: lint-workflow release-builds quick-deps hunt test-gate link-again unit-pure unit-other unit-long programs libraries nng-library raft-library program-deps deb options docs test-costs test-deb test-package
.PHONY: help all releases deps test-deps run demo test test-page test-manual test-stores test-kubernetes image test-all unit shake contention sim sim-groups sim-same mutants faults sieve commands metrics maelstrom stress lives differential applications fuzz fuzz-save fuzz-deps fuzz-build bench bench-across bench-full bench-wan bench-watched bench-instructions bench-decided bench-deps bench-durable bench-fields bench-footprint bench-gossip bench-groups bench-hits bench-maelstrom bench-memory bench-moving bench-pauses bench-peers bench-ping bench-ranked bench-repair bench-ssd bench-starts bench-timed bench-tls lint format install clean
help: ## this list
	@grep -hE '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*##/\t/' | expand -t 20

programs: $(BUILD)/anneal-server $(BUILD)/anneal-inspect ## plain make: server and inspector, with the libraries that are there; NNG=prefix

all: $(TESTS) $(STORE_CLIENT) $(SUBSCRIBER) $(WRONG_CLOCK) $(HUNG_SSD) $(SLOW_SYNC) $(NAME_SERVER) $(SHAKE) $(BUILD)/describe $(BUILD)/anneal-server $(BUILD)/anneal-inspect $(BUILD)/anneal-sim $(BUILD)/anneal-maelstrom ## build everything

# $(call provide,PACKAGES) installs these and all that the server needs.
provide = mkdir -p build && sh test/deps/packages.sh $(SERVER_PACKAGES) $(1) && sh test/deps/headers.sh $(HEADERS) && sh test/deps/nng.sh $(NNG) && \
    rm -f build/apt-cache.bin

deps: ## install what building and testing need (Debian packages); no service is enabled or started
	@$(call provide,$(PACKAGES))
	@sh test/deps/reference.sh build/reference

quick-deps: # only what make test needs
	@$(call provide,$(TEST_PACKAGES))
	@sh test/deps/reference.sh build/reference

program-deps: # only what the server and the inspector need, and MORE_PACKAGES
	@$(call provide,$(MORE_PACKAGES))

run demo: MORE_PACKAGES := redis-tools
run demo test: export QUICK_LINK := 1
run: program-deps ## a cluster of three nodes on this machine, until Ctrl-C; what it holds is kept in build/run
	@$(MAKE) --no-print-directory -j$(JOBS) $(BUILD)/anneal-server
	@SERVER=$(BUILD)/anneal-server sh test/demo/run.sh

demo: program-deps ## concurrent writes on three nodes that cannot hear each other, agreement, a leaf, kill -9 of all, the loss of all disks
	@sh test/deps/packages.sh python3
	@$(MAKE) --no-print-directory -j$(JOBS) $(BUILD)/anneal-server
	@$(PYTHON) test/demo/cluster.py demo

test-deps: deps # an S3 server, for the tests of the object store
	@sh test/deps/radosgw.sh

test: quick-deps ## build, and run the tests that matter most: five minutes; SAN=address|undefined|thread THREADS=128
	@BUILD=$(BUILD) SAN=$(SAN) $(PYTHON) -B test/run.py

test-gate: deps ## the fixed list that .ci/run runs after make test: lint, seeds, long tests, earlier releases, S3, sanitizers
	@BUILD=$(BUILD) SAN=$(SAN) $(PYTHON) -B test/run.py --gate

hunt: deps ## look for new faults with new seeds, lives, stress and fuzzers; TIME=20m ONLY=sim,lives,stress,fuzz,differential,races,sessions or ONLY=known
	@BUILD=$(BUILD) SAN=$(SAN) $(PYTHON) -B test/hunt/hunt.py --time '$(or $(TIME),20m)' $(if $(ONLY),--only '$(ONLY)') --jobs $(JOBS) --fuzzers $(FUZZ_TARGETS)

test-page: deps ## the page of http-port in Chromium, which is installed for that (300 MB); pictures in build/page
	@sh test/deps/packages.sh chromium chromium-driver fonts-dejavu-core
	@$(MAKE) --no-print-directory -j$(JOBS) $(BUILD)/anneal-server
	@BUILD=$(BUILD) $(PYTHON) -B -m pytest -q -rs -p no:cacheprovider test/page

test-costs: $(COUNTED)/costs ## the steps of each command at n and 10 n, on a node and its peer; SIZE=500 ONLY='ZADD*' V=1
	@$< test/costs/cases.txt $(or $(SIZE),500) '$(or $(ONLY),*)' $(V)

test-manual: deps ## the commands that the pages of net/docs show
	@$(MAKE) --no-print-directory -j$(JOBS) $(BUILD)/anneal-server $(BUILD)/anneal-inspect
	@$(PYTEST) test/manual

test-stores: deps ## the object store against SeaweedFS, which micromamba installs from conda-forge
	@$(MAKE) --no-print-directory -j$(JOBS) $(BUILD)/anneal-server $(STORE_CLIENT)
	@sh test/deps/conda.sh build/conda/seaweedfs seaweedfs || { [ $$? = 77 ] && echo "1 skipped: SeaweedFS is not tested without micromamba"; exit; }; \
	    $(PYTEST) -m seaweedfs test/integration

test-kubernetes: deps ## the Helm chart against a real API server, and nodes with the arguments that it renders
	@$(MAKE) --no-print-directory -j$(JOBS) $(BUILD)/anneal-server
	@$(PYTEST) test/kubernetes

image: deps ## an OCI image, made by buildah
	@$(MAKE) --no-print-directory -j$(JOBS) $(BUILD)/anneal-server $(BUILD)/anneal-inspect
	@BUILD=$(BUILD) VERSION=$(VERSION) sh net/package/image/build.sh

test-deb: deps deb ## the Debian package: lintian, its service file, its options and manual pages
	@sh test/deps/packages.sh lintian man-db
	@$(PYTEST) test/package/test_deb.py

test-package: deps deb ## the package and make run in bare Debian 12 and 13, as root: some minutes
	@sh test/deps/packages.sh debootstrap debian-archive-keyring git
	@$(PYTEST) -s test/package/test_installed.py test/package/test_from_source.py

ARM64_ROOT := $(CURDIR)/build/sysroot-arm64
ARM64_CC := aarch64-linux-gnu-gcc
ARM64_TESTS = $(addprefix build/arm64/test/unit/,$(filter $(or $(subst $(comma), ,$(ONLY)),%),$(notdir $(TESTS))))
QEMU    := qemu-aarch64 -cpu neoverse-n1 -L $(ARM64_ROOT)
.PHONY: test-arm64
test-arm64: program-deps ## cross-build for arm64, and run the unit tests under qemu-user; ONLY=core_%,persist_crc32c
	@sh test/deps/arm64.sh $(ARM64_ROOT)
	@$(MAKE) --no-print-directory -j$(JOBS) BUILD=build/arm64 SAN= LTO= CC="$(ARM64_CC) --sysroot=$(ARM64_ROOT)" NNG=$(ARM64_ROOT)/nng \
	    PKG_CONFIG="PKG_CONFIG_PATH= PKG_CONFIG_SYSROOT_DIR=$(ARM64_ROOT) PKG_CONFIG_LIBDIR=$(ARM64_ROOT)/usr/lib/aarch64-linux-gnu/pkgconfig pkg-config" \
	    programs $(ARM64_TESTS)
	@$(QEMU) build/arm64/anneal-server --version
	@EMULATOR="$(QEMU)" sh test/unit/run.sh $(ARM64_TESTS)

test-all: deps ## run every test: about an hour; SAN=address|undefined|thread
	@BUILD=$(BUILD) SAN=$(SAN) $(PYTHON) -B test/run.py --all

# These take most of the CPU time of all unit tests, so make test leaves them to the gate.
LONG_UNITS := $(patsubst %,$(BUILD)/test/unit/%,gossip_members lattice_shard sim_years sim_far_voters net_link_rate persist_archive_ends persist_keeper \
              lattice_run core_ranked lattice_hll lattice_past persist_batches lattice_inline_terms)
# These have no real timers, so make test runs them at a low priority beside the integration tests.
PURE_UNITS := $(filter-out $(LONG_UNITS),$(LATTICE_TESTS) $(GOSSIP_TESTS) $(SIM_TESTS) $(filter $(BUILD)/test/unit/persist_archive%,$(TESTS)))
# These wait longest, so they begin first. Otherwise they would run alone at the end.
FIRST_UNITS := $(patsubst %,$(BUILD)/test/unit/%,net_server net_peer)
OTHER_UNITS := $(FIRST_UNITS) $(filter-out $(FIRST_UNITS) $(LONG_UNITS) $(PURE_UNITS),$(TESTS))
unit: $(LONG_UNITS) $(OTHER_UNITS) $(PURE_UNITS) ## unit tests
unit-long: $(LONG_UNITS)
unit-pure: $(PURE_UNITS)
unit-other: $(OTHER_UNITS)
unit unit-long unit-pure unit-other:
	@sh test/unit/run.sh $^

shake: deps ## unit and integration tests while threads pause at random, so that rare races happen: some minutes
	@BUILD=$(BUILD) $(PYTHON) -B test/run.py --shaken

contention: deps ## count the cache lines that threads share on the way of GET and SET
	@$(MAKE) --no-print-directory -j$(JOBS) CC=gcc SAN=thread BUILD=build/thread build/thread/contention
	@build/thread/contention

sim: $(BUILD)/anneal-sim ## whole clusters, simulated, on all cores; SEEDS=1000 OPS=1000, and as many new seeds unless FIRST=1
	@sh sim/run-seeds.sh $(BUILD)/anneal-sim $(or $(FIRST),1) $(SEEDS) $(OPS) $(if $(FIRST),0,$(SEEDS))

sim-groups: $(BUILD)/anneal-sim ## 200 simulated nodes in 20 groups and 5 regions: their idle traffic, a drain and a rebalance
	@$(BUILD)/anneal-sim --groups 20 --nodes 200 --regions 5 --shards 1 --ops 0 --measures 1 >$(BUILD)/sim-groups.txt; \
	    code=$$?; grep -v ' took: \|client operations' $(BUILD)/sim-groups.txt; exit $$code

# The simulator again, by another compiler that optimises nothing: the same seeds, the same trace?
sim-same: $(BUILD)/anneal-sim fuzz-deps ## the same trace from gcc -O2 and clang -O0
	@$(MAKE) --no-print-directory CC=$(FUZZ_CC) BUILD=build/other OPT=-O0 SAN= build/other/anneal-sim
	@sh sim/compare-traces.sh $(BUILD)/anneal-sim build/other/anneal-sim

mutants: deps ## plant the faults of test/faults/planted.txt, one after the other: tests must notice each; ONLY=name,... SEEDS=300
	@$(PYTHON) -B test/faults/run.py --jobs $(JOBS) --seeds $(if $(filter file,$(origin SEEDS)),300,$(SEEDS)) $(subst $(comma), ,$(ONLY))

faults: deps ## plant random mistakes, and list those that no test notices; N=100 SEED=... ONLY=lattice,net/node/room.c TIME=seconds EFFORT=seconds AGAIN=1
	@$(PYTHON) -B test/faults/chance.py $(if $(N),--count $(N)) $(if $(SEED),--seed $(SEED)) $(if $(TIME),--seconds $(TIME)) $(if $(EFFORT),--effort $(EFFORT)) \
	    $(if $(AGAIN),--again) $(subst $(comma), ,$(ONLY))

sieve: deps ## try all mistakes of some files with the quickest tests, and show the lines that need more; ONLY=lattice/cache/due.c WITH=test,... EFFORT=seconds
	@$(PYTHON) -B test/faults/sieve.py $(if $(WITH),--tests $(WITH)) $(if $(EFFORT),--effort $(EFFORT)) $(subst $(comma), ,$(ONLY))

maelstrom: deps ## Maelstrom's workloads under partitions, judged by us, some minutes; MAELSTROM_ARGS="--only g-set --nodes 5"
	@$(MAKE) --no-print-directory $(BUILD)/anneal-maelstrom
	@$(PYTHON) -B test/maelstrom/run.py --binary $(BUILD)/anneal-maelstrom --seconds 15 --rate 150 --cut 4 --rounds 2 $(MAELSTROM_ARGS)

stress: deps ## real nodes killed, stopped and cut off under load, and a judge; TIME=60 seconds, SEED=..., SAN=thread, STRESS_ARGS="--nodes 3"
	@$(MAKE) --no-print-directory $(BUILD)/anneal-server
	@BUILD=$(BUILD) SAN=$(SAN) $(PYTHON) -B test/stress/run.py --seconds $(or $(TIME),60) $(if $(SEED),--seed $(SEED)) $(STRESS_ARGS)

releases: deps ## earlier releases, built from the git history, beside today's program: upgrades, and the way back
	@$(MAKE) --no-print-directory -j$(JOBS) programs release-builds
	@$(PYTEST) -n 6 test/releases

release-builds: $(patsubst %,build/releases/%/anneal-server,c0ae976 b70f733 f74675ce 64a174d5)
build/releases/%/anneal-server:
	@sh test/deps/release.sh $*

lives: deps ## applications on real clusters that are restarted, cut and upgraded, judged as users would; SEEDS=4 FIRST=1 or SEED=..., JOBS=6, RELEASE=0.3.0 or a commit
	@$(MAKE) --no-print-directory -j$(shell nproc) $(BUILD)/anneal-server
	@BUILD=$(BUILD) SAN=$(SAN) $(PYTHON) -B test/lives/run.py $(if $(SEED),--first $(SEED),--seeds $(if $(filter file,$(origin SEEDS)),4,$(SEEDS)) $(if $(FIRST),--first $(FIRST))) \
	    $(if $(filter file,$(origin JOBS)),,--jobs $(JOBS)) $(if $(RELEASE),--release $(RELEASE)) $(if $(BINARY),--binary $(BINARY)) $(LIVES_ARGS)

differential: all ## random commands to Redis 7.0, 7.4, a current Redis and Valkey, to a node, to a node that evicts all keys, to one with all values on its SSD, through one whose keys are decided, through one that passes them to other groups, and through a leaf; also as random users, and to servers that are imported; N=1000000 NEWER=300000 EVICTED=100000 SSD=100000 DECIDED=100000 GROUPS=100000 LEAF=100000 USERS=10000 IMPORT=40000 SEED=...
	@BUILD=$(BUILD) $(PYTHON) test/integration/differential.py $(or $(N),1000000) $(SEED)
	@BUILD=$(BUILD) $(PYTHON) -B test/integration/differential_newer.py $(or $(NEWER),300000) $(SEED)
	@BUILD=$(BUILD) $(PYTHON) -B test/integration/differential_evicted.py $(or $(EVICTED),100000) $(SEED)
	@BUILD=$(BUILD) $(PYTHON) -B test/integration/differential_ssd.py $(or $(SSD),100000) $(SEED)
	@BUILD=$(BUILD) $(PYTHON) -B test/integration/differential_decided.py $(or $(DECIDED),100000) $(SEED)
	@BUILD=$(BUILD) $(PYTHON) -B test/integration/differential_groups.py $(or $(GROUPS),100000) $(SEED)
	@BUILD=$(BUILD) $(PYTHON) -B test/integration/differential_leaf.py $(or $(LEAF),100000) $(SEED)
	@BUILD=$(BUILD) $(PYTHON) -B test/integration/differential_users.py $(or $(USERS),10000) $(SEED)
	@BUILD=$(BUILD) $(PYTHON) -B test/integration/differential_import.py $(or $(IMPORT),40000) $(SEED)

.PHONY: session-deps bench-sessions
session-deps: deps
	@sh test/deps/packages.sh $(SESSION_PACKAGES)
	@sh test/deps/node.sh test/applications build/applications

applications: session-deps ## real applications from Debian and npm, on three nodes; ONLY=bullmq,express,decided,sessions
	@$(MAKE) --no-print-directory $(BUILD)/anneal-server
	@sh test/deps/packages.sh $(APPLICATION_PACKAGES)
	@sh test/deps/conda.sh build/conda/redis-py 'redis-py>=5.1' || [ $$? = 77 ]
	@BUILD=$(BUILD) SAN=$(SAN) $(PYTHON) -B test/applications/run.py $(subst $(comma), ,$(ONLY))

fuzz: fuzz-deps ## random bytes to what reads bytes of others, and to joins, sanitized; TIME=60 seconds for each, ONLY=resp,glob
	@$(MAKE) --no-print-directory fuzz-build
	@sh test/fuzz/run.sh $(FUZZ) $(or $(TIME),60) $(or $(subst $(comma), ,$(ONLY)),$(FUZZ_TARGETS))

fuzz-save: fuzz-build ## of what make fuzz found, the least that reaches the same, into test/fuzz/corpus
	@sh test/fuzz/save.sh $(FUZZ) $(or $(subst $(comma), ,$(ONLY)),$(FUZZ_TARGETS))

fuzz-deps: deps
	@sh test/deps/packages.sh clang
	@sh test/deps/packages.sh libclang-rt-$$(clang -dumpversion | cut -d. -f1)-dev

fuzz-build: $(FUZZ_BINARIES)

bench: bench-deps $(BUILD)/anneal-server $(BUILD)/test/bench/seen $(BUILD)/test/bench/users ## compare with redis, valkey, memcached; ROUNDS=5 ONLY=set,get,seen,users PEERS=redis BESIDE=another anneal-server RATE=10000 TIME=2 NODES=1 INSTRUCTIONS=no
	@BUILD=$(BUILD) ROUNDS=$(ROUNDS) ONLY=$(ONLY) PEERS=$(PEERS) BESIDE=$(BESIDE) RATE=$(RATE) TIME=$(TIME) NODES=$(NODES) INSTRUCTIONS=$(INSTRUCTIONS) $(PYTHON) -B test/bench/bench.py

bench-deps: deps ## what bench needs besides
	@sh test/deps/packages.sh $(BENCH_PACKAGES)
	@[ -x build/conda/valkey/bin/valkey-server ] || sh test/deps/conda.sh build/conda/valkey valkey-server || \
	    { echo "bench with Debian's Valkey, which is not the newest"; sh test/deps/valkey.sh build/valkey; }

.PHONY: newest-redis
newest-redis:
	@[ -x build/conda/redis/bin/redis-server ] || sh test/deps/conda.sh build/conda/redis redis-server || echo "bench with Debian's Redis, which is not the newest"
$(addprefix bench-,deps decided durable full groups moving pauses ping sessions tls wan): | newest-redis

bench-memory: $(BUILD)/test/bench/memory ## what a key costs in bytes and time; MEMORY_ARGS="keys name value cut"
	@$< $(MEMORY_ARGS)

bench-footprint: $(BUILD)/anneal-server ## resident bytes of keys with flags or a tag, and of threads
	@$(PYTHON) -B test/bench/footprint.py

bench-fields: bench-deps $(BUILD)/anneal-server ## bytes for the expiry of a field, beside Redis and Valkey; PEERS=redis FIELDS=500000
	@$(PYTHON) -B test/bench/field_bytes.py

bench-timed: $(BUILD)/test/bench/timed ## bytes of keys with an expiry
	@$<

bench-hits: $(if $(BINARY),,$(BUILD)/anneal-server) ## hit ratios and logouts of full servers, beside Redis; TRACES="FILE..." ONLY=traces,loads,visits HITS_ARGS="requests keys room" BINARY=...
	@ANNEAL_SERVER=$(or $(BINARY),$<) $(PYTHON) -B -u test/bench/hits.py $(HITS_ARGS) $(if $(ONLY),--only $(ONLY)) --traces $(TRACES)

bench-ranked: $(BUILD)/test/bench/ranked ## the order of sorted sets beside a skip list like that of Redis; RANKED_ARGS=items
	@$< $(RANKED_ARGS)

bench-repair: $(BUILD)/test/bench/repair ## bytes to catch up when the log no longer reaches back; REPAIR_ARGS="keys name value"
	@$< $(REPAIR_ARGS)

commands: $(BUILD)/anneal-server ## write the list of commands, net/docs/commands.md
	@$< --commands >net/docs/commands.md

metrics: $(BUILD)/anneal-server ## write the list of metrics, net/docs/metrics.md
	@$< --metrics >net/docs/metrics.md

options: $(BUILD)/describe ## write the list of options, net/docs/options.md
	@$< markdown >net/docs/options.md

docs: commands metrics options ## write all three lists

lint: deps ## directions between rooms, texts of planted faults, and linters on new files; QUICK=1 leaves clang-tidy out, DEEP=1 follows more paths
	@sh test/layers.sh
	@$(PYTHON) -B test/faults/plant.py
	@$(PYTHON) -B test/lint/command_names.py
	@$(PYTHON) -B test/lint/run.py $(if $(QUICK),--quick) $(if $(DEEP),--deep) -- -std=gnu17 -I. $(PKG_CFLAGS) $(NNG_CFLAGS)

lint-workflow: ## the GitHub workflow, by actionlint, which micromamba installs from conda-forge
	@sh test/deps/conda.sh build/conda/actionlint actionlint || { [ $$? = 77 ] && echo "1 skipped: actionlint needs micromamba"; exit; }; \
	    build/conda/actionlint/bin/actionlint

format: ## lay the C files out by .clang-format, except those of test/lint/older.txt
	@$(PYTHON) -B test/lint/run.py --format

install: programs $(BUILD)/anneal-sim $(BUILD)/anneal-maelstrom ## into PREFIX (/usr/local)
	install -D -m 755 $(BUILD)/anneal-server $(DESTDIR)$(PREFIX)/bin/anneal-server
	install -D -m 755 $(BUILD)/anneal-inspect $(DESTDIR)$(PREFIX)/bin/anneal-inspect
	install -D -m 755 $(BUILD)/anneal-sim $(DESTDIR)$(PREFIX)/bin/anneal-sim
	install -D -m 755 $(BUILD)/anneal-maelstrom $(DESTDIR)$(PREFIX)/bin/anneal-maelstrom

# The package has a build of its own, with the hardening that is usual in Debian.
DEB     := build/deb
deb: program-deps ## a Debian package, into build/; one from Debian 12 installs on 13 too
	@sh test/deps/packages.sh dpkg-dev
	@$(MAKE) --no-print-directory -j$(JOBS) BUILD=$(DEB) SAN= OPT="-O2 -fstack-protector-strong -fstack-clash-protection" \
	    CPPFLAGS=-D_FORTIFY_SOURCE=2 LINK=-Wl,-z,relro,-z,now programs $(DEB)/describe
	@BUILD=$(DEB) OUT=build VERSION=$(VERSION) NNG=$(NNG) HEADERS=$(HEADERS) sh net/package/debian/build.sh

bench-durable: $(BUILD)/anneal-server ## what logs, object stores, restarts and checkpoints cost; ROUNDS=3 ONLY=store,always,restart,space,latency
	@ROUNDS=$(ROUNDS) ONLY=$(ONLY) $(PYTHON) -B test/bench/durable.py

.PHONY: bench-deployed
bench-deployed: bench-deps $(if $(BINARY),,$(BUILD)/anneal-server) ## three regions with TLS and a write-ahead log, beside Redis and Valkey; ONLY=load,get,getex,set,restart,rebuild ROUNDS=6 TURNS=1 SESSIONS=2000000 PEERS=redis,valkey,anneal-store BINARY=... BESIDE=...; or ONLY=steady TIME=3600
	@ANNEAL_SERVER=$(or $(BINARY),$(BUILD)/anneal-server) BESIDE=$(BESIDE) $(PYTHON) -B -u test/bench/deployed.py $(if $(ONLY),--only $(ONLY)) \
	    $(if $(PEERS),--peers $(PEERS)) $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(TURNS),--turns $(TURNS)) $(if $(SESSIONS),--sessions $(SESSIONS)) $(if $(TIME),--seconds $(TIME))

.PHONY: bench-locks
bench-locks: $(BUILD)/anneal-server ## how long a lock takes with far voters; needs root; RATE=5000 MBIT=50 TIME=10
	@ANNEAL_SERVER=$< RATE=$(RATE) MBIT=$(MBIT) TIME=$(TIME) $(PYTHON) -B test/bench/locks.py

bench-decided: $(BUILD)/anneal-server $(BUILD)/test/bench/writers ## writes of three voters beside Redis and etcd; the pause after a kill; ONLY=writes,kills ROUNDS=3 TIME=3
	@sh test/deps/packages.sh redis-server etcd-server
	@ANNEAL_SERVER=$< ROUNDS=$(ROUNDS) ONLY=$(ONLY) TIME=$(TIME) $(PYTHON) -B test/bench/decided.py $(BUILD)/test/bench/writers

bench-gossip: $(BUILD)/anneal-server ## bytes between two nodes: a hot key, idle with a million keys, after a cut; and between two regions
	@$(PYTHON) -B test/bench/gossip.py
	@$(PYTHON) -B test/bench/regions.py

bench-wan: $(if $(BINARY),,$(BUILD)/anneal-server) ## logouts, catch-up, joins and leaves over far and full links, beside Redis; needs root; ONLY=idle,full,catch-up,join,leaves MBIT=5,50 TIME=20 BINARY=... WAN_ARGS=--help
	@ANNEAL_SERVER=$(or $(BINARY),$<) $(PYTHON) -B -u test/bench/wan.py $(if $(ONLY),--only $(ONLY)) $(if $(MBIT),--mbit $(MBIT)) $(if $(TIME),--seconds $(TIME)) $(WAN_ARGS)

bench-sessions: session-deps ## session libraries in three regions while links and nodes fail, beside Redis; needs root; ONLY=leaf,calm,loss,dead,partition,kill,restart TIME=30 BINARY=... SESSIONS_ARGS=--help
	@$(if $(BINARY),,$(MAKE) --no-print-directory -j$(JOBS) $(BUILD)/anneal-server)
	@ANNEAL_SERVER=$(or $(BINARY),$(BUILD)/anneal-server) $(PYTHON) -B -u test/bench/session_store.py $(if $(ONLY),--only $(ONLY)) $(if $(TIME),--seconds $(TIME)) $(SESSIONS_ARGS)

bench-maelstrom: $(BUILD)/anneal-maelstrom ## messages for each request of Maelstrom's broadcast, with 25 nodes that are 100 ms apart
	@$(PYTHON) -B test/maelstrom/cost.py --binary $<

bench-starts: $(BUILD)/anneal-server $(BUILD)/test/unit/sim_years ## what past starts cost, on real nodes and on simulated ones; STARTS=1000 SIMULATED=10000
	@$(PYTHON) -B test/bench/starts.py
	@STARTS=$(or $(SIMULATED),10000) $(BUILD)/test/unit/sim_years

bench-moving: $(BUILD)/anneal-server ## how fast ANNEAL IMPORT loads a snapshot, beside a replica of Redis
	@$(PYTHON) -B test/bench/moving.py

bench-groups: $(if $(BINARY),,$(BUILD)/anneal-server) ## what groups save, and what forwarding and moves cost; ONLY=share,writes,forwarding,hot,moves ROUNDS=3 BINARY=...
	@ANNEAL_SERVER=$(or $(BINARY),$<) $(PYTHON) -B -u test/bench/grouped.py $(if $(ONLY),--only $(ONLY)) $(if $(ROUNDS),--rounds $(ROUNDS))

bench-across: $(BUILD)/anneal-server ## how long a message, an item of a queue and an evicted value take from one node to another
	@$(PYTHON) -B test/bench/across.py

bench-full: $(if $(BINARY),,$(BUILD)/anneal-server) ## hits, memory and speed of full nodes, beside Redis; ONLY=mixed,join,writes,peaks SITUATIONS=frozen,log MB=16 TIME=30 BINARY=...
	@ANNEAL_SERVER=$(or $(BINARY),$<) $(PYTHON) -B test/bench/full.py $(TIME) $(if $(ONLY),--only $(ONLY)) $(if $(MB),--mb $(MB)) $(if $(SITUATIONS),--situations $(SITUATIONS)) $(FULL_ARGS)

bench-ssd: $(if $(BINARY),,$(BUILD)/anneal-server) $(BUILD)/test/bench/cold ## values on an SSD: memory, restart, reads beside memcached's extstore, bytes written; ONLY=large,zipf,wear SIZE=10 (GB) ROUNDS=3 SSD_DIR=build BINARY=...
	@sh test/deps/packages.sh memcached
	@ANNEAL_SERVER=$(or $(BINARY),$<) $(PYTHON) -B -u test/bench/ssd.py $(BUILD)/test/bench/cold --dir $(or $(SSD_DIR),$(BUILD)) \
	    $(if $(ONLY),--only $(ONLY)) $(if $(SIZE),--size $(SIZE)) $(if $(ROUNDS),--rounds $(ROUNDS))

bench-instructions: $(BUILD)/anneal-server ## instructions of common commands, with and without an expiry; BESIDE=another anneal-server
	@sh test/deps/packages.sh valgrind
	@$(PYTHON) -B test/bench/instructions.py $< $(BESIDE)

bench-tls: $(BUILD)/anneal-server ## CPU for a command with TLS, beside Redis; memory for a client that has not logged in; ROUNDS=6
	@BUILD=$(BUILD) ROUNDS=$(ROUNDS) $(PYTHON) -B test/bench/tls.py

bench-watched: $(BUILD)/anneal-server ## what /metrics and the page cost; used_memory beside the growth of the process
	@$(PYTHON) -B test/bench/watched.py

bench-peers: $(BUILD)/test/bench/peers ## frames to 1 to 8 peers, to each or to all at once: rate, latency, CPU
	$<

bench-pauses: $(BUILD)/anneal-server $(BUILD)/test/bench/holds.so ## how long commands and chores hold up other clients, beside Redis; ONLY=zset,expiry SIZE=1000000 PAUSES_ARGS=--places
	@ANNEAL_SERVER=$< $(PYTHON) -B test/bench/pauses.py $(BUILD)/test/bench/holds.so $(if $(ONLY),--only $(ONLY)) $(if $(SIZE),--size $(SIZE)) $(PAUSES_ARGS)

bench-ping: $(BUILD)/test/bench/ping ## CPU per PING of the front end and of redis-server
	sh test/bench/ping.sh $(BUILD)

clean: ## remove build/
	rm -rf build

# The page of http-port is put into the program as it is.
$(call obj,net/http/files.c) $(FUZZ)/obj/net/http/files.o: $(wildcard net/http/page.*)

# Names each of the libraries that is missing, and fails if one is.
need = command -v pkg-config >/dev/null || { echo "missing program: pkg-config (Debian: pkgconf)" >&2; exit 1; }; \
    for library in $(1); do \
        $(PKG_CONFIG) --exists "$${library%:*}" || { echo "missing library: $${library%:*} (Debian: $${library\#*:})" >&2; failed=1; }; \
    done; [ -z "$$failed" ] || { echo "On Debian, make program-deps installs what is missing. Elsewhere, see net/docs/install.md." >&2; exit 1; }
libraries:
	@failed=; $(call need,$(LIBRARIES))
nng-library:
	@$(if $(and $(NNG_FILE),$(NNG_ROOT)$(filter %build/nng,$(NNG))),,echo "missing library: nng >= 1.10 in $(NNG)" \
	    "(Debian 13: libnng-dev; on Debian 12 and 13, make program-deps provides it; elsewhere, make NNG=prefix)" >&2; exit 1)
$(call obj,$(filter %_nng.c,$(NODE))): | nng-library
raft-library:
	@$(if $(RAFT_FILE),,echo "missing library: cowsql's raft 0.22.1 in $(RAFT)" \
	    "(Debian 13: libraft-dev; on Debian 12 and 13, make program-deps provides it; elsewhere, make RAFT=prefix)" >&2; exit 1)
$(call obj,$(filter net/consensus/raft/%,$(NODE))): | raft-library

$(BUILD)/obj/%.o: %.c | libraries
	@mkdir -p $(@D)
	$(call run,$(CC) $<)$(CC) $(CFLAGS) $(PKG_CFLAGS) $(NNG_CFLAGS) -c $< -o $@

.SECONDARY:
# Most unit tests take longer to build than to run. They compile 8 times as fast without optimising, and gold links them 3 times as fast.
LONG_TESTS := $(patsubst %,test/unit/%.c,core_ranked lattice_hll lattice_run lattice_shard net_link_rate)
$(call obj,$(filter-out $(LONG_TESTS),$(wildcard test/unit/*.c))): CFLAGS += -O0
CMOCKA_LIBS := -lcmocka -Wl,--wrap=_cmocka_run_group_tests $(if $(shell command -v ld.gold),-fuse-ld=gold)
$(TESTS): $(call obj,test/cases.c)
$(CORE_TESTS): $(BUILD)/%: $(BUILD)/obj/%.o $(call obj,$(CORE))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(CMOCKA_LIBS) $(LDLIBS)
$(LATTICE_TESTS): $(BUILD)/%: $(BUILD)/obj/%.o $(call obj,$(LATTICE) $(call sources,sim/recount))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(CMOCKA_LIBS) $(LDLIBS)
$(GOSSIP_TESTS): $(BUILD)/%: $(BUILD)/obj/%.o $(call obj,$(GOSSIP))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(CMOCKA_LIBS) $(LDLIBS)
$(PERSIST_TESTS): $(BUILD)/%: $(BUILD)/obj/%.o $(call obj,$(PERSIST) $(call sources,sim/devices))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(CMOCKA_LIBS) $(CURL_LIBS) $(LDLIBS)
$(STORE_CLIENT): $(BUILD)/%: $(BUILD)/obj/%.o $(call obj,$(PERSIST))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(CURL_LIBS) $(LDLIBS)
$(SUBSCRIBER): $(BUILD)/%: $(BUILD)/obj/%.o $(call obj,net/peers/libc_compat.c)
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $(NNG_LDFLAGS) $^ -o $@ $(NNG_STOCK_LIBS)
$(BUILD)/%.so: %.c
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) -std=gnu17 -O2 $(WARN) -shared -fPIC $< -o $@
$(NET_TESTS): $(BUILD)/%: $(BUILD)/obj/%.o $(call obj,$(NODE) $(call sources,sim/recount))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $(NNG_LDFLAGS) $^ -o $@ $(CMOCKA_LIBS) $(NNG_LIBS) $(CURL_LIBS) $(HTTP_LIBS) $(TLS_LIBS) $(LDLIBS)
$(SIM_TESTS): $(BUILD)/%: $(BUILD)/obj/%.o $(call obj,$(filter-out sim/main.c,$(SIM)))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(CMOCKA_LIBS) $(LDLIBS)

$(addprefix $(BUILD)/test/bench/,memory ranked repair timed): $(BUILD)/%: $(BUILD)/obj/%.o $(call obj,$(LATTICE))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(LDLIBS)

$(addprefix $(BUILD)/test/bench/,cold seen users writers): $(BUILD)/%: $(BUILD)/obj/%.o $(call obj,$(CORE))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(LDLIBS)

$(BUILD)/anneal-server: $(call obj,$(NODE) net/main/main.c) $(if $(QUICK_LINK),,$(if $(wildcard $(QUICKLY_LINKED)),link-again))
	$(call run,link $@)$(CC) $(OPT) $(if $(QUICK_LINK),$(LDFLAGS),$(WHOLE) $(filter-out -fno-lto,$(LDFLAGS))) $(NNG_LDFLAGS) $(filter %.o,$^) \
	    -o $@ $(NNG_LIBS) $(CURL_LIBS) $(HTTP_LIBS) $(TLS_LIBS) $(LDLIBS)
	@$(if $(and $(QUICK_LINK),$(LTO)),touch,rm -f) $(QUICKLY_LINKED)
	@$(if $(NNG_IS_WRAPPED),,echo "warning: built without the workarounds for nng: $(NNG_VERSION) is $(if $(NNG_SHARED),a shared library,untested)." \
	    "Disconnecting a peer can crash a node. A frozen peer can take 256 MB. Use libnng.a of 1.10.1 in production." >&2)

$(BUILD)/anneal-inspect: $(call obj,$(PERSIST) $(INSPECT))
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(CURL_LIBS) $(LDLIBS)

# The objects of the thread sanitizer, with test/contention/lines.c in place of its library.
CONTENTION := $(call obj,$(wildcard test/contention/*.c))
$(CONTENTION): SANFLAGS := -DLOCKS_CHECKED
$(BUILD)/contention: $(CONTENTION) $(call obj,$(NODE))
	$(call run,link $@)$(CC) -pthread $(NNG_LDFLAGS) $^ -o $@ $(NNG_LIBS) $(CURL_LIBS) $(HTTP_LIBS) $(TLS_LIBS) $(LDLIBS) \
	    $(addprefix -Wl$(comma)--wrap=,memcpy memmove pthread_mutex_lock pthread_mutex_trylock pthread_create epoll_wait os_mono_us)

$(BUILD)/describe: $(call obj,net/package/describe.c)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@

$(BUILD)/test/unit/persist_crc32c: LDLIBS += -Wl,--wrap=pthread_once,--wrap=getauxval
$(BUILD)/test/unit/net_vm: LDLIBS += -Wl,--wrap=memcmp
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

SIM_WRAPPED := mend_lifetimes gossip_fetch node_fetch_optional drops_sift resets_join resets_to_tell shard_take_step shard_end_lost shard_end_lost_items shard_write_held records_add records_add_bare shard_reset shard_evict shard_cull_record spill_cull_any shard_expire_early
$(BUILD)/anneal-sim $(SIM_TESTS): LDLIBS += $(addprefix -Wl$(comma)--wrap=,$(SIM_WRAPPED))
$(BUILD)/anneal-sim: $(call obj,$(SIM))
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(LDLIBS)

$(BUILD)/anneal-maelstrom: $(call obj,$(MAELSTROM))
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(LDLIBS)

$(BUILD)/test/bench/%: $(BUILD)/obj/test/bench/%.o $(call obj,$(CORE) net/resp/parser.c net/server/server_epoll.c net/server/greeter_epoll.c net/server/sockets_posix.c $(wildcard net/dial/*.c) net/peers/peer_nng.c net/peers/detours.c net/peers/keepalive_nng.c net/peers/endings_nng.c net/peers/closing_nng.c net/peers/pub_limit_nng.c net/peers/inbound_epoll.c net/peers/libc_compat.c)
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $(NNG_LDFLAGS) $^ -o $@ $(NNG_LIBS) $(LDLIBS)

$(COUNTED)/obj/%.o: %.c | libraries
	@mkdir -p $(@D)
	$(call run,$(CC) $<)$(CC) $(filter-out $(OPT),$(CFLAGS)) -fno-builtin -fsanitize-coverage=trace-pc $(PKG_CFLAGS) -c $< -o $@
$(COUNTED)/costs: $(call obj,$(wildcard test/costs/*.c) $(filter-out $(COUNTED_FILES),$(SANS_IO))) $(patsubst %.c,$(COUNTED)/obj/%.o,$(COUNTED_FILES))
	$(call run,link $@)$(CC) $(LDFLAGS) $(addprefix -Wl$(comma)--wrap=,$(COUNTED_CALLS)) $^ -o $@ $(LDLIBS)

$(FUZZ)/obj/%.o: %.c
	@mkdir -p $(@D)
	$(call run,$(FUZZ_CC) $<)$(FUZZ_CC) $(filter-out $(SANFLAGS),$(CFLAGS)) $(FUZZ_SAN) -fsanitize=fuzzer-no-link $(PKG_CFLAGS) -c $< -o $@

$(FUZZ)/maelstrom: $(patsubst %.c,$(FUZZ)/obj/%.o,$(filter-out $(OS_FILES),$(MAELSTROM_OWN)))
$(FUZZ)/raft_log: $(patsubst %.c,$(FUZZ)/obj/%.o,$(call sources,sim/devices))
$(FUZZ_BINARIES): $(FUZZ)/%: $(FUZZ)/obj/test/fuzz/%.o $(patsubst %.c,$(FUZZ)/obj/%.o,$(FUZZ_SOURCES))
	$(call run,link $@)$(FUZZ_CC) $(FUZZ_SAN) -fsanitize=fuzzer -pthread $^ -o $@ $(filter-out $(MALLOC),$(LDLIBS))

-include $(shell find $(BUILD)/obj $(COUNTED)/obj $(FUZZ)/obj -name '*.d' 2>/dev/null)
