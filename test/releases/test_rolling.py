"""A cluster of the last release, with voters and users, goes to today's program node by node under load, and back."""
import subprocess

import groups
import pytest
import voters
from loads import FeatureLoad
from nodes import Nodes, inspector_of
from servers import NO_DISK, SERVER, agree, connected, until
from stores import checkpointed, flushed, on_directory, wipe

VOTERS = 3
OPTIONS = ["--acl-replicate", "yes", *voters.RULE, *voters.PATIENT, "--threads", "2",
           "--evicted-reads-ms", "60000", "--evicted-writes-ms", "60000", "--shutdown-timeout", "60"]


class Rolling(Nodes):
    def __init__(self, old, features, folder):
        self.features, self.users = features, ["default"]
        self.names = list("aabb" if "groups" in features else "aaa")
        own = {i: self.options_of(i, folder) for i in range(len(self.names))}
        super().__init__(old, len(own), *OPTIONS, own=own)

    def options_of(self, i, folder):
        options = {"log": ["--appendonly", "yes"],
                   "store": on_directory(folder / "store", interval_ms=500),
                   "ssd": ["--maxmemory", "256mb", "--ssd-dir", f"{folder}/ssd{i}", "--ssd-max-size", "256mb"],
                   "groups": ["--group", self.names[i], "--groups", "2"]}
        return ["--voter", "yes"] * (i < VOTERS) + [*NO_DISK] + [word for feature in self.features for word in options[feature]]

    def text_clients(self):
        return [groups.client(self, i) for i in range(len(self.nodes))]

    def by_group(self):
        clients = self.clients()
        return [[c for c, name in zip(clients, self.names) if name == group] for group in sorted(set(self.names))]

    def settle(self):
        """Waits for all that net/docs/upgrading.md asks for between two nodes."""
        for members in self.by_group():
            connected(members)
        for client in self.text_clients():
            until(lambda: voters.status(client)["decided_voters_up"] == VOTERS and voters.status(client)["decided_available"])
            if "groups" in self.features:
                until(lambda: [row["nodes-up"] for row in groups.overview(client).values()] == [2, 2] and groups.answers(client))

    def add_user(self, i, name):
        clients = self.clients()
        clients[i].execute_command("ACL", "SETUSER", name, "on", ">secret", "~*", "+@all")
        self.users.append(name)
        until(lambda: all(sorted(client.acl_users()) == sorted(self.users) for client in clients))

    def write_files(self, i):
        """The next program on this node then finds cold values and a checkpoint."""
        client = self.clients()[i]
        if "ssd" in self.features:
            until(lambda: client.execute_command("DEBUG", "EVICT") >= 0 and client.info("ssd")["ssd_keys"])
        if "log" in self.features:
            voters.retried(client.save, errors=["in progress"])

    def move_slots(self):
        """Each group gives and takes."""
        clients = self.text_clients()
        for command in ["DRAIN", "a"], ["REBALANCE"]:
            assert groups.plan(clients[0], *command) == groups.SLOTS // 2
            groups.settle(clients)

    def roll(self, binary, load, moves=False):
        for i in range(len(self.nodes)):
            load.goes_on()
            self.write_files(i)
            load.goes_on()
            self.replace(i, binary)
            self.settle()
            self.add_user(i, f"user{len(self.users)}")
            if "ssd" in self.features:  # peers would hide files that the node cannot read
                until(lambda: self.clients()[i].info("ssd")["ssd_found_keys"])
            if moves and i == 1:  # the two groups run different programs now
                self.move_slots()
        load.goes_on()

    def check(self, load):
        for members in self.by_group():
            agree(members)
        for client in self.clients():
            load.check(client)
            until(lambda: sorted(client.acl_users()) == sorted(self.users))
            info = client.info("everything")
            assert (info["gossip_audit_mismatches"], info.get("ssd_damaged", 0)) == (0, 0)


@pytest.mark.parametrize("features", ["log store ssd groups", ""], ids=lambda words: words or "memory")
def test_no_write_is_lost_on_the_way_forth_and_back(old, features, tmp_path):
    with Rolling(old, features.split(), tmp_path) as cluster:
        cluster.settle()
        cluster.add_user(0, "app")
        with FeatureLoad(cluster.ports) as load:
            cluster.roll(SERVER, load, moves="groups" in features)
            cluster.roll(old, load)
        cluster.check(load)


@pytest.mark.parametrize("features", ["log ssd", "store"])
def test_the_last_release_starts_from_the_files_of_todays_program_alone(old, features, tmp_path):
    """All nodes stop, so no peer can make up for what the release cannot read."""
    with Rolling(old, features.split(), tmp_path) as cluster:
        cluster.settle()
        cluster.add_user(0, "app")
        with FeatureLoad(cluster.ports) as load:
            cluster.roll(SERVER, load)
            clients = cluster.clients()
            for i in range(len(clients)):
                cluster.write_files(i)
            if features == "store":
                checkpointed(clients[0])
            load.goes_on()
        agree(clients)
        if features == "store":
            flushed(*clients)
            clients[0].set("q:last", 1)
            dump = [inspector_of(old), f"file://{tmp_path}/store", "dump"]
            until(lambda: b"q:last" in subprocess.run(dump, capture_output=True, timeout=60).stdout)
        for i, node in enumerate(cluster.nodes):
            assert node.stop() == 0
            if features == "store":
                wipe(cluster, i)
        for i in range(len(cluster.nodes)):
            cluster.start(i, binary=old, loaded=False)
        cluster.settle()
        cluster.check(load)
