"""The members and certificates that all rows share. Each is made at its first use."""

import functools
import shutil
import ssl
import subprocess
import tempfile
import threading
from pathlib import Path

from harness import BIN, ENVIRONMENT, STEADY, Cluster

from .clients import secret

PASSWORD = secret(" only wé 'know#\" ")
CURVE = "ecparam", "-genkey", "-name", "prime256v1"
_making = threading.RLock()


def shared(make):
    """Calls the function once for each argument, for the row that comes first."""
    make = functools.cache(make)

    def get(*arguments):
        with _making:
            return make(*arguments)
    return get


class Pki:
    """The secured member trusts `ca`, which signed its own certificate, and `top`, which signed `middle`."""

    def __init__(self, folder):
        self.folder = folder
        self.coordctl("init", folder)
        self.coordctl("issue", folder, "--member", "n1=127.0.0.1", "--user", "app,root,guest")
        self.key, self.own, self.ca = secret(self.read("app.key")), self.read("app.crt"), self.read("ca.crt")
        self.top, self.other = self.by_openssl("top", None, *CURVE)[1], self.by_openssl("other", None, "genrsa")[1]
        self.middle = self.by_openssl("middle", "top", *CURVE)[1]
        self.stranger = self.by_openssl("user", "other", *CURVE)
        (folder / "trusted.crt").write_text(self.ca + self.top)

    def read(self, *names):
        return "".join((self.folder / name).read_text() for name in names)

    def coordctl(self, *arguments):
        subprocess.run([BIN / "coordctl", "cert", *arguments], env=ENVIRONMENT, check=True, capture_output=True)

    def openssl(self, *arguments, text=True):
        return subprocess.run(["openssl", *arguments], cwd=self.folder, check=True, capture_output=True,
                              text=text).stdout

    def issue(self, user):
        """Returns a new key and its certificate."""
        folder = Path(tempfile.mkdtemp(dir=self.folder))
        for name in "ca.crt", "ca.key":
            shutil.copy(self.folder / name, folder)
        self.coordctl("issue", folder, "--user", user)
        return secret(self.read(folder / f"{user}.key")), self.read(folder / f"{user}.crt")

    def by_openssl(self, name, authority, *generate):
        """The same for app, under the name "user". Any other name is that of a CA."""
        (self.folder / f"{name}.key").write_text(key := self.openssl(*generate))
        options = ["-CA", f"{authority}.crt", "-CAkey", f"{authority}.key"] if authority else []
        options += ["-subj", "/CN=app", "-addext", "basicConstraints=CA:FALSE"] if name == "user" else []
        certificate = self.openssl("req", "-x509", "-subj", f"/CN={name}", "-key", f"{name}.key", *options)
        (self.folder / f"{name}.crt").write_text(certificate)
        return key, certificate

    def server_context(self):
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cadata=self.ca)
        context.load_cert_chain(self.folder / "n1.crt", self.folder / "n1.key")
        context.verify_mode = ssl.CERT_OPTIONAL
        context.set_alpn_protocols(["http/1.1", "coord-rpc"])
        return context


class Stage:
    """Each member is a cluster of its own. It has that cluster's `id`, and an administrator's `coordctl`."""

    def __init__(self, stack):
        self.stack = stack
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="coord-test-")))

    @property
    @shared
    def pki(self):
        return Pki(self.folder / "pki")

    @property
    @shared
    def open(self):
        return self._start([], [])

    @property
    @shared
    def foreign(self):
        return self._start([], [])

    @property
    @shared
    def guarded(self):
        """Has the users of `secured`, but no TLS."""
        (file := self.folder / "password").write_text(PASSWORD)
        return self._add_users(self._start(["--first-admin=root", f"--first-admin-password-file={file}"],
                                           ["--user=root", f"--password-file={file}"]))

    @property
    @shared
    def secured(self):
        """Has TLS. The administrator app has PASSWORD and a `token`, and guest has no rights."""
        def flags(ca, name):
            return [f"--tls-{kind}={self.pki.folder}/{file}"
                    for kind, file in [("ca", f"{ca}.crt"), ("cert", f"{name}.crt"), ("key", f"{name}.key")]]
        return self._add_users(self._start([*flags("trusted", "n1"), "--first-admin=root"], flags("ca", "root")))

    def _start(self, flags, ctl_flags):
        cluster = Cluster(1, [*STEADY, *flags])
        cluster.ctl_flags = ["--timeout=20s", *ctl_flags]
        cluster.healthy = lambda: cluster.coordctl("put", "k", "v", check=False).returncode == 0
        member = self.stack.enter_context(cluster).members[0]
        member.coordctl, member.ctl_flags = cluster.coordctl, cluster.ctl_flags
        if "--tls" not in str(flags):
            member.id = member.request("GET", "/livez").headers["Coord-Cluster"]
        return member

    def _add_users(self, member):
        member.coordctl("user", "add", "app", "--role", "admin", "--password-stdin", stdin=PASSWORD)
        member.coordctl("user", "add", "guest", "--no-password")
        member.token = secret(subprocess.check_output(
            [BIN / "coordctl", f"--endpoints={member.address}", *(it for it in member.ctl_flags if "--tls" in it),
             "--timeout=20s", "--user=app", "login"], env=ENVIRONMENT | {"COORDCTL_PASSWORD": PASSWORD},
            text=True, stderr=subprocess.DEVNULL).strip())
        return member
