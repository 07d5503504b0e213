# Benchmarks. The Makefile includes this file.
BENCH_PACKAGES := python3 redis-server redis-tools memcached gnuplot-nox util-linux valgrind webdis wrk

##@ Benchmarks of one node
bench: bench-deps $(BUILD)/anneal-server $(BUILD)/test/bench/seen $(BUILD)/test/bench/users ## measure CPU time, latency and memory beside Redis, Valkey and memcached; ROUNDS=5 ONLY=set,get,seen,users,rest PEERS=redis BESIDE=another anneal-server RATE=10000 TIME=2 NODES=1 INSTRUCTIONS=no
	@BUILD=$(BUILD) ROUNDS=$(ROUNDS) ONLY=$(ONLY) PEERS=$(PEERS) BESIDE=$(BESIDE) RATE=$(RATE) TIME=$(TIME) NODES=$(NODES) INSTRUCTIONS=$(INSTRUCTIONS) $(PYTHON) -B test/bench/bench.py

bench-instructions: $(BUILD)/anneal-server ## instructions of common commands, with and without an expiry; BESIDE=another anneal-server
	@sh net/package/deps/packages.sh valgrind
	@$(PYTHON) -B test/bench/instructions.py $< $(BESIDE)

bench-ping: $(BUILD)/test/bench/ping ## CPU per PING of the front end and of redis-server
	sh test/bench/ping.sh $(BUILD)

bench-tls: $(BUILD)/anneal-server ## CPU for a command with TLS, beside Redis; memory for a client that has not logged in; ROUNDS=6
	@BUILD=$(BUILD) ROUNDS=$(ROUNDS) $(PYTHON) -B test/bench/tls.py

bench-pauses: $(BUILD)/anneal-server $(BUILD)/test/bench/holds.so ## how long commands and background tasks hold up other clients, beside Redis; ONLY=zset,expiry SIZE=1000000 PAUSES_ARGS=--places
	@ANNEAL_SERVER=$< $(PYTHON) -B test/bench/pauses.py $(BUILD)/test/bench/holds.so $(if $(ONLY),--only $(ONLY)) $(if $(SIZE),--size $(SIZE)) $(PAUSES_ARGS)

bench-watched: $(BUILD)/anneal-server ## what /metrics and the dashboard cost; used_memory beside the growth of the process
	@$(PYTHON) -B test/bench/watched.py

bench-durable: $(BUILD)/anneal-server ## what logs, object stores, restarts, checkpoints and recoveries cost; ROUNDS=3 ONLY=store,always,restart,space,latency,history,peak,ssd,bulk
	@ROUNDS=$(ROUNDS) ONLY=$(ONLY) $(PYTHON) -B test/bench/durable.py
	@sh net/package/deps/conda.sh build/conda/seaweedfs seaweedfs || [ $$? = 77 ]
	@BUILD=$(BUILD) ROUNDS=$(ROUNDS) ONLY=$(ONLY) $(PYTHON) -B test/bench/recovery.py

bench-overheads: bench-deps $(if $(BINARY),,$(BUILD)/anneal-server) ## memory of a checkpoint under writes, and bytes of a session between regions, beside Redis; BINARY=...
	@ANNEAL_SERVER=$(or $(BINARY),$(BUILD)/anneal-server) $(PYTHON) -B test/bench/overheads.py

bench-moving: $(BUILD)/anneal-server ## how fast ANNEAL IMPORT loads a snapshot, beside a replica of Redis
	@$(PYTHON) -B test/bench/moving.py

##@ Benchmarks of memory and eviction
bench-memory: $(BUILD)/test/bench/memory ## what a key costs in bytes and time; MEMORY_ARGS="keys name value cut"
	@$< $(MEMORY_ARGS)

bench-footprint: $(BUILD)/anneal-server ## resident bytes of keys with flags or a tag, and of threads
	@$(PYTHON) -B test/bench/footprint.py

bench-fields: bench-deps $(BUILD)/anneal-server ## bytes for the expiry of a field, beside Redis and Valkey; PEERS=redis FIELDS=500000
	@$(PYTHON) -B test/bench/field_bytes.py

bench-timed: $(BUILD)/test/bench/timed ## bytes of keys with an expiry
	@$<

bench-ranked: $(BUILD)/test/bench/ranked ## the order of sorted sets beside a skip list like that of Redis; RANKED_ARGS=items
	@$< $(RANKED_ARGS)

bench-hits: $(if $(BINARY),,$(BUILD)/anneal-server) ## hit ratios and logouts of full servers, beside Redis; TRACES="FILE..." ONLY=traces,loads,visits HITS_ARGS="requests keys room" BINARY=...
	@ANNEAL_SERVER=$(or $(BINARY),$<) $(PYTHON) -B -u test/bench/hits.py $(HITS_ARGS) $(if $(ONLY),--only $(ONLY)) --traces $(TRACES)

bench-full: $(if $(BINARY),,$(BUILD)/anneal-server) ## hits, memory and speed of full nodes, beside Redis; ONLY=mixed,join,writes,peaks SITUATIONS=frozen,log MB=16 TIME=30 BINARY=...
	@ANNEAL_SERVER=$(or $(BINARY),$<) $(PYTHON) -B test/bench/full.py $(TIME) $(if $(ONLY),--only $(ONLY)) $(if $(MB),--mb $(MB)) $(if $(SITUATIONS),--situations $(SITUATIONS)) $(FULL_ARGS)

bench-ssd: $(if $(BINARY),,$(BUILD)/anneal-server) $(BUILD)/test/bench/cold ## values on an SSD: memory, restart, reads beside memcached's extstore, bytes written; ONLY=large,zipf,wear SIZE=10 (GB) ROUNDS=3 SSD_DIR=build BINARY=...
	@sh net/package/deps/packages.sh memcached
	@ANNEAL_SERVER=$(or $(BINARY),$<) $(PYTHON) -B -u test/bench/ssd.py $(BUILD)/test/bench/cold --dir $(or $(SSD_DIR),$(BUILD)) \
	    $(if $(ONLY),--only $(ONLY)) $(if $(SIZE),--size $(SIZE)) $(if $(ROUNDS),--rounds $(ROUNDS))

##@ Benchmarks of clusters
bench-sessions: session-deps ## run session libraries in three regions while links and nodes fail, beside Redis; needs root; ONLY=leaf,calm,loss,dead,partition,kill,restart TIME=30 BINARY=... SESSIONS_ARGS=--help
	@$(if $(BINARY),,$(MAKE) --no-print-directory -j$(JOBS) $(BUILD)/anneal-server)
	@ANNEAL_SERVER=$(or $(BINARY),$(BUILD)/anneal-server) $(PYTHON) -B -u test/bench/session_store.py $(if $(ONLY),--only $(ONLY)) $(if $(TIME),--seconds $(TIME)) $(SESSIONS_ARGS)

bench-caches: cache-deps ## count stale reads and hits of cache libraries in three regions, with and without cache-keys, beside Redis; needs root; ONLY=calm,partition,full,restart TIME=20 BINARY=... CACHES_ARGS=--help
	@$(if $(BINARY),,$(MAKE) --no-print-directory -j$(JOBS) $(BUILD)/anneal-server)
	@ANNEAL_SERVER=$(or $(BINARY),$(BUILD)/anneal-server) $(PYTHON) -B -u test/bench/cache_store.py $(if $(ONLY),--only $(ONLY)) $(if $(TIME),--seconds $(TIME)) $(CACHES_ARGS)

bench-ordered: application-deps ## queues, locks, streams and limiters in three regions without options, beside Redis; needs root; ONLY=times,calm,restart,kill,partition,instructions TIME=15 BINARY=... BESIDE=an earlier anneal-server ORDERED_ARGS=--help
	@$(if $(BESIDE),sh net/package/deps/packages.sh valgrind)
	@$(if $(BINARY),,$(MAKE) --no-print-directory -j$(JOBS) $(BUILD)/anneal-server)
	@ANNEAL_SERVER=$(or $(BINARY),$(BUILD)/anneal-server) $(PYTHON) -B -u test/bench/ordered.py $(if $(ONLY),--only $(ONLY)) $(if $(TIME),--seconds $(TIME)) \
	    $(if $(BESIDE),--beside $(BESIDE)) $(ORDERED_ARGS)

bench-deployed: bench-deps $(if $(BINARY),,$(BUILD)/anneal-server) ## three regions with TLS and a write-ahead log, beside Redis and Valkey; ONLY=load,get,getex,set,restart,rebuild ROUNDS=6 TURNS=1 SESSIONS=2000000 PEERS=redis,valkey,anneal-store BINARY=... BESIDE=...; or ONLY=steady TIME=3600
	@ANNEAL_SERVER=$(or $(BINARY),$(BUILD)/anneal-server) BESIDE=$(BESIDE) $(PYTHON) -B -u test/bench/deployed.py $(if $(ONLY),--only $(ONLY)) \
	    $(if $(PEERS),--peers $(PEERS)) $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(TURNS),--turns $(TURNS)) $(if $(SESSIONS),--sessions $(SESSIONS)) $(if $(TIME),--seconds $(TIME))

bench-shapes: bench-deps $(if $(BINARY),,$(BUILD)/anneal-server) ## memory and CPU time of hashes, sets, lists, streams, scripts and pages, beside Redis and Valkey; ONLY=hash,counts,set,ids,zset,list,board,queue,stream,limiter,page SETUPS=one,three,writers,single PEERS=redis,valkey ROUNDS=5 TURNS=2 REQUESTS=24000 SCALE=1 BINARY=... BESIDE=...
	@ANNEAL_SERVER=$(or $(BINARY),$(BUILD)/anneal-server) BESIDE=$(BESIDE) $(PYTHON) -B -u test/bench/shapes.py $(if $(ONLY),--only $(ONLY)) \
	    $(if $(SETUPS),--setups $(SETUPS)) $(if $(PEERS),--peers $(PEERS)) $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(TURNS),--turns $(TURNS)) \
	    $(if $(REQUESTS),--requests $(REQUESTS)) $(if $(SCALE),--scale $(SCALE))

bench-breadth: bench-deps $(if $(BINARY),,$(BUILD)/anneal-server) ## CPU time of about 290 commands and features through each interface, beside Redis, Valkey and memcached; ONLY=a regular expression SETUPS=one,three,ordered,leaf,http,memcached,features PEERS=redis,valkey TURNS=5 BINARY=... BESIDE=...
	@ANNEAL_SERVER=$(or $(BINARY),$(BUILD)/anneal-server) BESIDE=$(BESIDE) $(PYTHON) -B -u test/bench/breadth.py $(if $(ONLY),--only '$(ONLY)') \
	    $(if $(SETUPS),--setups $(SETUPS)) $(if $(PEERS),--peers $(PEERS)) $(if $(TURNS),--turns $(TURNS))

bench-wan: $(if $(BINARY),,$(BUILD)/anneal-server) ## logouts, catch-up, joins and leaves over far and full links, beside Redis; needs root; ONLY=idle,full,catch-up,join,leaves MBIT=5,50 TIME=20 BINARY=... WAN_ARGS=--help
	@ANNEAL_SERVER=$(or $(BINARY),$<) $(PYTHON) -B -u test/bench/wan.py $(if $(ONLY),--only $(ONLY)) $(if $(MBIT),--mbit $(MBIT)) $(if $(TIME),--seconds $(TIME)) $(WAN_ARGS)

bench-gossip: $(BUILD)/anneal-server ## bytes between two nodes: a hot key, idle with a million keys, after a partition, and between two regions
	@$(PYTHON) -B test/bench/gossip.py
	@$(PYTHON) -B test/bench/regions.py

bench-across: $(BUILD)/anneal-server ## how long a message, an item of a queue and an evicted value take from one node to another
	@$(PYTHON) -B test/bench/across.py

bench-peers: $(BUILD)/test/bench/peers ## frames to 1 to 8 peers, to each or to all at once: rate, latency, CPU
	$<

bench-repair: $(BUILD)/test/bench/repair ## bytes to catch up when the log no longer reaches back; REPAIR_ARGS="keys name value"
	@$< $(REPAIR_ARGS)

bench-starts: $(BUILD)/anneal-server $(BUILD)/test/unit/sim_years ## what old replica ids cost, on real nodes and on simulated ones; STARTS=1000 SIMULATED=10000
	@$(PYTHON) -B test/bench/starts.py
	@STARTS=$(or $(SIMULATED),10000) $(BUILD)/test/unit/sim_years

bench-decided: $(BUILD)/anneal-server $(BUILD)/test/bench/writers ## writes of three voters beside Redis and etcd; the pause after a kill; ONLY=writes,kills ROUNDS=3 TIME=3
	@sh net/package/deps/packages.sh redis-server etcd-server
	@ANNEAL_SERVER=$< ROUNDS=$(ROUNDS) ONLY=$(ONLY) TIME=$(TIME) $(PYTHON) -B test/bench/decided.py $(BUILD)/test/bench/writers

bench-locks: $(BUILD)/anneal-server ## how long a lock takes with far voters; needs root; RATE=5000 MBIT=50 TIME=10
	@ANNEAL_SERVER=$< RATE=$(RATE) MBIT=$(MBIT) TIME=$(TIME) $(PYTHON) -B test/bench/locks.py

bench-groups: $(if $(BINARY),,$(BUILD)/anneal-server) ## what groups save, and what forwarding and moves cost; ONLY=share,writes,forwarding,hot,moves ROUNDS=3 BINARY=...
	@ANNEAL_SERVER=$(or $(BINARY),$<) $(PYTHON) -B -u test/bench/grouped.py $(if $(ONLY),--only $(ONLY)) $(if $(ROUNDS),--rounds $(ROUNDS))

bench-maelstrom: $(BUILD)/anneal-maelstrom ## messages for each request of Maelstrom's broadcast, with 25 nodes that are 100 ms apart
	@$(PYTHON) -B test/maelstrom/cost.py --binary $<

bench-store-costs: $(BUILD)/test/unit/persist_archive_idle ## requests of three nodes to an object store in 30 days, and their price
	@$< costs

bench-deps: deps ## install the servers and tools that benchmarks need
	@sh net/package/deps/packages.sh $(BENCH_PACKAGES)
	@[ -x build/conda/valkey/bin/valkey-server ] || sh net/package/deps/conda.sh build/conda/valkey valkey-server || \
	    { echo "bench with Debian's Valkey, which is not the newest"; sh test/deps/valkey.sh build/valkey; }

newest-redis:
	@[ -x build/conda/redis/bin/redis-server ] || sh net/package/deps/conda.sh build/conda/redis redis-server || echo "bench with Debian's Redis, which is not the newest"
$(addprefix bench-,deps decided durable full groups moving ordered pauses ping sessions tls wan): | newest-redis

$(addprefix $(BUILD)/test/bench/,memory ranked repair timed): $(BUILD)/%: $(OBJ)/%.o $(call obj,$(LATTICE))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(LDLIBS)

$(addprefix $(BUILD)/test/bench/,cold seen users writers): $(BUILD)/%: $(OBJ)/%.o $(call obj,$(CORE))
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(LDLIBS)

$(BUILD)/test/bench/%: $(OBJ)/test/bench/%.o $(call obj,$(CORE) net/frontend/resp/parser.c net/frontend/server/server_epoll.c net/frontend/server/greeter_epoll.c net/frontend/server/sockets_posix.c $(wildcard net/dial/*.c) net/peers/peer_nng.c net/peers/keepalive_nng.c net/peers/endings_nng.c net/peers/closing_nng.c net/peers/pub_limit_nng.c net/peers/zeroing_nng.c net/peers/no_tls_nng.c net/peers/inbound_epoll.c net/peers/libc_compat.c)
	@mkdir -p $(@D)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@ $(NNG_LIBS) $(LDLIBS)

.PHONY: bench-store-costs bench bench-instructions bench-ping bench-tls bench-pauses bench-watched bench-durable bench-moving bench-memory bench-footprint \
    bench-fields bench-timed bench-ranked bench-hits bench-full bench-ssd bench-sessions bench-caches bench-deployed bench-wan bench-gossip bench-across \
    bench-breadth bench-overheads bench-ordered bench-shapes bench-peers bench-repair bench-starts bench-decided bench-locks bench-groups bench-maelstrom bench-deps newest-redis
