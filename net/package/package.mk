# Packages, and the generated pages of the manual. The Makefile includes this file.
PREFIX  ?= /usr/local

##@ Packages
install: programs $(BUILD)/anneal-sim $(BUILD)/anneal-maelstrom ## install the programs into /usr/local; PREFIX=... DESTDIR=...
	install -D -m 755 $(BUILD)/anneal-server $(DESTDIR)$(PREFIX)/bin/anneal-server
	install -D -m 755 $(BUILD)/anneal-inspect $(DESTDIR)$(PREFIX)/bin/anneal-inspect
	install -D -m 755 $(BUILD)/anneal-sim $(DESTDIR)$(PREFIX)/bin/anneal-sim
	install -D -m 755 $(BUILD)/anneal-maelstrom $(DESTDIR)$(PREFIX)/bin/anneal-maelstrom

# The package has a build of its own, with the hardening that is usual in Debian.
DEB     := build/deb
deb: program-deps ## build a Debian package into build/; one from Debian 12 installs on 13 too
	@sh net/package/deps/packages.sh dpkg-dev
	@$(MAKE) --no-print-directory -j$(JOBS) BUILD=$(DEB) SAN= OPT="-O2 -fstack-protector-strong -fstack-clash-protection" \
	    CPPFLAGS=-D_FORTIFY_SOURCE=2 LINK=-Wl,-z,relro,-z,now,--as-needed programs $(DEB)/describe
	@BUILD=$(DEB) OUT=build VERSION=$(VERSION) NNG=$(NNG) HEADERS=$(HEADERS) sh net/package/debian/build.sh

image: deps ## build an OCI image with buildah
	@$(MAKE) --no-print-directory -j$(JOBS) $(BUILD)/anneal-server $(BUILD)/anneal-inspect
	@BUILD=$(BUILD) VERSION=$(VERSION) sh net/package/image/build.sh

##@ Generated pages of the manual
docs: commands metrics options ## write all three lists

commands: $(BUILD)/anneal-server ## write the list of commands, net/docs/commands.md
	@$< --commands >net/docs/commands.md

metrics: $(BUILD)/anneal-server ## write the list of metrics, net/docs/metrics.md
	@$< --metrics >net/docs/metrics.md

options: $(BUILD)/describe ## write the list of options, net/docs/options.md
	@$< markdown >net/docs/options.md

$(BUILD)/describe: $(call obj,net/package/describe.c)
	$(call run,link $@)$(CC) $(LDFLAGS) $^ -o $@

.PHONY: install deb image docs commands metrics options
