"""Three members in their surroundings, inside a sandbox. n1 leads, and only outages affect n3.

    127.0.1.N   member N               127.0.4.N   the balancer, for client N
    127.0.2.N   the same without TLS   127.0.5.N   advertised behind a balancer, and out of reach
    127.0.3.N   the same, by a relay   127.1.M.N   peer N as member M dials it, so that each link can be cut
    127.0.6.N   a cluster of its own
"""

import collections
import contextlib
import shutil
import time
from dataclasses import dataclass
from pathlib import Path

from harness import ENVIRONMENT, Group, Member, eventually
from world.sandbox import sh

from .balancers import FRONTS, PORT
from .history import TIMEOUT
from .network import ONE_NAME, NameServer, dropping, name_of, relay

NUMBERS = 1, 2, 3
ROUND_TRIPS = {2: 0.04, 3: 0.15}


@dataclass(frozen=True)
class Surroundings:
    names: bool = False
    tls: bool = False
    distant: bool = False
    balancer: type | None = None
    keep_alive: bool = True
    client_certificate: bool = False
    password: bool = False
    relayed: bool = False  # the links of the clients and of n1, so that a fault can slow them down
    stay_at: tuple = ()  # the only members that the clients use; the relays of all but the first refuse until the fault
    endpoints: tuple = ()  # the clients' hosts, in place of the members'
    one_name: bool = False  # stands for all of those
    ttl: float = 0  # in place of --ttl
    timeout: float = TIMEOUT


class Site(Group):
    """It needs no cleanup: its processes and files end with the sandbox."""

    def __init__(self, surroundings, ttl):
        self.surroundings, self.ttl, self.directory = surroundings, ttl, Path("/run/site")
        self.directory.mkdir()
        super().__init__([Member(f"n{number}", self.directory, f"127.0.1.{number}") for number in NUMBERS])
        sh("ip", "link", "set", "lo", "up")
        self.dns = NameServer(self.directory)
        self.plain = [Member(f"n{number}", self.directory, f"127.0.2.{number}") for number in NUMBERS]
        self.token, self.headers, self.variables, self.lasting = "", {}, {}, contextlib.ExitStack()
        self.advertised = [f"127.0.{5 if surroundings.balancer else 1}.{number}" for number in NUMBERS]
        if surroundings.distant:
            for number, round_trip in ROUND_TRIPS.items():
                self.advertised[number - 1] = f"127.0.3.{number}"
                relay((f"127.0.3.{number}", PORT), (f"127.0.1.{number}", PORT), round_trip)
        backends = self.set_up_relays() if surroundings.relayed else self.endpoints.split(",")
        self.entrances = list(FRONTS.values()) if surroundings.balancer else self.advertised
        for number, member in enumerate(self.members, 1):
            self.configure(number, member)
        if surroundings.tls:
            self.set_up_tls()
        self.start()
        for member in self.plain:
            eventually("the endpoints are published",
                       lambda: all(each["endpoint"] for each in member.request("GET", "/v1/members").json()["members"]))
        if surroundings.password:
            self.set_up_users()
        if surroundings.balancer:
            self.lasting.enter_context(dropping(self.advertised[:2]))  # the third refuses connections
            self.balancer = surroundings.balancer(self.directory, backends, surroundings)
            self.balancer.restart()
        self.endpoints_given = collections.deque(surroundings.endpoints)
        for host in surroundings.endpoints:
            if host.startswith("127.0.6."):
                stray = Member(f"stray{host[-1]}", self.directory, host)
                stray.flags = [*stray.flags, "--http-hosts", ONE_NAME]
                Group([stray]).start()
        self.dns.pool = surroundings.endpoints
        self.lead(self.members[0])

    @property
    def endpoints(self):
        return ",".join(member.address for member in self.plain)

    def healthy(self):
        return self.plain[2].request("GET", "/v1/kv/none", headers=self.headers).status == 404

    def host(self, address):
        return name_of(address) if self.surroundings.names else address

    def set_up_relays(self):
        """Returns the addresses that lead to the members."""
        self.client_links = {to: relay((f"127.0.3.{to}", PORT), (f"127.0.1.{to}", PORT)) for to in NUMBERS}
        self.leaders_links = {to: relay((f"127.1.1.{to}", 4710 + to), (f"127.0.1.{to}", 4710 + to)) for to in (2, 3)}
        for number in self.surroundings.stay_at[1:]:
            self.client_links[number].refuses = True
        if not self.surroundings.balancer:
            self.advertised = [f"127.0.3.{number}" for number in NUMBERS]
        return [f"127.0.3.{number}:{PORT}" for number in NUMBERS]

    def configure(self, number, member):
        relayed = self.surroundings.relayed
        way = "127.0.1" if relayed and number != 1 else f"127.1.{number}"
        hosts = self.replace(f"{member.name}.hosts", "".join(f"{way}.{to} peer{to}\n" for to in NUMBERS))
        # With a session, and so a share of the processors, that busy clients cannot take.
        member.wrapper = ["setsid", "unshare", "-m", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', hosts]
        member.peer_address = f"127.0.1.{number}:{4710 + number}" if relayed else f"0.0.0.0:{4710 + number}"
        member.flags = ["--initial-cluster", ",".join(f"n{each}=peer{each}:{4710 + each}" for each in NUMBERS),
                        "--listen-plain", self.plain[number - 1].address, "--peer-tls-mode", "off",
                        "--heartbeat-ms", "100", "--election-ms", str(max(500, round(self.ttl * 50))),
                        "--advertise-client", f"{self.host(self.advertised[number - 1])}:{PORT}",
                        "--http-hosts", ",".join([ONE_NAME, *map(name_of, FRONTS.values())])]

    def set_up_tls(self):
        """Two authorities, `old` and `new`. Everybody starts with a certificate of the old one, and trusts both."""
        hosts = ",".join(map(self.host, self.entrances))
        for authority in self.directory / "old", self.directory / "new":
            self.coordctl("cert", "init", str(authority))
            self.coordctl("cert", "issue", str(authority), "--host", hosts, "--member", "n1,n2,n3", "--user", "app")
        both = self.read("old/ca.crt") + self.read("new/ca.crt")
        used = shutil.copytree(self.directory / "old", self.directory / "used")
        self.replace("used/ca.crt", both)
        self.replace("balancer.pem", self.read("old/n1.crt") + self.read("old/n1.key"))
        self.variables["COORDCTL_TLS_CA"] = self.replace("both.crt", both)
        if self.surroundings.client_certificate:
            self.variables |= {"COORDCTL_TLS_CERT": f"{used}/app.crt", "COORDCTL_TLS_KEY": f"{used}/app.key"}
        for member in self.members:
            member.flags += ["--tls-ca", f"{used}/ca.crt", "--tls-cert", f"{used}/{member.name}.crt",
                             "--tls-key", f"{used}/{member.name}.key"]

    def set_up_users(self):
        for user in "root", "app":
            self.set_password(user, "first")
        self.coordctl("auth", "enable")
        self.token = self.call("POST", "/v1/login", {"user": "root", "password": "first"})["token"]
        self.headers = {"Authorization": f"Bearer {self.token}"}
        self.variables |= {"COORDCTL_USER": "app", "COORDCTL_PASSWORD_FILE": self.replace("password", "first")}

    def set_password(self, user, password):
        command = "user", "add", user, "--ensure", "--role", "admin", "--password-stdin"
        eventually("the password is set", lambda: self.coordctl(
            *command, stdin=password, check=False, environment={"COORDCTL_TOKEN": self.token}).returncode == 0)

    def environment(self, client):
        known = [self.advertised[number - 1] for number in self.surroundings.stay_at or NUMBERS]
        self.endpoints_given.rotate()  # each process gets another order
        addresses = [FRONTS[client]] if self.surroundings.balancer else self.endpoints_given or known
        endpoints = ",".join(f"{self.host(address)}:{PORT}" for address in addresses)
        if self.surroundings.one_name:
            endpoints = f"{ONE_NAME}:{PORT}"
        return ENVIRONMENT | self.variables | {"COORDCTL_ENDPOINTS": endpoints}

    def read(self, name):
        return (self.directory / name).read_text()

    def replace(self, name, text):
        """Writes a file atomically, and returns its path."""
        partial = self.directory / "partial"
        partial.touch(0o600)
        partial.write_text(text)
        return str(partial.replace(self.directory / name))

    def restore_without_n1(self, backup):
        members = "n2=peer2:4712,n3=peer3:4713"
        for member in self.members[1:]:
            shutil.rmtree(member.data)
            self.coordctl("snapshot", "restore", backup, "--data-dir", str(member.data), "--name", member.name,
                          "--initial-cluster", members)
            member.flags[member.flags.index("--initial-cluster") + 1] = members
            member.start()
        eventually("the restored cluster is healthy", self.healthy)

    def lead(self, member):
        eventually(f"{member.name} leads", lambda: self.call("GET", "/v1/leader").get("name") == member.name
                   or self.call("POST", "/v1/leader", {"to": member.name}).get("name") == member.name)

    def call(self, method, target, body=None):
        """Repeats a request at n3 until the cluster responds. Returns the JSON, also of an error."""
        def attempt():
            while not self.members[2].running():
                time.sleep(0.2)
            response = self.plain[2].request(method, target, body, self.headers)
            return response if response.status < 500 and response.status != 429 else time.sleep(0.1)
        return eventually(f"the cluster responds to {method} {target}", attempt, 120).json()
