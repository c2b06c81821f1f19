"""Settings as people save them."""

import base64
import textwrap
from typing import NamedTuple

from table import CLIENTS, CURVE, PASSWORD, row, shared

MARK = "\ufeff"


class Refused(NamedTuple):
    """The message matches the cause, and names the row's file unless only the member can know the cause."""

    cause: str
    names_file: bool = True
    may_work: bool = False  # a rare form, which some platforms lack


class File(NamedTuple):
    """As the value of a variable, it becomes the path of a file with this content."""

    content: str | bytes


REJECTED = Refused("TLS|certificate", names_file=False)  # in the handshake


def windows(text):
    return MARK + text.replace("\n", "\r\n")


def endpoint_rows(address):
    yield from ((f"endpoints {text!r}", {"ENDPOINTS": text.replace("@", address)}, result) for text, result in [
        *((text, None) for text in ["@", "@\n", "@\r\n", f"{MARK}@", " @ , @,", ",@,,@", "@;@", "@ @", "@\n@\t@\n"]),
        ("https://@", Refused("URL|scheme")), ("127.0.0.1:65536", Refused("port")), ("@x", Refused("port")),
        (" ,", Refused("no endpoint"))])
    yield from ((f"TLS {word!r}", {"TLS": word}, None) for word in ["true", "Yes", "ON\r\n", "1\n", "False", ""])
    yield "a misspelled variable", {"ENDPOINTS": "", "ENDPOINT": address}, Refused("COORDCTL_ENDPOINT has no effect")
    yield "a misspelled variable beside the right one", {"ENDPOINT": "127.0.0.1:1"}, None
    yield "a misspelled switch", {"TLS": "ture"}, Refused("true or false")
    yield "a timeout with a line end", {"TIMEOUT": "20s\r\n"}, None


def secret_rows(token):
    for form in "{}", "{}\n", "{}\r\n", MARK + "{}\r\n\r\n":
        yield f"user and password {form!r}", {"USER": form.format("app"), "PASSWORD": form.format(PASSWORD)}, None
        yield f"token {form!r}", {"TOKEN": form.format(token)}, None
    yield "a token of two lines", {"TOKEN": f"{token}\n{token}"}, Refused("token")
    yield "a password without a user", {"PASSWORD": PASSWORD}, Refused("user")
    yield "a password beside a stale token", {"USER": "app", "PASSWORD": PASSWORD, "TOKEN": "stale"}, None
    line, foreign = f"{PASSWORD}\r\n", Refused("UTF-8")
    for name, content, result in [
            ("bare", PASSWORD, None), ("LF", f"{PASSWORD}\n", None), ("CRLF", line, None),
            ("CR", f"{PASSWORD}\r", None), ("mark", MARK + line, None),
            ("blank lines", f"{MARK}\r\n \t\n{line}\n \n", None),
            ("empty", "\n", Refused("one line|empty")), ("two lines", f"app\n{line}", Refused("one line|second line")),
            ("UTF-16", line.encode("utf-16"), foreign), ("UTF-16BE", (MARK + line).encode("utf-16-be"), foreign),
            ("unmarked UTF-16", "secret\n".encode("utf-16-le"), foreign), ("UTF-32", line.encode("utf-32"), foreign),
            ("UTF-16 without ASCII", "密码".encode("utf-16"), foreign), ("Latin-1", line.encode("latin-1"), foreign)]:
        yield f"password file: {name}", {"USER": "app", "PASSWORD_FILE": File(content)}, result


def pem_forms():
    """Each is tried on the CA, on the certificate, on the key, and on a login file."""
    return [("Windows", windows, None), ("indented", lambda text: textwrap.indent(text, " \t "), None),
            ("trailing blanks", lambda text: text.replace("\n", " \t\n"), None), ("no last line end", str.strip, None),
            ("joined with marks", lambda text: text.replace("-----BEGIN", MARK + "-----BEGIN"), None),
            ("notes", lambda text: text.replace("-----BEGIN", "\nBag: café\n\n-----BEGIN").encode("latin-1"), None),
            ("UTF-16", lambda text: text.encode("utf-16"), Refused("UTF-8")),
            ("one line", lambda text: text.replace("\n", " "), Refused("line|PEM|no certificate", may_work=True)),
            ("joined without a line end", lambda text: text.replace("-----\n-----", "----------"), None)]


def key_pairs(pki):
    """Each is tried as two files and as a login file."""
    key, own, ca, other, top, middle = pki.key, pki.own, pki.ca, pki.other, pki.top, pki.middle
    below_key, below = pki.by_openssl("user", "middle", *CURVE)
    yield "SEC1 with parameters, and a chain", below_key, below + middle, None
    yield "the root before the intermediate", below_key, below + top + middle, None
    yield "the leaf last", below_key, top + middle + below, None
    yield "repeated certificates", below_key, below + below + middle + middle + top, None
    yield "unrelated certificates", below_key, other + below + ca + other + middle, None
    yield "the CA first", key, ca + own, None
    yield "RSA in PKCS #1", *pki.by_openssl("user", "ca", "genrsa", "-traditional"), None
    yield "RSA in PKCS #8", pki.openssl("pkey", "-in", "user.key"), other + (pki.folder / "user.crt").read_text(), None
    yield "P-384", *pki.by_openssl("user", "ca", "genpkey", "-algorithm", "EC", "-pkeyopt", "group:P-384"), None
    yield "Ed25519", *pki.by_openssl("user", "ca", "genpkey", "-algorithm", "ED25519"), None
    yield "RSA-PSS", *pki.by_openssl("user", "ca", "genpkey", "-algorithm", "RSA-PSS"), Refused("PSS", may_work=True)
    yield "a TRUSTED CERTIFICATE", key, pki.openssl("x509", "-in", "app.crt", "-addtrust", "clientAuth"), None
    for form in [], ["-traditional"]:
        locked = pki.openssl("pkey", "-in", "app.key", "-aes128", "-passout", "pass:secret", *form)
        yield f"an encrypted key {form}", locked, own, Refused("encrypted")
    yield "no key", "\n", own, Refused("no .*key")
    yield "another's key", below_key, own, Refused("belong")
    yield "a missing intermediate", below_key, below, REJECTED
    yield "an unknown CA", *pki.stranger, REJECTED


def certificate_rows(pki, address):
    line, blocks = f"endpoints = {address}\n", pki.key + pki.own + pki.ca
    clean = {"TLS_CA": pki.ca, "TLS_CERT": pki.own, "TLS_KEY": pki.key, "LOGIN": line + blocks}
    for name, save, result in pem_forms():
        yield from ((f"{variable}: {name}", {variable: File(save(text))}, result) for variable, text in clean.items())
    for name, key, chain, result in key_pairs(pki):
        yield name, {"TLS_CERT": File(chain), "TLS_KEY": File(key)}, result
        yield f"login with {name}", {"LOGIN": File(line + chain + pki.ca + key)}, result
    der = pki.openssl("x509", "-in", "ca.crt", "-outform", "DER", text=False)
    for name, content, result in [
            ("several", pki.other + pki.ca + pki.top + pki.ca, None),
            ("TRUSTED", pki.openssl("x509", "-in", "ca.crt", "-addtrust", "serverAuth"),
             Refused("TRUSTED", may_work=True)),
            ("distrusted", pki.openssl("x509", "-in", "ca.crt", "-addreject", "serverAuth"), REJECTED),
            ("DER", der, Refused("PEM|UTF-8")), ("empty", "", Refused("no certificate")),
            ("another", pki.other, REJECTED)]:
        yield f"CA: {name}", {"TLS_CA": File(content)}, result
    # libcoord notices that only at the first call, because a program may still set them.
    no_endpoints = Refused("login file.*endpoints", names_file=False)
    for text, result in [
            ("{blocks}endpoints=@", None),
            ("# endpoints = a/b\n\n\t Endpoints :  @ ,\t\nendpoints = a/b\n{blocks}", None),
            ('ENDPOINTS = "@ @"\n{blocks}', None), ("endpoints: '@', '@'\n{blocks}", None),
            ("endpoints = @  # a/b\n{blocks}", None), ("{blocks}" + windows("endpoints = @\n"), None),
            ("{blocks}", no_endpoints), ("endpoints =\n{blocks}", no_endpoints),
            ("endpoints = https://@\n{blocks}", Refused("URL|scheme")),
            ("endpoints = @\n" + pki.key, Refused("no certificate"))]:
        yield f"login {text[:60]!r}", {"LOGIN": File(text.replace("@", address).format(blocks=blocks))}, result
    # As by cat, when the first file lacks its last line end.
    yield "a CA added to a login", {"LOGIN": File(line + pki.key + pki.own + pki.other.strip() + pki.ca)}, None
    yield "a CA added to a CA", {"TLS_CA": File(pki.other.strip() + pki.ca)}, None
    for name, content, result in [
            ("blanks for line breaks", (line + blocks).replace("\n", " "), Refused("line breaks")),
            ("no line breaks", (line + blocks).replace("\n", ""), Refused("line breaks")),
            ("base64", base64.b64encode((line + blocks).encode()), Refused("base64")),
            ("base64 in lines", base64.encodebytes((line + blocks).encode()), Refused("base64"))]:
        yield f"login with {name}", {"LOGIN": File(content)}, result
        yield f"endpoints, and a login with {name}", {"LOGIN": File(content), "ENDPOINTS": address}, result
    yield "a login's content for its path", {"LOGIN": line + blocks}, Refused("not .*its content")


def line_end_rows(stage):
    pki, address = stage.pki, stage.secured.address
    (login := stage.folder / "app.pem").write_text(f"endpoints = {address}\n{pki.key}{pki.own}{pki.ca}")
    (password := stage.folder / "app.password").write_text(PASSWORD)
    unset = "ENDPOINTS LOGIN TLS TLS_CA TLS_CERT TLS_KEY USER PASSWORD PASSWORD_FILE TOKEN".split()
    for variables in certified(stage), {"LOGIN": login}, anonymous(stage) | {"USER": "app", "PASSWORD_FILE": password}:
        yield f"line ends in {list(variables)}", {name: f"{it}\r\n" for name, it in variables.items()}, None
        yield f"only line ends beside {list(variables)}", dict.fromkeys(unset, "\r") | variables, None


def anonymous(stage):
    return {"ENDPOINTS": stage.secured.address, "TLS_CA": stage.pki.folder / "ca.crt"}


def certified(stage):
    return anonymous(stage) | {"TLS_CERT": stage.pki.folder / "app.crt", "TLS_KEY": stage.pki.folder / "app.key"}


@shared
def cases_of(stage, topic):
    rows, defaults = {"endpoints": (endpoint_rows(stage.secured.address), certified(stage)),
                      "secrets": (secret_rows(stage.secured.token), anonymous(stage)),
                      "certificates": (certificate_rows(stage.pki, stage.secured.address), certified(stage)),
                      "line_ends": (line_end_rows(stage), {})}[topic]
    return [(name, it if "LOGIN" in it else defaults | it, result) for name, it, result in rows]


@row(CLIENTS, topic=["endpoints", "secrets", "certificates", "line_ends"])
def variables_are_read_alike(s, topic):
    def case(name, variables, result):
        files = {variable: s.file(it.content) for variable, it in variables.items() if isinstance(it, File)}
        if not result:
            return name, variables | files, "^ok"
        mention = f"(?=.*{s.name})" if files and result.names_file else ""
        refusal = f"^(?!ok|.*not logged in){mention}.*({result.cause})"
        return name, variables | files, f"(?i){refusal}" + "|^ok" * result.may_work
    s.check(case(*each) for each in cases_of(s.stage, topic))


@row(["java"])
def variables_are_utf8_in_any_locale(s):
    s.client(own_process=True, USER="app", PASSWORD=PASSWORD, **anonymous(s.stage)).call("get", "k")
