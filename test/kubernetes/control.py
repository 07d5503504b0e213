"""A real control plane of Kubernetes: etcd, the API server, and the controllers that the chart needs."""
import contextlib
import itertools
import json
import os
import pathlib
import secrets
import ssl
import subprocess
import urllib.request

from servers import until

ROOT = pathlib.Path(__file__).resolve().parents[2]
TOOLS = ROOT / "build/conda/kubernetes"
CHART = ROOT / "net/package/chart"
BOUNDED = ["timeout", "-k", "60", "1800"]  # whatever happens to the test
API = "https://127.0.0.1:6443"
CONTROLLERS = "statefulset,deployment,replicaset,job,endpointslice,disruption,serviceaccount,garbagecollector,pvc-protection"


def run(*command, **more):
    """Returns what the command prints. It must succeed."""
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, timeout=900, **more)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def end(process):
    process.terminate()
    process.wait()


def with_image(values):
    """Values for Helm, which reads them from its standard input."""
    return json.dumps({"image": "anneal:test", **values})


class ControlPlane(contextlib.ExitStack):
    def __init__(self, folder):
        super().__init__()
        self.folder, self.token, self.numbers = folder, secrets.token_hex(16), itertools.count()
        self.env = {"PATH": os.environ["PATH"], "HOME": str(folder), "KUBECONFIG": str(folder / "config")}

    def __enter__(self):
        try:
            self._start_all()
        except BaseException:
            self.close()
            raise
        return self

    def _start(self, program, *arguments):
        log = self.enter_context(open(self.folder / f"{program}.log", "w"))
        process = subprocess.Popen([*BOUNDED, TOOLS / "bin" / program, *arguments], cwd=self.folder, env=self.env, stdout=log, stderr=log)
        self.callback(end, process)

    def _start_all(self):
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "key.pem", "-out", "cert.pem", "-subj", "/CN=api",
            "-addext", "subjectAltName=IP:127.0.0.1", cwd=self.folder)
        self.tls = ssl.create_default_context(cafile=self.folder / "cert.pem")
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self.tls))
        (self.folder / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        (self.folder / "config").touch(0o600)
        (self.folder / "config").write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": API, "certificate-authority": "cert.pem"}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
        self._start("etcd", "--data-dir=etcd", "--unsafe-no-fsync", "--listen-client-urls=http://127.0.0.1:2379",
                    "--advertise-client-urls=http://127.0.0.1:2379", "--listen-peer-urls=http://127.0.0.1:2380")
        self._start("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
                    "--endpoint-reconciler-type=none", "--tls-cert-file=cert.pem", "--tls-private-key-file=key.pem",
                    "--token-auth-file=tokens", "--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/16",
                    "--service-account-issuer=test", "--service-account-key-file=key.pem", "--service-account-signing-key-file=key.pem")
        until(self._is_ready, 60)
        self._start("kube-controller-manager", "--kubeconfig=config", "--leader-elect=false", "--secure-port=0",
                    "--controllers=" + CONTROLLERS)
        self.kubectl("create", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "machine"}}))

    def _is_ready(self):
        with contextlib.suppress(OSError):
            return self.call("GET", "/readyz") == b"ok"

    def call(self, method, path, body=None):
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": "Bearer " + self.token, "Content-Type": kind}
        with self.opener.open(urllib.request.Request(API + path, body and json.dumps(body).encode(), headers, method=method),
                              timeout=60) as answer:
            return answer.read()

    def get(self, path):
        return json.loads(self.call("GET", path))

    def kubectl(self, *arguments, **more):
        return run(TOOLS / "bin/kubectl", *arguments, env=self.env, **more)

    def helm(self, *arguments, **more):
        return run(TOOLS / "bin/helm", *arguments, env=self.env, **more)

    def new_namespace(self):
        """The API server admits only pods of the Pod Security Standard "restricted" there."""
        name = f"test-{next(self.numbers)}"
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
        return name
