"""A platform's credentials, made with openssl: certificates with URI names, and signed tokens."""

import base64
import json
import os
import re
import subprocess
import time

ISSUER, AUDIENCE = "https://issuer.example", "coord"
P256 = "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"


def openssl(*words, stdin=b"", folder=None):
    done = subprocess.run(["openssl", *words], input=stdin, capture_output=True, cwd=folder)
    assert done.returncode == 0, done.stderr
    return done.stdout


def replace(path, text):
    """Atomically."""
    staged = path.with_suffix(".new")
    staged.touch(0o600)
    staged.write_text(text)
    os.replace(staged, path)
    return path


def encode(value):
    data = value if isinstance(value, bytes) else json.dumps(value).encode()
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class Signer:
    def __init__(self, file, algorithm="ES256"):
        self.file, self.algorithm = file, algorithm
        openssl("genpkey", "-out", file, *(P256 if algorithm == "ES256" else ("-algorithm", "RSA")))
        der = openssl("pkey", "-in", file, "-pubout", "-outform", "DER")
        self.public = {"use": "sig", "kid": file.name, "alg": algorithm}
        if algorithm == "ES256":
            self.public.update(kty="EC", crv="P-256", x=encode(der[-64:-32]), y=encode(der[-32:]))
        else:
            self.public.update(kty="RSA", n=encode(der[-261:-5]), e="AQAB")

    def token(self, seconds=3600, header=(), **claims):
        """A field that is None is left out."""
        parts = ({"alg": self.algorithm, "kid": self.file.name, **dict(header)},
                 {"iss": ISSUER, "sub": "app", "aud": ["other", AUDIENCE], "exp": int(time.time()) + seconds, **claims})
        text = ".".join(encode({name: value for name, value in part.items() if value is not None}) for part in parts)
        signature = openssl("dgst", "-sha256", "-sign", self.file, stdin=text.encode())
        if self.algorithm == "ES256":
            numbers = re.findall(rb"INTEGER +:(\w+)", openssl("asn1parse", "-inform", "DER", stdin=signature))
            signature = b"".join(int(number, 16).to_bytes(32, "big") for number in numbers)
        return f"{text}.{encode(signature)}"


class Authority:
    def __init__(self, folder, parent=None):
        self.folder, self.parent = folder, parent
        folder.mkdir()
        (folder / "index").touch()
        (folder / "config").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\n"
                                       "unique_subject=no\ncopy_extensions=copy\ndefault_md=sha256\npolicy=any\n"
                                       "[any]\nO=optional\nCN=optional\n")
        openssl("genpkey", "-out", folder / "key", *P256)
        self.renew()

    def renew(self):
        """With the same name and key."""
        above = ["-CA", self.parent.folder / "crt", "-CAkey", self.parent.folder / "key"] if self.parent else []
        self.pem = openssl("req", "-x509", "-key", self.folder / "key", "-subj", f"/CN={self.folder.name}", *above,
                           "-addext", "keyUsage=keyCertSign").decode()
        replace(self.folder / "crt", self.pem)

    def issue(self, file, *names, common_name=None, seconds=3600):
        """Writes the chain and its key to one file."""
        key = replace(self.folder / "leaf", openssl("genpkey", *P256).decode())
        openssl("req", "-new", "-key", key, "-subj", f"/CN={common_name}" if common_name else "/O=platform",
                "-addext", "subjectAltName=" + ",".join(names or ["email:a@example.org"]).replace("#", r"\#"),
                "-out", self.folder / "request")
        end = time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + seconds))
        leaf = openssl("ca", "-batch", "-notext", "-config", "config", "-cert", "crt", "-keyfile", "key",
                       "-in", "request", "-enddate", end, folder=self.folder).decode()
        return replace(file, leaf + (self.pem if self.parent else "") + key.read_text())
