# Builds the server. make help lists the common targets, and make help-all the others.
MAKEFLAGS += --no-builtin-rules
# net/package/deps/gcc.sh puts GCC 16 there if the system's compiler is older.
OWN_GCC := build/gcc
ifeq ($(origin CC),default)
CC       = $(or $(realpath $(OWN_GCC)/bin/gcc),cc)
endif
is_recent = printf '\043if __GNUC__ < 16 && __clang_major__ < 22\n\043error\n\043endif\n' | $(1) -E - >/dev/null 2>&1
BUILD   ?= build
# make run, make demo and make test set QUICK_BUILD, which halves the time to compile. TUNED=1 gives any target the build that is shipped.
ifneq ($(filter deb image bench%,$(MAKECMDGOALS)),)
export TUNED ?= 1
endif
ifneq ($(QUICK_BUILD),)
# With -Og, gcc refuses the inlining that xxHash forces.
OPT     ?= -Og -DXXH_NO_INLINE_HINTS=1
LTO     ?=
endif
# -g1 gives backtraces and profiles their lines. OPT="-O2 -g" adds variables, for a debugger.
OPT     ?= -O2 -g1
SAN     ?=
WARN    := -Wall -Wextra -Wshadow -Wstrict-prototypes -Wmissing-prototypes -Wconversion -Werror$(if $(QUICK_BUILD),=implicit-function-declaration)
# Debian packages to build and run the server; net/package/deps/nng.sh and parsers.sh add to them. Of "a,b" the first that Debian has is taken.
SERVER_PACKAGES := gcc make xz-utils pkgconf,pkg-config libc6-dev libsodium-dev libxxhash-dev liblz4-dev libzstd-dev libexpat1-dev liblzf-dev \
            libssl-dev libcurl4-openssl-dev libmicrohttpd-dev libjemalloc-dev liblua5.1-0-dev
VERSION := $(shell sed -n 's/^.define ANNEAL_VERSION "\(.*\)"/\1/p' core/version.h)
comma   := ,
# make V=1 shows whole commands.
V       ?=
JOBS    ?= $(shell nproc)
run      = $(if $(V),,@echo "  $(1)";)

ifneq ($(SAN),)
BUILD   := build/$(SAN)
SANFLAGS := -fsanitize=$(SAN) -fno-sanitize-recover=all -fno-omit-frame-pointer -DLOCKS_CHECKED
endif
IS_CHECKED := $(filter -DLOCKS_CHECKED,$(SANFLAGS) $(CPPFLAGS) $(OPT))

# Libraries are found by pkg-config, also those that net/package/deps/parsers.sh has unpacked. They are looked for when a recipe needs them.
HEADERS := build/headers
PKG_CONFIG = PKG_CONFIG_PATH="$${PKG_CONFIG_PATH:+$$PKG_CONFIG_PATH:}$(HEADERS)/pkgconfig" pkg-config
libs     = $(shell $(PKG_CONFIG) --libs $(1) 2>/dev/null)
# $(call once,NAME,value) makes the variable NAME keep its first value.
once     = $(eval $(1) := $$(2))$(2)
# $(call library_file,PREFIX,FILE) is the file in that prefix, or in the system if the prefix is empty.
library_file = $(if $(1),$(firstword $(wildcard $(addprefix $(1)/,lib/$(2) lib64/$(2) lib/*/$(2)))),$(filter /%,$(shell $(CC) -print-file-name=$(2))))
# Lua's name for pkg-config and for its library.
LUA     := lua5.1
PKGS     = msgpack-c libsodium libxxhash liblz4 libzstd libcrypto expat libllhttp yyjson
# What the server needs, each with its Debian package.
LIBRARIES = "msgpack-c:libmsgpack-c-dev of Debian 13" libsodium:libsodium-dev libxxhash:libxxhash-dev liblz4:liblz4-dev \
            libzstd:libzstd-dev liblzf:liblzf-dev "libssl >= 3:libssl-dev" libcrypto:libssl-dev expat:libexpat1-dev "libcurl >= 7.81:libcurl4-openssl-dev" libmicrohttpd:libmicrohttpd-dev \
            "libllhttp >= 9:libllhttp-dev of Debian 13" "yyjson >= 0.8:libyyjson-dev of Debian 13" \
            "$(LUA) = 5.1.5:liblua5.1-0-dev" $(if $(SAN)$(filter-out file,$(origin MALLOC)),,jemalloc:libjemalloc-dev)
# libcurl is for object stores, libmicrohttpd for http-port, libssl for tls-port.
CURL_LIBS = $(call libs,libcurl)
HTTP_LIBS = $(call libs,libmicrohttpd)
TLS_LIBS = $(call libs,libssl)

PKG_CFLAGS = $(call once,PKG_CFLAGS,$(patsubst -I%,-isystem %,$(shell $(PKG_CONFIG) --cflags $(PKGS) libcurl libmicrohttpd $(LUA) 2>/dev/null)) $(if $(RAFT_ROOT),-isystem $(RAFT_ROOT)/include))
# Without this, GCC's {0} clears only the first member of a union. clang clears all of it.
ZEROING  = $(if $(findstring clang,$(CC)),,-fzero-init-padding-bits=unions)
# A fused multiply-add rounds differently, so nodes on arm64 would compute other scores than their peers.
PLAIN_CFLAGS = -std=gnu23 -ffp-contract=off $(ZEROING) $(OPT) $(WARN) $(SANFLAGS) -pipe -I. -pthread -fPIE $(CPPFLAGS)
CFLAGS  = $(PLAIN_CFLAGS) -MMD -MP
# LINK is for the user's flags to the linker.
LINK    ?=
LDFLAGS = $(SANFLAGS) -pthread -fno-lto $(LINK)
# jemalloc has no headers between pieces and closer sizes than libc's malloc; sanitizers bring their own. MALLOC= takes libc's.
MALLOC  = $(if $(SAN),,$(call libs,jemalloc))
# Lua and nng are linked statically, since --wrap has no effect on a shared library: see "Linker wraps" in net/README.md.
LUA_FILE = $(call once,LUA_FILE,$(call library_file,,lib$(LUA).a))
LUA_LIBS = $(LUA_FILE) -Wl,--wrap=luaS_newlstr
COMMON_LIBS = $(call libs,$(PKGS) liblzf) $(LUA_LIBS) $(RAFT_FILE) -ldl -lm $(MALLOC)
LDLIBS  = $(COMMON_LIBS)

# nng has no file for pkg-config. It comes from the prefix NNG if that has it, else from the system. net/peers/peer_nng.c asserts its version.
NNG     ?= build/nng
NNG_ROOT = $(patsubst %/include/nng/nng.h,%,$(firstword $(wildcard $(NNG)/include/nng/nng.h $(NNG)/usr/include/nng/nng.h)))
NNG_FILE = $(call once,NNG_FILE,$(call library_file,$(NNG_ROOT),libnng.a))
NNG_CFLAGS = $(if $(NNG_ROOT),-isystem $(NNG_ROOT)/include)
NNG_WRAPPED := nni_task_abort nni_task_prep nni_task_dispatch nni_lmq_put nni_sock_proto_pipe_ops nni_zalloc
NNG_LIBS = $(NNG_FILE) $(addprefix -Wl$(comma)--wrap=,$(NNG_WRAPPED))
# cowsql's raft 0.22.1 comes from the prefix RAFT, else from the system. Its static library needs no libuv.
RAFT    ?= $(NNG)
RAFT_ROOT = $(patsubst %/include/raft.h,%,$(firstword $(wildcard $(RAFT)/include/raft.h $(RAFT)/usr/include/raft.h)))
RAFT_FILE = $(call once,RAFT_FILE,$(or $(call library_file,$(RAFT_ROOT),libraft.a),$(call library_file,$(RAFT_ROOT),libraft.so)))

# The shipped build is guided by a profile, for which an instrumented server is built and run first.
IS_GUIDED := $(if $(QUICK_BUILD)$(IS_CHECKED)$(findstring clang,$(CC)),,$(TUNED))
OBJ     := $(BUILD)/$(if $(QUICK_BUILD),quick,$(if $(IS_GUIDED),tuned,obj))
obj     = $(patsubst %.c,$(OBJ)/%.o,$(1))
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
SERVING := core/% lattice/% $(patsubst %,net/%/%,clients commands engine leaf node ordered reply routing script $(addprefix frontend/,memcached resp rest server)) \
           gossip/gossip.c gossip/members/time.c gossip/services/acks.c gossip/services/written.c persist/disk/keeper.c persist/disk/wal.c \
           $(patsubst %,gossip/replication/%.c,agree apply publish stable)
# On x86-64, gcc clears a struct with rep stos, which takes longer to start than vector stores take in all.
CLEARING = $(call once,CLEARING,$(if $(findstring x86_64,$(shell $(CC) -dumpmachine)),-mmemset-strategy=vector_loop:512:noalign$(comma)libcall:-1:noalign))
WHOLE    = $(if $(LTO),$(LTO) -fno-plt $(if $(findstring clang,$(CC)),,$(CLEARING)))
$(call obj,$(filter $(SERVING),$(NODE))): private CFLAGS += $(if $(LTO),$(WHOLE) -ffat-lto-objects)
# Some linkers lose a wrapper in that step.
$(call obj,net/script/strings.c): private CFLAGS += -fno-lto

# Code that the training does not reach is optimised as without a profile. The instrumented build gives the warnings, since those of the
# guided one would depend on the profile.
TRAINING := $(BUILD)/training
GUIDED  := $(if $(IS_GUIDED),$(filter $(SERVING),$(NODE)))
$(call obj,$(GUIDED)): private WARN := -Werror=missing-profile -Wno-stringop-overflow
$(call obj,$(GUIDED)): private CFLAGS += -fprofile-use -fprofile-partial-training -fprofile-correction -dumpdir $(TRAINING)/$(*D)/ -dumpbase $(*F)
$(call obj,$(GUIDED)): | $(TRAINING)/profile

# Precompiled headers of libc save a fifth of the time to compile. Builds with LTO go without them, and so show a missing include.
PRECOMPILES := $(and $(if $(LTO),,yes),$(filter cc gcc,$(notdir $(firstword $(CC)))))
WITH_GNU_SOURCE = $(call once,WITH_GNU_SOURCE,$(shell grep -rls --include='*.c' '^.define _GNU_SOURCE' core lattice gossip persist net sim test))
LIBC_HEADER = $(if $(and $(PRECOMPILES),$(filter-out $(WITH_GNU_SOURCE),$<)),-include $(OBJ)/libc.h)

.DEFAULT_GOAL := programs
# A target's help follows its "##", with its variables after a semicolon. A line with "##@" begins a group.
COMMON_TARGETS := run demo test programs install deb image bench bench-sessions maelstrom clean help-all
HELP_FILES = $(filter Makefile %.mk,$(MAKEFILE_LIST))

##@ Build and run
help: ## list the common targets
	@for name in $(COMMON_TARGETS); do sed -n "s/^$$name:.*## \([^;]*\).*/make $$name\t\1/p" $(HELP_FILES); done | expand -t 21

help-all: ## list all targets in groups, with their variables
	@sed -nE 's/^##@ /\n/p; s/^([a-z0-9-]+):.*## ([^;]*)(; (.*))?/  \1\t\2\n\t  \4/p' $(HELP_FILES) | expand -t 22 | sed '1d; /^  *$$/d'

programs: $(BUILD)/anneal-server $(BUILD)/anneal-inspect ## build the optimised server and the inspector, and install no packages (the default); NNG=prefix TUNED=1

# $(call provide,PACKAGES) installs these and all that the server needs.
provide = mkdir -p build && sh net/package/deps/packages.sh $(SERVER_PACKAGES) $(1) && \
    { $(call is_recent,$(CC)) || sh net/package/deps/gcc.sh $(OWN_GCC); } && \
    { sh net/package/deps/nng.sh $(NNG) & sh net/package/deps/parsers.sh $(HEADERS); failed=$$?; wait $$! && [ $$failed = 0 ]; } && rm -f build/apt-cache.bin

program-deps: # only what the server and the inspector need, and MORE_PACKAGES
	@$(call provide,$(MORE_PACKAGES))

run demo: MORE_PACKAGES := redis-tools
run demo test: export QUICK_BUILD := $(if $(TUNED),,1)
run: program-deps ## run three nodes on this machine until Ctrl-C, with their data in build/run; TUNED=1
	@sh test/build.sh -j$(JOBS) $(BUILD)/anneal-server
	@SERVER=$(BUILD)/anneal-server sh test/demo/run.sh

demo: program-deps ## show how a cluster gets through a partition, kill -9 and the loss of all disks
	@sh net/package/deps/packages.sh python3
	@sh test/build.sh -j$(JOBS) $(BUILD)/anneal-server
	@$(PYTHON) test/demo/cluster.py demo

clean: ## remove build/
	rm -rf build

# Names each of the libraries that is missing, and fails if one is.
need = command -v pkg-config >/dev/null || { echo "missing program: pkg-config (Debian: pkgconf)" >&2; exit 1; }; \
    for library in $(1); do \
        $(PKG_CONFIG) --exists "$${library%:*}" || { echo "missing library: $${library%:*} (Debian: $${library\#*:})" >&2; failed=1; }; \
    done; [ -z "$$failed" ] || { echo "On Debian, make program-deps installs what is missing. Elsewhere, see net/docs/install.md." >&2; exit 1; }
libraries:
	@$(call is_recent,$(CC)) || { echo "anneal needs GCC 16 or clang 22, and $(CC) is older. Run make program-deps, or set CC." >&2; exit 1; }
	@failed=; $(call need,$(LIBRARIES))
	@$(if $(LUA_FILE),,echo "missing library: the static lib$(LUA).a of Lua 5.1.5 (Debian: liblua5.1-0-dev)" >&2; exit 1)
nng-library:
	@$(if $(and $(NNG_FILE),$(NNG_ROOT)$(filter %build/nng,$(NNG))),,echo "missing library: the static libnng.a of nng 1.10.1 in $(NNG)" \
	    "(Debian 13: libnng-dev; on Debian 12 and 13, make program-deps provides it; elsewhere, make NNG=prefix)" >&2; exit 1)
$(call obj,$(filter %_nng.c,$(NODE))): | nng-library
raft-library:
	@$(if $(RAFT_FILE),,echo "missing library: cowsql's raft 0.22.1 in $(RAFT)" \
	    "(Debian 13: libraft-dev; on Debian 12 and 13, make program-deps provides it; elsewhere, make RAFT=prefix)" >&2; exit 1)
$(call obj,$(filter net/decided/raft/%,$(NODE))): | raft-library

# gcc takes the variant that matches its flags. Most unit tests are not optimised.
$(OBJ)/libc.h:
	@mkdir -p $@.gch
	@printf '#include <%s.h>\n' inttypes pthread stdatomic stdbool stdio stdlib string >$@
	@for variant in -pipe -O0; do $(CC) $(PLAIN_CFLAGS) $$variant $@ -o $@.gch/with$$variant || exit; done

$(OBJ)/%.o: %.c | libraries $(if $(PRECOMPILES),$(OBJ)/libc.h)
	@mkdir -p $(@D)
	$(call run,$(CC) $<)$(CC) $(CFLAGS) $(LIBC_HEADER) $(PKG_CFLAGS) $(NNG_CFLAGS) -c $< -o $@

.SECONDARY:
.DELETE_ON_ERROR:
# All kinds of build make the same programs. This file changes with the kind of build, so that they are linked again.
KIND := $(BUILD)/kind
$(KIND): $(if $(filter $(OBJ),$(shell cat $(KIND) 2>/dev/null)),,always)
	@mkdir -p $(@D) && echo $(OBJ) >$@
$(addprefix $(BUILD)/anneal-,server inspect sim maelstrom): $(KIND)

$(BUILD)/anneal-server: $(call obj,$(NODE) net/main/main.c)
	$(call run,link $@)$(CC) $(OPT) $(WHOLE) $(if $(IS_GUIDED),-w) $(filter-out -fno-lto,$(LDFLAGS)) $(filter %.o,$^) \
	    -o $@ $(NNG_LIBS) $(CURL_LIBS) $(HTTP_LIBS) $(TLS_LIBS) $(LDLIBS)

$(TRAINING)/%.o: %.c | libraries nng-library raft-library
	@mkdir -p $(@D)
	$(call run,$(CC) $< for training)$(CC) $(CFLAGS) -fprofile-generate -fprofile-update=single $(PKG_CFLAGS) $(NNG_CFLAGS) -c $< -o $@

# It would inherit the LDLIBS of a test that is built first.
$(TRAINING)/anneal-server: $(patsubst %.c,$(TRAINING)/%.o,$(GUIDED)) $(call obj,$(filter-out $(GUIDED),$(NODE)) net/main/main.c)
	$(call run,link $@)$(CC) $(LDFLAGS) -fprofile-generate $^ -o $@ $(NNG_LIBS) $(CURL_LIBS) $(HTTP_LIBS) $(TLS_LIBS) $(COMMON_LIBS)

$(TRAINING)/profile: $(TRAINING)/anneal-server net/package/train.sh net/package/training.txt
	@sh net/package/deps/packages.sh redis-tools
	$(call run,training run)find $(TRAINING) -name '*.gcda' -delete && sh net/package/train.sh $< && touch $@

$(BUILD)/anneal-inspect: $(call obj,$(PERSIST) $(INSPECT))
	$(call run,link $@)$(CC) $(LDFLAGS) $(filter %.o,$^) -o $@ $(CURL_LIBS) $(LDLIBS)

include test/programs.mk test/tests.mk test/bench/bench.mk net/package/package.mk

.PHONY: help programs program-deps run demo test clean libraries nng-library raft-library help-all always
-include $(shell find $(OBJ) $(if $(IS_GUIDED),$(TRAINING)) $(COUNTED)/obj $(FUZZ)/obj -name '*.d' 2>/dev/null)
