"""Login files: which setting wins, and when a file is read again. settings.py has the forms of their content."""

from types import SimpleNamespace

from package_tests import start_for_billing
from table import CLIENTS, HTTP, LIBRARIES, PASSWORD, row, shared

AS_APP, AS_GUEST, AS_NOBODY, AMBIGUOUS = "^ok", "^permissionDenied .*guest", "^unauthenticated ", "both|already"
MALFORMED = "a/b"  # as endpoints


def guest(s):
    """The settings for the certificate of a user without rights."""
    return {"tls_cert": s.stage.pki.folder / "guest.crt", "tls_key": s.stage.pki.folder / "guest.key"}


def guests_login(s, endpoints, **options):
    return s.login(endpoints, s.stage.pki.read("guest.key", "guest.crt"), **options)


def variables(settings):
    return {name.upper(): value for name, value in settings.items()}


FORMS = {"in_code": dict, "variables": variables}


@row(CLIENTS, form=FORMS)
def file_is_all_that_a_program_needs(s, form):
    unset = {"ENDPOINTS": "", "TLS_CERT": "", "TLS": "false"}
    client = s.client(**form({"login": s.login(s.stage.secured)}), **unset)
    for verb, *arguments in ["put", "v"], ["lock"]:
        client.call(verb, s.name, *arguments)
    s.client(**form({"login": guests_login(s, s.stage.secured)})).call("get", "k", expect=AS_GUEST)


@shared
def folder_of_init(stage):
    return start_for_billing(SimpleNamespace(enterContext=stage.stack.enter_context)).directory


@row(CLIENTS)
def files_of_init_and_user_add_give_their_users_rights(s):
    s.client(login=folder_of_init(s.stage) / "root.pem").call("put", s.name, "v")
    billing = s.client(LOGIN=folder_of_init(s.stage) / "billing.pem")
    billing.hold("lock", f"billing/{s.name}")
    billing.call("put", f"billing/{s.name}", "v")
    billing.call("get", s.name, expect="^permissionDenied .*billing")


@row(CLIENTS, form=FORMS)
def unusable_file_is_named_with_the_cause(s, form):
    pki, line = s.stage.pki, f"endpoints = {s.stage.secured.address}\n"
    s.check((cause, form({"login": path} | beside), f"(?i)^(tls|invalidArgument) (?=.*{s.name})(?=.*({cause}))")
            for beside in ({}, {"endpoints": s.stage.secured})
            for path, cause in [(s.folder / "missing", "no ?such ?file|ENOENT"), (s.folder, "directory|regular file"),
                                (s.file(line + pki.own + pki.ca), "no .*key"),
                                (s.file(line + pki.key), "no certificate"),
                                (s.file(line + pki.key + pki.ca), "no certificate .* key|belong")])


@row(["python", "asyncio", "node", "java"])
def empty_path_in_code_is_refused(s):
    s.client(login="", LOGIN=s.login(s.stage.secured)).call("get", "k", expect="^invalidArgument .*empty")


@row(CLIENTS)
def empty_variable_counts_as_unset(s):
    s.client(LOGIN="", ENDPOINTS=s.stage.open).call("get", "k")


@row([*HTTP, "coordctl"], form=FORMS)
def file_without_endpoints_needs_them_from_elsewhere(s, form):
    for path in s.file(s.stage.pki.read("app.key", "app.crt", "ca.crt")), s.login(" "):
        s.client(**form({"login": path})).call("get", "k", expect=f"^invalidArgument .*{s.name}.*endpoints")
        s.client(**form({"login": path, "endpoints": s.stage.secured})).call("get", "k")


@row(LIBRARIES)
def login_in_code_ignores_the_variables(s):
    stale = {"LOGIN": "missing.pem", "ENDPOINTS": s.stage.open, "TLS": "maybe", "TLS_CA": "missing.crt",
             "TLS_CERT": "missing.crt", "TLS_KEY": "missing.key"}
    s.check((list(credentials), {"login": guests_login(s, s.stage.secured)} | stale | credentials, AS_GUEST)
            for credentials in [{"USER": "app", "PASSWORD": PASSWORD}, {"USER": "app", "PASSWORD_FILE": "missing"},
                                {"TOKEN": s.stage.secured.token}])


@row(HTTP)
def login_in_code_leaves_the_timeout_to_its_variable(s):
    s.client(login=s.login(s.stage.secured), TIMEOUT="x").call("get", "k", expect="(?i)^invalidArgument .*timeout")


def overrides(s, form):
    member, pki = s.stage.secured, s.stage.pki
    beside = {"login": guests_login(s, MALFORMED, ca=pki.other), "endpoints": member}
    trusting = beside | {"tls_ca": pki.folder / "ca.crt"}
    return [("endpoints", form(beside), "^tls "), ("a CA", form(trusting), AS_GUEST),
            ("a password", form(trusting | {"user": "app", "password": PASSWORD}), AS_APP),
            ("a token", form(trusting | {"token": member.token}), AS_APP),
            ("a wrong password", form({"login": s.login(member), "user": "root", "password": "wrong"}), AS_NOBODY),
            ("a wrong token", form({"login": s.login(member), "token": "wrong"}), AS_NOBODY),
            ("a certificate", form({"login": s.login(member)} | guest(s)), f"^invalidArgument .*({AMBIGUOUS})")]


@row(CLIENTS)
def variables_beside_a_file_override_it(s):
    s.check(overrides(s, variables))


@row(HTTP, form={"after": dict, "before": lambda settings: dict(reversed(settings.items()))})
def code_overrides_a_file_if_it_comes(s, form):
    s.check(overrides(s, form))


@row([*HTTP, "coordctl"])
def code_overrides_the_variables_file(s):
    member, pki = s.stage.secured, s.stage.pki
    reached = {"endpoints": member, "tls_ca": pki.folder / "ca.crt"}
    s.check([("endpoints and a CA", {"LOGIN": s.login(MALFORMED, ca=pki.other)} | reached, AS_APP),
             ("a certificate", {"LOGIN": s.login(member)} | guest(s), AS_GUEST),
             ("a member's", {"LOGIN": s.login(member), "tls_cert": pki.folder / "n1.crt",
                             "tls_key": pki.folder / "n1.key"}, AS_NOBODY)])
    if s.kind in HTTP:  # coordctl checks the file even if its flags replace all of it
        s.check([("unusable", {"LOGIN": s.login(member, pki.key), "TLS_CERT": "missing.crt"} | guest(s), AS_GUEST),
                 ("missing", {"LOGIN": "missing"} | reached | guest(s), AS_GUEST)])


@row(["python", "asyncio", "node"])
def tls_false_in_code_turns_off_only_the_variables_file(s):
    path = s.login(s.stage.secured)
    s.check([("no endpoints", {"tls": "false", "LOGIN": path}, "^invalidArgument .*needs TLS"),
             ("plain endpoints", {"tls": "false", "LOGIN": path, "endpoints": s.stage.open}, AS_APP),
             ("in code", {"tls": "false", "login": path}, AS_APP)])


@row(LIBRARIES)
def new_connections_use_the_renewed_file_or_the_last_good_one(s):
    proxy = s.proxy(s.stage.secured)
    client = s.client(login=(path := s.login(proxy, ca=s.stage.pki.other)), STAY="true")
    client.call("get", "k", expect="^tls ")
    s.login(proxy, path=path)
    s.until("it connects", lambda: client.start("get", "k").wait_for("ended") == "ok v")
    for damage in lambda: s.file(path.read_bytes()[:-200], path), path.unlink:
        damage()
        proxy.cut()
        client.call("put", s.name, "v")
