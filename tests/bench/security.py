"""TLS and access control for a benchmark's cluster: the same certificates, users and rights in Coord and etcd."""

import base64
import json
import ssl
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from harness import BIN, Cluster, eventually, free_port
from reference import Etcd, EtcdMember

LOGINS = ("certificate", "password")
PREFIX = "bench"  # the users may read, write and lock only names that begin with it


class Security:
    """The credentials of the ordinary users user1, user2 and so on, who log in by one of the LOGINS. They serve any
    number of clusters. The files last as long as this object."""

    password = "a password for the benchmark"  # of every user, if they log in by password

    def __init__(self, login: str, users: int, members: int = 3, hosts: Sequence[str] = (),
                 binaries: Path = BIN) -> None:
        """The members are on loopback, unless `hosts` lists their addresses."""
        self.login = login
        self.users = [f"user{number}" for number in range(1, users + 1)]
        self._temporary = tempfile.TemporaryDirectory(prefix="coord-bench-")
        self.folder = Path(self._temporary.name) / "pki"
        self.ca = self.folder / "ca.crt"
        holders = ["root", *(self.users if login == "certificate" else [])]
        listed = ",".join(f"n{number}={host}" for number, host in enumerate(hosts or ["127.0.0.1"] * members, 1))
        subjects = ["--member", listed, "--user", ",".join(holders)]
        for command in ["init", str(self.folder)], ["issue", str(self.folder), *subjects]:
            subprocess.run([binaries / "coordctl", "cert", *command], check=True, capture_output=True)

    def certificate(self, name: str) -> Path:
        return self.folder / f"{name}.crt"

    def key(self, name: str) -> Path:
        return self.folder / f"{name}.key"

    def require_tls(self, cluster: Cluster) -> None:
        """On the client and peer ports, before the start. The cluster's own requests then come from root."""
        def files(name: str, ca: str = "tls-ca", certificate: str = "tls-cert", key: str = "tls-key") -> list[str]:
            return [f"--{ca}={self.ca}", f"--{certificate}={self.certificate(name)}", f"--{key}={self.key(name)}"]
        cluster.ctl_flags = files("root")
        for member in cluster.members:
            member.url = f"https://{member.address}"
            member.tls = ssl.create_default_context(cafile=self.ca)
            member.tls.load_cert_chain(self.certificate("root"), self.key("root"))
            if not isinstance(member, EtcdMember):
                member.flags += files(member.name)
                continue
            # On a TLS port that it shares with HTTP, etcd serves gRPC through Go's slower HTTP/2 server.
            member.http_address = f"{member.address.split(':')[0]}:{free_port()}"
            peer_url = f"https://{member.peer_address}"
            member.flags += [f"--listen-peer-urls={peer_url}", f"--initial-advertise-peer-urls={peer_url}",
                             f"--initial-cluster={cluster.member_list.replace('http:', 'https:')}",
                             *files(member.name, "peer-trusted-ca-file", "peer-cert-file", "peer-key-file"),
                             "--peer-client-cert-auth", f"--listen-client-http-urls=https://{member.http_address}"]
            trust, *own = files(member.name, "trusted-ca-file", "cert-file", "key-file")
            # With a CA, etcd refuses every client that has no certificate.
            member.flags += [*own, trust, "--client-cert-auth"] if self.login == "certificate" else own

    def enable_access_control(self, cluster: Cluster) -> None:
        """After the start. Both systems serve etcd's JSON gateway, which is quicker than a process for each user."""
        connection = cluster.leader().connect()

        def call(path: str, **body: object) -> None:
            connection.request("POST", f"/v3/auth/{path}", json.dumps(body))
            answer = (response := connection.getresponse()).read()
            assert response.status == 200, f"{path}: {answer.decode()}"
        if isinstance(cluster, Etcd):
            begin, end = (base64.b64encode(each.encode()).decode() for each in (PREFIX, PREFIX + "\x7f"))
            call("role/add", name="root")
            call("role/add", name="bench")
            call("role/grant", name="bench", perm={"permType": "READWRITE", "key": begin, "range_end": end})
        else:
            eventually("the cluster supports roles",
                       lambda: cluster.coordctl("role", "add", "bench", "--ensure", check=False).returncode == 0)
            cluster.coordctl("role", "allow", "bench", "read,write,lock", PREFIX, "--prefix")
            cluster.coordctl("role", "allow", "bench", "read,write", f"_coord/zk/{PREFIX}", "--prefix")
        password = self.password if self.login == "password" else ""
        for user in "root", *self.users:
            call("user/add", name=user, password=password, options={"no_password": not password})
            call("user/grant", user=user, role="root" if user == "root" else "bench")
        call("enable")
        connection.close()
