"""The clusters in kept/COMMIT. Each has a folder there, with the directories of its nodes (n0, n1, ...) and its object store."""
import pathlib
import shutil

from servers import Cluster, free_port
from stores import on_directory

KEPT = pathlib.Path(__file__).resolve().with_name("kept")
KEY = "ab" * 32
COMMON = ["--shards", "4", "--appendonly", "yes", "--acl-replicate", "yes",
          "--evicted-reads-ms", "60000", "--evicted-writes-ms", "60000", "--decided-timeout-ms", "60000"]
SSD = "--maxmemory 64mb --ssd-dir {node}/ssd --ssd-max-size 64mb"
VOTER = ["--voter", "yes", "--decided-keys", "match * except page:*"]

# The options of each node
CLUSTERS = {
    "alone": [["--object-store-key-file", "{key}"]],
    "voters": [VOTER] * 3,
    "ssd": [SSD.split()],
    "ssd-encrypted": [SSD.split() + ["--ssd-key-file", "{key}"]],
    "groups": [["--group", "a"], ["--group", "b"]],
    # From 64a174d5 on
    "receipts": [["--groups", "2", "--group", name] for name in "aab"],
    "regions": [["--region", "east"], ["--region", "west"]],
    "restored-voters": [["--voter", "yes"]] * 3 + [[]],
    "saved": [["--appendonly", "no", "--save", "3600 1"]],
    "warm": [["--appendonly", "no", *SSD.split()]],
    "cut-load": [[]],
    # From ce438d6e on
    "awaited-load": [[], []],
    "cut-rename": [[]],
    "transaction": [[]],
    # From b61b7eda on
    "long-image": [["--maxmemory", "32mb"]],
}


class KeptCluster(Cluster):
    def __init__(self, name, *options, copied=(), has_store=False, **more):
        """copied: the kept folders that this one begins with."""
        self.name, self.copied, self.has_store = name, copied, has_store
        self.cluster_ports = [free_port() for _ in CLUSTERS[name]]
        super().__init__(len(CLUSTERS[name]), *COMMON, *options, memcached=True, awaits_peers=False, **more)

    def start(self, i, *options):
        """Does not wait until the node has loaded, since it may need the others for that."""
        home = pathlib.Path(self.dir)
        if not any(self.nodes):
            (home / "key").write_text(KEY)
            for folder in self.copied:
                shutil.copytree(folder, home / folder.name)
        own = [word.format(node=home / f"n{i}", key=home / "key") for word in CLUSTERS[self.name][i]]
        own += on_directory(home / "store") * self.has_store
        return super().start(i, *own, *options, "--cluster-client-port", str(self.cluster_ports[i]), loaded=False)

    def restart(self):
        for node in self.nodes:
            assert node.stop() == 0
        for i in range(len(self.nodes)):
            self.start(i)
