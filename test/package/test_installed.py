"""The life of the package in bare systems. No systemd runs there, so the tests start the server as the service file says.
Times are printed, and not judged."""
import contextlib
import os
import pathlib
import re
import shutil
import subprocess
import sys
import time

import pytest

import bare

sys.path.append(str(bare.ROOT / "test/stress"))
from network import Namespaces  # noqa: E402

pytestmark = pytest.mark.skipif(os.getuid() != 0, reason="debootstrap and chroot need root")

# Runs before each script that needs a node. The node ends with the script, by SIGTERM.
SERVE = """
install -d -o anneal -g anneal /run/anneal
command=$(sed -n 's/^ExecStart=//p' /lib/systemd/system/anneal.service)
setpriv --reuid anneal --regid anneal --init-groups $command & server=$!
trap 'kill $server; wait $server' EXIT
timeout 60 sh -c 'until [ -s /run/anneal/anneal.pid ]; do sleep 0.05; done'
"""
NEWER = """
dpkg-deb -R /tmp/anneal.deb /tmp/newer
sed -i 's/^Version: .*/&+1/' /tmp/newer/DEBIAN/control
dpkg-deb -Znone -b /tmp/newer /tmp/newer.deb
"""


def served(system, script):
    return system.run(SERVE + script, alone=True).strip()


@pytest.fixture(params=["bookworm", "trixie"])
def system(request):
    if request.param == "bookworm" and not pathlib.Path("/etc/debian_version").read_text().startswith("12"):
        pytest.skip("only a package that was built on Debian 12 installs there")
    with bare.system(request.param) as system:
        shutil.copy(bare.deb(), system.root / "tmp/anneal.deb")
        before, services, began = system.packages(), system.enabled_services(), time.monotonic()
        system.run("apt-get update -qq; apt-get install -y -qq /tmp/anneal.deb redis-tools")
        assert served(system, "redis-cli set greeting hello") == "OK"
        took, added = time.monotonic() - began, [mb for name, mb in system.packages().items() if name not in before]
        print(f"\n{request.param}, the package: first SET after {took:.0f} s; {len(added)} packages of {sum(added):.0f} MB")
        assert system.enabled_services() == services
        yield system


def test_the_data_outlast_upgrade_removal_and_purge(system):
    system.run(NEWER + "echo 'maxmemory 1gb' >>/etc/anneal/anneal.conf; apt-get install -y -qq /tmp/newer.deb")
    assert served(system, "redis-cli get greeting; redis-cli config get maxmemory").split() == ["hello", "maxmemory", str(1 << 30)]
    for verb in "remove", "purge":
        system.run(f"apt-get {verb} -y -qq anneal; [ ! -e /usr/bin/anneal-server ]")
        assert (system.root / "etc/anneal").exists() == (verb == "remove")
        system.run("apt-get install -y -qq /tmp/newer.deb")
        assert system.run("stat -c '%U:%G %a' /etc/anneal/anneal.conf /var/lib/anneal") == "root:anneal 640\nanneal:anneal 750\n"
        assert served(system, "redis-cli get greeting") == "hello"
    assert '"greeting"' in system.run("anneal-inspect /var/lib/anneal dump")


def test_the_service_file_logrotate_and_the_sample_options_work(system):
    system.run("apt-get install -y -qq --no-install-recommends logrotate systemd")
    assert system.run("systemd-analyze verify --man=no anneal.service") == ""
    rotate = "logrotate --force /etc/logrotate.d/anneal\ntimeout 60 sh -c 'until [ -e /var/log/anneal/anneal.log ]; do sleep 0.05; done'\n"
    assert served(system, rotate + "redis-cli ping") == "PONG"
    assert "bye" in (system.root / "var/log/anneal/anneal.log").read_text()
    assert "clients on port" in (system.root / "var/log/anneal/anneal.log.1").read_text()

    options = "redis-cli config get '*'"
    before = served(system, options)
    system.run(r"sed -i -E '/^#(dir|logfile|pidfile|appendonly) /!s/^#([a-z])/\1/' /etc/anneal/anneal.conf")
    assert served(system, options) == before, "the sample's values are not the defaults"


def test_three_hosts_become_a_secure_cluster_with_one_command_and_one_copy_each(system):
    def ask(i, user, words):
        with network.inside(0):
            return system.run(f"REDISCLI_AUTH=$(cat /root/shop/{user}.password) redis-cli --tls --cacert /root/shop/ca.crt --user {user} "
                              f"-h {network.host(i)} -p 6380 {words} || true")

    def until(what):
        deadline = time.monotonic() + 120
        while not what():
            assert time.monotonic() < deadline, [(host.root / "var/log/anneal/anneal.log").read_text() for host in hosts]
            time.sleep(0.2)

    system.run("rm /var/lib/anneal/*")
    hosts = [bare.System(system.root.with_name(f"host{i}")) for i in range(3)]
    for host in hosts:
        subprocess.run(["cp", "-a", system.root, host.root], check=True)
    with contextlib.closing(Namespaces(3, 0)) as network, contextlib.ExitStack() as services:
        steps = system.run(f"anneal-server --init /root/shop eu={network.host(0)} us={network.host(1)} ap={network.host(2)} --sessions")
        copies = re.findall(r"scp -r /(\S+) (\S+):(\S+)", steps)
        assert [address for _, address, _ in copies] == [network.host(i) for i in range(3)]
        for i, (host, (source, _, target)) in enumerate(zip(hosts, copies)):
            shutil.copytree(system.root / source, host.root / "root" / target)
            host.run('cd; sudo() { "$@"; }; systemctl() { :; }\n' + re.search(r"sudo .*", steps)[0])
            (host.root / "serve").write_text(SERVE + "wait")
            with network.inside(i):
                services.enter_context(host.started("bash /serve"))
        until(lambda: all("peers_up:2" in ask(i, "admin", "info") and "PONG" in ask(i, "app", "ping") for i in range(3)))
        assert "OK" in ask(0, "app", "set sess:1 anna ex 600")
        until(lambda: "anna" in ask(2, "app", "get sess:1"))
        assert "NOPERM" in ask(1, "app", "flushall") and "no findings" in ask(1, "admin", "anneal doctor")
        with network.inside(0):
            assert "NOAUTH" in system.run(f"redis-cli --tls --cacert /root/shop/ca.crt -h {network.host(1)} -p 6380 get sess:1")
            assert "refused" in system.run(f"redis-cli -h {network.host(1)} ping || true")
        assert hosts[1].run("find /etc/anneal -type f -perm /007; ls /root /etc/anneal | grep -E 'ca.key|password|files' || true") == ""
