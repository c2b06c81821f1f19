"""A secured site for each SASL mechanism: its files, Debian's KDC, and the settings of its servers and clients."""

import os
import re
import subprocess

import raw_client as zk
from harness import ENVIRONMENT, ROOT, eventually, free_port
from puresasl.client import SASLClient
from reference import ZooKeeper

PAGE = (ROOT / "service/docs/zookeeper-sasl.md").read_text()
REALM, TRUSTED, STRANGE = "EXAMPLE.ORG", "TRUSTED.ORG", "STRANGE.ORG"


def manual_flag(setting, path):
    """The manual's line for this setting, with another file."""
    assert re.search(rf"(?m)^{setting} = /", PAGE)
    return f"--{setting}={path}"


def send_token(client, token):
    return client.call(zk.Request(102, zk.buffer(token)))


def exchange(client, sasl, change=lambda token: token):
    """Logs in, and returns the last reply's code. `change` may alter each token."""
    token = sasl.process()
    while not (reply := send_token(client, change(token or b""))).error and not sasl.complete:
        token = sasl.process(reply.value)
        if sasl.complete and not token:
            break
    return reply.error


class Mechanism:
    def zookeeper(self, *settings):
        return ZooKeeper(1, ["authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider", *settings],
                         self.jvm_flags)

    def client(self, name, **options):
        return SASLClient(**{"host": self.host, "service": "zookeeper", **self.options(name), **options})


class Digest(Mechanism):
    host, owner, stranger = "zk-sasl-md5", "kafka", "solr"

    def __init__(self, folder):
        self.file = folder / "digest.conf"
        self.text = re.search(r"(?ms)^Server \{.*?^\};\n", PAGE)[0] + """
            Client { org.apache.zookeeper.server.auth.DigestLoginModule required
                     username="kafka" password="kafka-secret"; };"""
        self.file.write_text(self.text)
        self.flag = manual_flag("zookeeper-jaas-file", self.file)
        self.jvm_flags = [f"-Djava.security.auth.login.config={self.file}", "-Dfile.encoding=UTF-8"]

    def options(self, name):
        return {"mechanism": "DIGEST-MD5", "username": name, "password": f"{name}-secret"}


class Kerberos(Mechanism):
    """One KDC with three realms, of which REALM trusts TRUSTED. Use it as a context manager."""

    host, owner, stranger = "localhost", f"hbase/a.example.org@{REALM}", f"ann@{REALM}"
    service = f"zookeeper/localhost@{REALM}"

    def __init__(self, folder):
        self.folder, self.address = folder, f"127.0.0.1:{free_port()}"
        self.file, self.clients, self.log = folder / "server.keytab", folder / "clients.keytab", folder / "kdc.log"
        self.config, self.caches, self.known = folder / "krb5.conf", 0, set()
        realms = [REALM, TRUSTED, STRANGE]
        self.config.write_text("\n".join([
            "[libdefaults]", f"default_realm = {REALM}", "dns_lookup_kdc = false", 'qualify_shortname = ""',
            "[domain_realm]", f"localhost = {REALM}", f"strange = {STRANGE}", "[logging]", f"kdc = FILE:{self.log}",
            "[kdcdefaults]", f"kdc_listen = {self.address}", f"kdc_tcp_listen = {self.address}", "[realms]",
            *(f"{realm} = {{\nkdc = {self.address}\ndatabase_name = {folder / realm}\n"
              f"key_stash_file = {folder / realm}.key\n}}" for realm in realms), ""]))
        for environment in os.environ, ENVIRONMENT:
            environment.update(KRB5_CONFIG=str(self.config), KRB5_KDC_PROFILE=str(self.config))
        for realm in realms:
            self.run("/usr/sbin/kdb5_util", "-r", realm, "create", "-s", "-P", "master")
        for realm in REALM, TRUSTED:
            self.administer(realm, "addprinc", "-pw", "trust", f"krbtgt/{REALM}@{TRUSTED}")
        self.add_key(self.service, self.file)
        self.add_key(self.owner, self.clients)
        jaas = folder / "kerberos.conf"
        jaas.write_text("".join(
            f'{section} {{ com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true\n'
            f'keyTab="{keytab}" principal="{name}"; }};\n'
            for section, keytab, name in [("Server", self.file, self.service), ("Client", self.clients, self.owner)]))
        self.flag = manual_flag("zookeeper-keytab", self.file)
        self.jvm_flags = [f"-Djava.security.auth.login.config={jaas}", f"-Djava.security.krb5.conf={self.config}"]
        self.kdc = subprocess.Popen(["/usr/sbin/krb5kdc", "-n", *(f"-r{realm}" for realm in realms)],
                                    stderr=subprocess.DEVNULL)

    def __enter__(self):
        eventually("the KDC listens", lambda: zk.connect(self.address)).close()
        return self

    def __exit__(self, *_):
        self.kdc.kill()
        self.kdc.wait()

    @staticmethod
    def run(*command):
        done = subprocess.run(command, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done

    def administer(self, realm, *command):
        self.run("/usr/sbin/kadmin.local", "-r", realm, *command)

    def add_key(self, name, keytab):
        """Gives the principal a new key, and appends that to the keytab."""
        realm = name.rpartition("@")[2]
        if name not in self.known:
            self.administer(realm, "addprinc", "-randkey", name)
        self.known.add(name)
        self.administer(realm, "ktadd", "-k", keytab, name)

    def options(self, name):
        """Also gives this process a new cache with that principal's ticket."""
        if name not in self.known:
            self.add_key(name, self.clients)
        self.caches += 1
        os.environ["KRB5CCNAME"] = f"FILE:{self.folder}/tickets{self.caches}"
        self.run("kinit", "-k", "-t", self.clients, name)
        return {"mechanism": "GSSAPI"}
