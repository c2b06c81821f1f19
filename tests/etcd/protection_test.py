"""Each setting of etcd that protects is honoured by a running member, or refused before anything is stored."""

import base64
import http.client
import json
import os
import socket
import ssl
import struct
import subprocess
import tempfile
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

from as_etcd import ClusterAsEtcd, issue_certificates
from harness import BIN, eventually, free_port

TLS = "listen-client-urls=https://{client} cert-file=pki/n1.crt key-file=pki/n1.key "
CA = TLS + "trusted-ca-file=pki/ca.crt "
PEER_FILES = "peer-cert-file=pki/n1.crt peer-key-file=pki/n1.key peer-trusted-ca-file=pki/ca.crt "
PEER_TLS = PEER_FILES + "listen-peer-urls=https://{peer} initial-advertise-peer-urls=https://{peer} "
AES_128, AES_256, CHACHA = (f"ECDHE-ECDSA-{name}" for name in
                            ("AES128-GCM-SHA256", "AES256-GCM-SHA384", "CHACHA20-POLY1305"))
KEY = {"key": "YQ=="}


def context(name="root"):
    made = ssl.create_default_context(cafile="pki/ca.crt")
    if name:
        made.load_cert_chain(f"pki/{name}.crt", f"pki/{name}.key")
    return made


def dial(address):
    return socket.create_connection(address.split(":"), 30)


# --- Probes: each returns a function of the member ---


def post(path="/v3/kv/range", body=KEY, **headers):
    return lambda member: member.request("POST", path, body, headers).status


def get(path, **headers):
    return lambda member: member.request("GET", path, None, headers).status


def txn(prefix, count, size=1):
    def text(plain):
        return base64.b64encode(plain.encode()).decode()
    return post("/v3/kv/txn", {"success": [{"request_put": {"key": text(f"{prefix}{n}"), "value": text("v" * size)}}
                                           for n in range(count)]})


def answers(port, tls=False, name=None):
    def probe(member):
        address = member.ports[port]
        with closing(http.client.HTTPSConnection(address, context=context(name)) if tls else
                     http.client.HTTPConnection(address)) as connection:
            try:
                connection.request("GET", "/metrics")
                return connection.getresponse().status == 200
            except OSError:
                return False
    return probe


def shakes_hands(port, cipher=None, name="n2"):
    """By TLS 1.2 with that cipher, or by TLS 1.3."""
    def probe(member):
        offer = context(name)
        offer.minimum_version = offer.maximum_version = ssl.TLSVersion.TLSv1_2 if cipher else ssl.TLSVersion.TLSv1_3
        offer.set_ciphers(cipher or "DEFAULT")
        with dial(member.ports[port]) as plain:
            try:
                offer.wrap_socket(plain, server_hostname="127.0.0.1").close()
                return True
            except OSError:
                return False
    return probe


def enable_access_control(member):
    member.call("auth/user/add", name="root", password="secret")
    member.call("auth/role/add", name="root")
    member.call("auth/user/grant", user="root", role="root")
    member.call("auth/enable")


def with_token(pause):
    def probe(member):
        def fresh():
            header = {"Authorization": "Bearer " + member.call("auth/authenticate", name="root",
                                                               password="secret")["token"]}
            return get("/v1/status", **header)(member) == 200 and header
        header = eventually("a token works", fresh)
        time.sleep(pause)  # any use could renew it
        return get("/v1/status", **header)(member)
    return probe


def announced_streams(member):
    with dial(member.address) as connection, connection.makefile("rb") as frames:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0")
        return dict(struct.iter_unpack(">HI", frames.read(int.from_bytes(frames.read(9)[:3], "big"))))[3]


# The settings, and pairs of a probe and its result. A name in capitals is a variable in every form.
HONOURED = {
    "host-whitelist=good.example,127.0.0.1,::1": [
        (post(Host="good.example:2379"), 200), (post(Host="[::1]:2379"), 200), (post(Host="bad.example"), 403),
        (post(Host="localhost"), 403), (post(Host="127.0.0.2"), 403), (get("/metrics", Host="bad.example"), 403),
        (get("/v1/status", Host="good.example"), 200), (get("/v1/status", Host="localhost"), 403)],
    "host-whitelist=* cors=http://good.example enable-v2=false enable-pprof=false ALLOW_NONE_AUTHENTICATION=yes": [
        (post(Host="any.example"), 200), (post(Origin="http://bad.example"), 403), (get("/v2/keys"), 404),
        (get("/debug/pprof/"), 404)],
    "enable-grpc-gateway=false": [
        (post(), 404), (post("/v3beta/kv/range"), 404), (get("/v1/status"), 404), (get("/"), 404),
        (get("/version"), 200), (get("/metrics"), 200), (announced_streams, 32768)],
    TLS + "listen-metrics-urls=https://{other}": [
        (answers("other"), False), (answers("other", tls=True), True), (answers("client"), False)],
    CA + "listen-client-http-urls=https://{other}": [
        (answers("other"), False), (answers("other", tls=True), False), (answers("other", True, "root"), True),
        (enable_access_control, None), (get("/v1/status"), 401)],
    CA + "client-cert-auth=true": [
        (answers("client", tls=True), False), (enable_access_control, None), (get("/v1/status"), 200)],
    CA + "client-cert-auth=false": [
        (enable_access_control, None), (get("/v1/status"), 401), (post(), 400), (with_token(0), 200)],
    TLS + PEER_TLS + "cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": [
        (shakes_hands(port, cipher), cipher != AES_128)
        for port in ("client", "peer") for cipher in (AES_128, AES_256, CHACHA, None)],
    TLS + PEER_TLS + "tls-min-version=TLS1.3": [
        (shakes_hands(port, cipher), not cipher) for port in ("client", "peer") for cipher in (AES_256, None)],
    TLS + PEER_TLS + "tls-max-version=TLS1.2": [
        (shakes_hands(port, cipher), bool(cipher)) for port in ("client", "peer") for cipher in (AES_256, None)],
    PEER_TLS + "peer-client-cert-auth=true listen-peer-urls=http://{other},https://{peer}": [
        (shakes_hands("peer", AES_256), True), (shakes_hands("peer", AES_256, name=None), False)],
    "auth-token-ttl=1": [(enable_access_control, None), (with_token(3), 401)],
    "auth-token=jwt,ttl=1s": [(enable_access_control, None), (with_token(3), 401)],
    "auth-token=jwt,pub-key=a,priv-key=b,sign-method=RS256": [(enable_access_control, None), (with_token(0), 200)],
    "quota-backend-bytes=100000": [(txn("a", 1, 60_000), 200), (txn("b", 1, 60_000), 429)],
    "max-request-bytes=1048576": [(txn("a", 1, 1_000_000), 200), (txn("a", 2, 600_000), 429)],
    "max-txn-ops=2": [(txn("a", 2), 200), (txn("a", 3), 400)],
    "max-concurrent-streams=7": [(announced_streams, 7)],
}

# The message must name the last setting.
REFUSED = [
    CA + "client-crl-file=a", CA + "client-cert-allowed-hostname=a", PEER_TLS + "peer-crl-file=a",
    PEER_TLS + "peer-cert-allowed-cn=a", PEER_TLS + "peer-cert-allowed-hostname=a",
    PEER_TLS + "peer-client-cert-file=a", PEER_TLS + "peer-client-key-file=a",
    "listen-client-urls=https://{client} auto-tls=true", "listen-peer-urls=https://{peer} peer-auto-tls=true",
    CA + "listen-metrics-urls=https://{other}", TLS + "listen-metrics-urls=https://{other},http://{other}",
    "enable-grpc-gateway=false listen-client-http-urls=http://{other}", PEER_TLS + "listen-peer-urls=http://{peer}",
    PEER_FILES + "initial-advertise-peer-urls=http://{peer},https://{other}",
    TLS + "cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA tls-max-version=TLS1.2", "tls-min-version=1.3",
    "max-request-bytes=1000", "bcrypt-cost=14", "auth-token=jwt,pub-key=a,sign-method=RS256",
    "COORD_TLS_MODE=required",
    "ETCD_ROOT_PASSWORD=a", "BITNAMI_APP_NAME=etcd ETCD_ROOT_PASSWORD=a", "ETCD_ROOT_PASSWORD_FILE=a",
    "ALLOW_NONE_AUTHENTICATION=no", "ETCD_CLIENT_CERT_AUTH_FILE=a", "ETCD_CFG_TRUSTED_CA_FILE=a",
    "ETCD_START_FROM_SNAPSHOT=yes", "ETCD_DISASTER_RECOVERY=yes",
]
FORMS = ("flags", "variables", "file")


def as_yaml(settings):
    sections = {"client-transport-security": {}, "peer-transport-security": {}}
    for flag, value in settings.items():
        key = flag.removeprefix("peer-")
        if key in ("cert-file", "key-file", "trusted-ca-file", "client-cert-auth", "auto-tls"):
            sections[f"{'client' if key == flag else 'peer'}-transport-security"][key] = value
        else:
            sections[flag] = value.split(",") if flag == "cipher-suites" else value
    return json.dumps(sections)


@contextmanager
def prepared(row):
    with closing(ClusterAsEtcd(1)) as cluster:
        member, = cluster.members
        member.ports = {"client": member.address, "peer": member.peer_address, "other": f"127.0.0.1:{free_port()}"}
        member.tls = context() if "cert-file=pki/n1.crt" in row.split() else None
        yield member


def configure(member, row, form):
    given = dict(word.split("=", 1) for word in row.format(**member.ports).split())
    settings = member.settings() | {name: value for name, value in given.items() if name.islower()}
    member.environment = {name: value for name, value in given.items() if name.isupper()}
    member.command = lambda: [BIN / "coordd", "etcd", "--coord-busy-poll-us=0"]
    member.flags = [f"--{flag}={value}" for flag, value in settings.items() if form == "flags"]
    if form == "variables":
        member.environment |= {f"ETCD_{flag.upper().replace('-', '_')}": value for flag, value in settings.items()}
    if form == "file":
        member.data.with_suffix(".yml").write_text(as_yaml(settings))
        member.flags = [f"--config-file={member.data}.yml"]


def effective_settings(member):
    printed = subprocess.check_output([*member.command(), *member.flags, "--coord-check-config"],
                                      env=member.environment, text=True)
    return [line.partition("  #")[0] for line in printed.splitlines() if not line.startswith("#")]


def setUpModule():
    os.chdir(unittest.enterModuleContext(tempfile.TemporaryDirectory()))
    issue_certificates(Path("pki"))


class Protection(unittest.TestCase):
    def for_each(self, rows, check):
        with ThreadPoolExecutor(6) as pool:
            for row, outcome in [(row, pool.submit(check, row)) for row in rows]:
                with self.subTest(row):
                    outcome.result()

    def test_Setting_IsHonoured_InEveryForm(self):
        def check(row):
            with prepared(row) as member:
                configure(member, row, "flags")
                expected = effective_settings(member)
                for form in FORMS[1:]:
                    configure(member, row, form)
                    self.assertEqual(effective_settings(member), expected, form)
                member.start()
                eventually("it serves", lambda: get("/health")(member) == 200)
                probes, results = zip(*HONOURED[row])
                self.assertEqual(tuple(probe(member) for probe in probes), results)
        self.for_each(HONOURED, check)

    def test_Setting_IsRefusedByName_InEveryForm(self):
        def spelling(text):
            return text.lower().replace("_", "-").replace("-transport-security.", "-")

        def check(row):
            for form in FORMS:
                with prepared(row) as member:
                    configure(member, row, form)
                    member.start()
                    eventually("it exits or starts", lambda: not member.running() or member.data.exists())
                    self.assertFalse(member.data.exists(), form)
                    self.assertEqual(member.process.wait(), 2)
                    self.assertIn(spelling(row.split()[-1].partition("=")[0]), spelling(member.log().split(": ")[1]))
        self.for_each(REFUSED, check)

    def test_MisplacedKeysOfTheFile_AndVariablesThatBitnamisScriptsHaveHandled_ChangeNothing(self):
        with prepared("") as member:
            configure(member, CA + PEER_TLS + "client-cert-auth=true", "file")
            expected = effective_settings(member)
            file = member.data.with_suffix(".yml")
            content = json.loads(file.read_text()) | {"trusted-ca-file": None, "client-cert-auth": False}
            content["peer-transport-security"]["peer-client-cert-auth"] = True
            file.write_text(json.dumps(content))
            member.environment = {"BITNAMI_ROOT_DIR": "a", "ETCD_ROOT_PASSWORD": "a", "ETCD_CFG_KEY_FILE": "a",
                                  "ALLOW_NONE_AUTHENTICATION": "no"}
            self.assertEqual(effective_settings(member), expected)


if __name__ == "__main__":
    unittest.main()
