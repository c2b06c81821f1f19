// Access control: the login form, and the read-only view of users and roles.

import { checkPassword, currentLogin, list, logIn, logins } from "./api.js";
import {
  badge, card, empty, field, fill, form, h, input, muted, notice, pageHeader, table, text, twoLines, update,
} from "./dom.js";
import { count, timestamp } from "./format.js";
import { ApiError, setToken } from "./request.js";
import { describeRange, isAdmin, rangeOf } from "./rights.js";
import { Pages, failure, href, missingNotice, refreshing } from "./view.js";

/** @typedef {import("./api.js").Rule} Rule */

/** @param {import("./request.js").Account} account */
async function signIn(account) {
  try {
    const { token } = await logIn(account.user, account.password);
    // Without access control an unknown user is served anonymously, and gets no token.
    if (!token) throw new ApiError({ status: 401 });
    setToken(token);
  } catch (error) {
    // Without a quorum, or beyond a limit on connections, the member issues no token.
    if (!(error instanceof ApiError && ["noQuorum", "overloaded"].includes(error.code))) throw error;
    await checkPassword(account);
    setToken(null, account);
  }
}

/** @param {string} reason @param {() => void} onLogin @param {import("./dom.js").Child} alternative */
export function loginForm(reason, onLogin, alternative) {
  const user = input({ name: "user", autocomplete: "username", required: true, autofocus: true });
  const password = input({ name: "password", type: "password", autocomplete: "current-password", required: true });
  const submit = h("button", "primary", "Log in");
  const problem = h("div", "slot");
  const send = async () => {
    if (submit.hasAttribute("aria-disabled")) return;
    submit.setAttribute("aria-disabled", "true");
    try {
      await signIn({ user: user.value.trim(), password: password.value });
      onLogin();
    } catch (error) {
      const wrong = error instanceof ApiError && error.status === 401;
      fill(problem, wrong ? notice("bad", "Wrong user name or password") : failure(error));
      password.focus();
      password.select();
    }
    submit.removeAttribute("aria-disabled");
  };
  return form(
    "card stack login",
    send,
    h("div", "", h("h1", "", "Log in"), h("p", "muted", reason)),
    !window.isSecureContext &&
      notice("warn", "This connection is not encrypted", "Others on the network can read your password."),
    field("User", user),
    field("Password", password),
    problem,
    submit,
    alternative,
  );
}

/** @param {Rule} rule */
function scopeOf(rule) {
  if (rule.right === "admin") return muted("everything");
  if (rule.right === "backup") return muted("the whole state");
  return describeRange(rangeOf(rule), rule.right === "lock" ? "names" : "keys");
}

/** @param {import("./api.js").Role} role */
function rulesOf({ rules }) {
  const items = rules.map((rule) => {
    const effect = rule.deny ? badge("bad", `deny ${rule.right}`) : badge("good", `allow ${rule.right}`);
    return h("li", "", effect, " ", scopeOf(rule));
  });
  return items.length > 0 ? h("ul", "field", ...items) : muted("none");
}

/**
 * @template {"users" | "roles"} K
 * @param {K} kind @param {string} title @param {AbortSignal} signal
 * @param {import("./dom.js").Column<import("./api.js").Listed[K]>[]} columns
 */
function listCard(kind, title, signal, columns) {
  const body = h("div");
  const pages = new Pages((cursor) => list(kind, { cursor }, signal));
  const load = async () => {
    const rows = await pages.load();
    update(body, rows.length > 0 ? table(rows, (row) => row.name, columns) : empty(`No ${kind}`), pages.footer(now));
  };
  const { problem, now } = refreshing(signal, load, { body });
  return card(title, problem, body);
}

/** @type {import("./dom.js").Column<import("./api.js").Role>[]} */
const kRoleColumns = [
  { label: "Role", cell: (role) => h("b", "", text(role.name)) },
  { label: "Rules", cell: rulesOf },
];

/** @param {AbortSignal} signal */
function ownRights(signal) {
  const body = h("section", "card");
  const load = async () => {
    const { roles = [] } = await currentLogin(signal);
    update(body, roles.length > 0 ? table(roles, (role) => role.name, kRoleColumns) : empty("You have no role"));
  };
  return h("div", "stack", pageHeader("Your rights"), refreshing(signal, load, { body }).problem, body);
}

/** @type {import("./dom.js").Column<import("./api.js").ConnectedLogin>[]} */
const kLoginColumns = [
  {
    label: "Certificate",
    cell: (login) => twoLines(h("span", "", text(login.fingerprint), " ", login.kept && badge("good", "kept")),
      text(login.identity ?? login.issuer)),
  },
  { label: "Issued", cell: (login) => timestamp(login.issued) },
  { label: "Expires", cell: (login) => timestamp(login.expires) },
  { label: "Connections", class: "number", cell: (login) => count(login.connections) },
  { label: "From", cell: (login) => text(login.hosts.join(", ")) },
];

/** @param {string} user @param {AbortSignal} signal */
function loginsOf(user, signal) {
  const body = h("section", "card");
  const load = async () => {
    const { logins: rows, more, cut_off, missing } = await logins(user, signal);
    update(
      body,
      missingNotice(missing),
      cut_off && h("p", "", "Files from before ", timestamp(cut_off), " are revoked, unless kept."),
      rows.length > 0
        ? table(rows, (row) => `${row.fingerprint} ${row.identity}`, kLoginColumns)
        : empty("No certificate of this user is connected"),
      more && muted(`Only the first ${count(rows.length)} are shown.`),
    );
  };
  const header = pageHeader(`Logins of ${user}`, muted("End them with coordctl user revoke-logins"));
  return h("div", "stack", header, refreshing(signal, load, { body }).problem, body);
}

/** @param {import("./api.js").User} user */
const credentialsOf = ({ has_password, identities }) =>
  [has_password ? "Password or certificate" : identities ? "Certificate" : "Certificate only", ...(identities ?? [])].join(", ");

/** @param {boolean} enabled whether access control is on @returns {import("./view.js").View} */
export const accessView = (enabled) => (query, signal) => {
  if (!isAdmin()) return { element: ownRights(signal) };
  if (query.user) return { element: loginsOf(query.user, signal) };
  const users = listCard("users", "Users", signal, [
    { label: "User", cell: (user) => h("a", { href: href("access", { user: user.name }) }, text(user.name)) },
    { label: "Roles", cell: (user) => (user.roles.length > 0 ? text(user.roles.join(", ")) : muted("none")) },
    { label: "Logs in with", cell: (user) => text(credentialsOf(user)) },
  ]);
  const roles = listCard("roles", "Roles", signal, kRoleColumns);
  const header = pageHeader("Users and roles", muted("Change them with coordctl user and coordctl role"));
  const off = "Every client may do everything. To turn it on, add an administrator and run coordctl auth enable.";
  return { element: h("div", "stack", header, !enabled && notice("warn", "Access control is off", off), users, roles) };
};
