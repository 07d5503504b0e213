"""The image, and a Kubernetes to run it in. All of it listens in a network namespace of the tests' own, which has no way out."""
import os
import pathlib
import re
import subprocess
import sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "integration"))

from control import ROOT, TOOLS, ControlPlane, run  # noqa: E402
from image import Image  # noqa: E402
from kubelet import Kubelet  # noqa: E402
from network import Network  # noqa: E402

NO_MICROMAMBA = 77


@pytest.fixture(scope="session")
def version():
    return re.search(r'ANNEAL_VERSION "(.*)"', (ROOT / "core/version.h").read_text())[1]


@pytest.fixture(scope="session")
def tools():
    done = subprocess.run(["sh", "net/package/deps/conda.sh", TOOLS, "kubernetes-helm", "kubernetes-server", "kubernetes-client", "etcd"],
                          cwd=ROOT, timeout=1800)
    if done.returncode == NO_MICROMAMBA:
        pytest.skip("Helm and Kubernetes come from conda-forge, which needs micromamba")
    done.check_returncode()


@pytest.fixture(scope="session")
def image(tmp_path_factory, version):
    if os.geteuid() or subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, timeout=60).returncode:
        pytest.skip("containers need root, and namespaces")
    if os.environ.get("SAN"):
        pytest.skip("the image is not built with sanitizers")
    build = os.environ.get("BUILD", "build")
    run("make", "image", f"BUILD={build}", cwd=ROOT)
    return Image(ROOT / build / f"anneal-{version}.oci.tar", tmp_path_factory.mktemp("image"))


@pytest.fixture(scope="module")
def network(image):
    """Packages cannot be installed while this lasts."""
    with Network() as made:
        yield made


@pytest.fixture(scope="module")
def kube(tools, network, tmp_path_factory):
    with ControlPlane(tmp_path_factory.mktemp("control")) as made:
        yield made


@pytest.fixture
def kubelet(kube, network, image, tmp_path):
    """Runs the pods of a new namespace."""
    with Kubelet(kube, kube.new_namespace(), network, image, tmp_path) as made:
        yield made
