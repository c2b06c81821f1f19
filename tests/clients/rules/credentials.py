"""Certificates, passwords and tokens without a login file: mistakes, and files that change."""

import time

from table import CLIENTS, HTTP, LIBRARIES, row

REFUSED, NOT_TLS = "^unauthenticated notApplied", "^tls notApplied"


def trusting(s, endpoints=None):
    return {"ENDPOINTS": endpoints or s.stage.secured, "TLS_CA": s.stage.pki.folder / "ca.crt"}


def certificate(s, key, own):
    return {"TLS_KEY": s.file(key), "TLS_CERT": s.file(own)}


@row(CLIENTS)
def wrong_ca_name_protocol_or_login_is_named_and_ends_a_loop(s):
    pki, address = s.stage.pki, s.stage.secured.address
    for settings, result in [
            ({}, REFUSED), ({"USER": s.name, "PASSWORD": "wrong"}, REFUSED), ({"TOKEN": "wrong"}, REFUSED),
            ({"TLS_CA": s.file(pki.other)}, NOT_TLS), ({"TLS_CA": "", "TLS": "true"}, NOT_TLS),
            ({"TLS_CA": ""}, f"{NOT_TLS} .*TLS"), ({"TLS_CA": "missing.crt"}, f"{NOT_TLS} .*missing.crt"),
            ({"ENDPOINTS": address.replace("127.0.0.1", "localhost")}, NOT_TLS), ({"ENDPOINTS": s.stage.open}, NOT_TLS),
            (certificate(s, *pki.stranger), NOT_TLS)]:
        for verb in "get", "lead" if s.kind in LIBRARIES else "lock":
            s.client(**trusting(s) | settings).call(verb, s.name, expect=result)


@row(LIBRARIES)
def new_connections_use_the_last_good_files(s):
    pki, proxy = s.stage.pki, s.proxy(s.stage.secured)
    files = certificate(s, pki.read("guest.key"), pki.read("guest.crt")) | {"TLS_CA": s.file(pki.ca)}
    (client := s.client(ENDPOINTS=proxy, STAY="true", **files)).call("get", "k", expect="^permissionDenied")
    key, own, ca = files.values()
    for change, result in [(lambda: s.file(pki.key, key), "^permissionDenied"), (lambda: s.file(pki.own, own), "^ok"),
                           (lambda: s.file("", key), "^ok"), (key.unlink, "^ok"),
                           (lambda: s.file("-----BEGIN", ca), "^ok")]:
        change()
        proxy.cut()
        client.call("get", "k", expect=result)


@row(HTTP)
def changed_password_is_read_from_its_file_and_the_waits_go_on(s):
    def set_password(password):
        s.stage.guarded.coordctl("user", "add", s.name, "--ensure", "--role=admin", "--password-stdin", stdin=password)
    set_password("first")
    client = s.client(ENDPOINTS=s.stage.guarded, USER=s.name, PASSWORD_FILE=(file := s.file("first\r\n")))
    hold, watch = client.hold("lock", s.name), client.start("watch", s.name, client.call("put", s.name, "a"))
    client.call("put", s.name, "b")
    watch.wait_for("saw")
    set_password("second")
    s.stage.guarded.coordctl("put", s.name, "c")
    read = client.start("get", "k")
    if s.kind == "java":  # whose calls wait for the file too
        time.sleep(0.3)
    else:
        read.expect(REFUSED)
    s.file("second", file)
    client.call("get", "k")
    assert watch.wait_for("saw", 2) == "c"
    hold.finish()
    hold.expect()


@row(HTTP)
def refused_token_is_replaced_only_by_its_own_update(s):
    token = s.stage.secured.token
    cases = [({"TOKEN": "ended", "TOKEN_UPDATES": (file := s.file(f"{token} another\n"))}, file, f"{token} ended\n")]
    cases += [({"token_file": (file := s.file("ended"))}, file, f"{token}\n")] * (s.kind in ("node", "java"))
    for settings, file, update in cases:
        (client := s.client(**trusting(s), **settings)).call("get", "k", expect=REFUSED)
        s.file(update, file)
        client.call("put", s.name, "v")
