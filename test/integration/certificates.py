"""Certificates for tests, made by the program openssl."""
import pathlib
import ssl
import subprocess


class Authority:
    """Has signed `server` and `client`. NAME.crt and NAME.key are in the folder."""

    def __init__(self, folder):
        self.folder = pathlib.Path(folder)
        self.sign("ca", by=None, is_authority=True)
        self.sign("server", days=30)
        self.sign("client")

    def __getitem__(self, name):
        return str(self.folder / name)

    def openssl(self, *arguments):
        subprocess.run(["openssl", *arguments], cwd=self.folder, check=True, capture_output=True, timeout=60)

    def sign(self, name, by="ca", days=90, is_authority=False, names="IP:127.0.0.1"):
        self.openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}",
                     "-days", str(days), "-keyout", f"{name}.key", "-out", f"{name}.crt", "-addext", "subjectAltName=" + names,
                     "-addext", f"basicConstraints=critical,CA:{is_authority}".replace("True", "TRUE").replace("False", "FALSE"),
                     *(["-addext", "keyUsage=keyCertSign"] if is_authority else []),
                     *(["-CA", f"{by}.crt", "-CAkey", f"{by}.key"] if by else []))

    def server_options(self):
        return ["--tls-cert-file", self["server.crt"], "--tls-key-file", self["server.key"], "--tls-ca-cert-file", self["ca.crt"]]

    def tool_options(self):
        """For redis-cli and redis-benchmark."""
        return ["--tls", "--cacert", self["ca.crt"], "--cert", self["client.crt"], "--key", self["client.key"]]

    def context(self, name="client", version=None):
        """For a client with this certificate, or with none."""
        context = ssl.create_default_context(cafile=self["ca.crt"])
        if name:
            context.load_cert_chain(self[f"{name}.crt"], self[f"{name}.key"])
        if version:
            context.minimum_version = context.maximum_version = version
        return context
