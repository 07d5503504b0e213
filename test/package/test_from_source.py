"""make run and make test in bare systems. Times are printed for net/docs/figures.md, and not judged."""
import os
import random
import socket
import time

import pytest

import bare

pytestmark = pytest.mark.skipif(os.getuid() != 0, reason="debootstrap and chroot need root")
MB_MAX = 310  # Debian 12 takes 266, and Debian 13 takes 302


def is_free(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) != 0


def first_port():
    """make run needs the network for apt, so its nodes share loopback with this machine."""
    while True:
        port = random.randrange(2000, 8990)
        if all(is_free(port + node + above) for node in range(3) for above in (0, 10000)):
            return port


def add_user(system):
    system.run("apt-get update -qq; apt-get install -y -qq sudo; rm /var/lib/apt/lists/*_*\n"
               "useradd --create-home ada; echo 'ada ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ada; chown -R ada /src")


@pytest.mark.parametrize("suite, user", [("bookworm", "root"), ("trixie", "ada")])
def test_make_run_serves_and_installs_little(suite, user):
    with bare.system(suite) as system:
        system.clone()
        system.add_compiler()
        if user != "root":
            add_user(system)
        before, services, port, began = system.packages(), system.enabled_services(), first_port(), time.monotonic()
        sudo = "sudo " * (user != "root")
        script = f"cd /src && {sudo}apt-get update -qq && {sudo}apt-get install -y -qq make && FIRST_PORT={port} make run"
        with system.started(f"runuser -u {user} -- sh -c '{script}'") as process:
            said = ""
            while "keys were there" not in said:
                line = process.stdout.readline()
                assert line, said
                said += line
            first_set = next(line for line in said.splitlines() if " SET " in line)
            assert system.run(first_set) == "OK\n"
            took, cpu = time.monotonic() - began, bare.cpu_seconds(process.pid)
            system.run(f"timeout 60 sh -c 'until redis-cli -p {port + 2} get greeting | grep -q hello; do sleep 0.1; done'")
        added = {name: mb for name, mb in system.packages().items() if name not in before}
        built = system.run("du -sm --si /src/build").split()[0]
        print(f"\n{suite}, make run as {user}: first SET after {took:.0f} s, {cpu:.0f} s of processors; "
              f"{len(added)} packages of {sum(added.values()):.0f} MB; {built} in build/")
        assert sum(added.values()) <= MB_MAX
        assert not {"redis-server", "memcached", "python3"} & set(added)
        assert system.enabled_services() == services
        assert not (system.root / "src/build/test").exists()
        system.run("cd /src; make program-deps; make install DESTDIR=/tmp/to -j$(nproc); /tmp/to/usr/local/bin/anneal-inspect --help")
        assert not (system.root / "src/build/test").exists()
        began = time.monotonic()
        last_line = system.run("cd /src; make test").splitlines()[-1]
        print(f"make test after that: {time.monotonic() - began:.0f} s, {last_line}")


@pytest.mark.parametrize("suite", ["bookworm", "trixie"])
def test_servers_that_tests_compare_with_are_neither_enabled_nor_started(suite):
    with bare.system(suite) as system:
        system.clone()
        services = system.enabled_services()
        names = system.run("sh /src/net/package/deps/packages.sh redis-server memcached; cat /proc/[0-9]*/comm").splitlines()
        assert {"redis-server", "memcached"} <= set(system.packages())
        assert not {"redis-server", "memcached"} & set(names)
        assert system.enabled_services() == services
        system.run("apt-get install -y -qq --reinstall redis-server memcached")  # as a later upgrade would
        assert system.enabled_services() == services
