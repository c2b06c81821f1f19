// Login files. write_login_files of ../package_tests.py has made the folders good and bad.
const assert = require("node:assert/strict");
const fs = require("node:fs");
const { connect, member, proxy, test } = require("./support");

const LOGIN = "good/clean", ELSEWHERE = process.env.OPEN_MEMBER;
/** A valid certificate, which names no user. */
const MEMBER = { certFile: "ca/n1.crt", keyFile: "ca/n1.key" };
const variables = (values) => Object.fromEntries(Object.entries(values).map(([name, it]) => [`COORDCTL_${name}`, it]));
const put = async (options, values = {}) => connect({ env: variables(values), ...options }).put("login", "");

/** The login file with other endpoints, and another CA. */
function changed(endpoints, authority = "ca") {
  const blocks = ["ca/app.key", "ca/app.crt", `${authority}/ca.crt`].map((file) => fs.readFileSync(file));
  fs.writeFileSync("changed", `endpoints = ${endpoints}\n${blocks.join("")}`);
  return "changed";
}

test("a login file is all that a program needs", async () => {
  await put({}, { LOGIN, ENDPOINTS: "", TLS_CERT: "", TLS: "false" });
  await put({ login: LOGIN });
});

test("a file that cannot log in is named with the cause", async () => {
  for (const [login, cause] of [["missing", "ENOENT"], ["good", "EISDIR"], ["bad/key", "no unencrypted key"],
    ["bad/certificate", "no certificate"], ["bad/own", "no certificate .* key"]]) {
    for (const endpoints of [undefined, member]) {
      const error = { code: "tls", message: new RegExp(`${login}: .*${cause}`) };
      assert.throws(() => connect({ login, endpoints }), error);
      assert.throws(() => connect({ env: { COORDCTL_LOGIN: login }, endpoints }), error);
    }
  }
  assert.throws(() => connect({ login: "" }), { code: "invalidArgument", message: /empty/ });
  await connect({ env: { ...process.env, COORDCTL_LOGIN: "" } }).put("login", "");
});

test("no error shows the key", () => {
  assert.throws(() => connect({ login: "bad/lines" }), { message: /^[^-]*line of its own[^-]*$/ });
  const env = { COORDCTL_LOGIN: fs.readFileSync(LOGIN, "utf8") };
  for (const endpoints of [undefined, member]) {
    assert.throws(() => connect({ env, endpoints }), { message: /^[^-]*not its content$/ });
  }
});

test("a file without endpoints needs them from elsewhere", async () => {
  for (const login of ["bad/endpoints", changed(" ")]) {
    assert.throws(() => connect({ login }), { code: "invalidArgument", message: new RegExp(`${login} .*endpoints`) });
    await put({ login, endpoints: member });
    await put({}, { LOGIN: login, ENDPOINTS: member });
  }
});

test("a login in code ignores the variables", async () => {
  const values = { LOGIN: "missing", ENDPOINTS: ELSEWHERE, TLS: "maybe", TLS_CA: "other/ca.crt", TLS_CERT: "missing" };
  for (const wrong of [{ USER: "root", PASSWORD: "wrong" }, { TOKEN: "wrong" }]) {
    await put({ login: LOGIN }, { ...values, ...wrong });
  }
  assert.throws(() => connect({ login: LOGIN, env: { COORDCTL_TIMEOUT: "x" }, timeout: undefined }), /TIMEOUT/);
});

test("endpoints, a CA and a password override those of the file", async () => {
  const login = changed(ELSEWHERE, "other");
  await assert.rejects(put({ login, endpoints: member }), { code: "tls" });
  await put({ login, endpoints: member, caFile: "ca/ca.crt" });
  await put({ endpoints: member, caFile: "ca/ca.crt" }, { LOGIN: login });
  await put({}, { LOGIN: login, ENDPOINTS: member, TLS_CA: "ca/ca.crt" });
  await put({ login: LOGIN, user: "root", password: "secret" });
  await assert.rejects(put({ login: LOGIN, user: "root", password: "wrong" }), { code: "unauthenticated" });
  await assert.rejects(put({}, { LOGIN, TOKEN: "wrong" }), { code: "unauthenticated" });
});

test("a certificate in code replaces the variable's, and one beside the login is refused", async () => {
  const ambiguous = { code: "invalidArgument", message: /both/ };
  await assert.rejects(put(MEMBER, { LOGIN }), { code: "unauthenticated" });
  await put({ certFile: "ca/app.crt", keyFile: "ca/app.key" }, { LOGIN: "bad/own", TLS_CERT: "missing" });
  await assert.rejects(put({ login: LOGIN, ...MEMBER }), ambiguous);
  await assert.rejects(put({}, { LOGIN, TLS_CERT: "ca/app.crt", TLS_KEY: "ca/app.key" }), ambiguous);
});

test("tls: false turns off the TLS of the variable, but not that of a login in code", async () => {
  await assert.rejects(put({ tls: false }, { LOGIN }), { code: "invalidArgument", message: /needs TLS/ });
  await put({ tls: false, endpoints: ELSEWHERE }, { LOGIN });
  await put({ tls: false, login: LOGIN });
});

test("new connections use the renewed file, or the last good one", async (key) => {
  const way = await proxy(), login = changed(way.endpoints, "other"), client = connect({ login });
  await assert.rejects(client.put(key, ""), { code: "tls" });
  changed(way.endpoints);
  await client.put(key, "");
  for (const damage of [() => fs.truncateSync(login, fs.statSync(login).size - 200), () => fs.rmSync(login)]) {
    damage();
    way.cut();
    await client.put(key, "");
  }
});
