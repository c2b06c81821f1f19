// Access control: the login form, and the read-only view of users and roles.

import { list, logIn } from "./api.js";
import { fromJson } from "./bytes.js";
import {
  badge, card, empty, field, fill, form, h, input, muted, name, notice, pageHeader, table, text, update,
} from "./dom.js";
import { ApiError, setToken } from "./request.js";
import { Pages, failure, refreshing } from "./view.js";

/** @typedef {import("./api.js").Rule} Rule */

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
      const { token } = await logIn(user.value.trim(), password.value);
      // Without access control an unknown user is served anonymously, and gets no token.
      if (!token) throw new ApiError({ status: 401 });
      setToken(token);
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
function scopeOf({ right, key, prefix, from, end }) {
  const nouns = right === "lock" ? "names" : "keys";
  const start = fromJson(from ?? key);
  if (right === "admin") return [muted("everything")];
  if (right === "backup") return [muted("the whole state")];
  if (end !== undefined) {
    return [muted(start ? `${nouns} from ` : nouns), name(start), muted(" before "), name(fromJson(end))];
  }
  if (start === "") return [muted(`all ${nouns}`)];
  if (from !== undefined) return [muted(`${nouns} from `), name(start)];
  return [muted(prefix ? `${nouns} starting with ` : "exactly "), name(start)];
}

/** @param {import("./api.js").Role} role */
function rulesOf({ rules }) {
  const items = rules.map((rule) => {
    const effect = rule.deny ? badge("bad", `deny ${rule.right}`) : badge("good", `allow ${rule.right}`);
    return h("li", "", effect, " ", ...scopeOf(rule));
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
  const { problem, now } = refreshing(signal, load, { body, hint: `Only administrators see the ${kind}.` });
  return card(title, problem, body);
}

/** @param {boolean} enabled whether access control is on @returns {import("./view.js").View} */
export const accessView = (enabled) => (_, signal) => {
  const users = listCard("users", "Users", signal, [
    { label: "User", cell: (user) => h("b", "", text(user.name)) },
    { label: "Roles", cell: (user) => (user.roles.length > 0 ? text(user.roles.join(", ")) : muted("none")) },
    { label: "Logs in with", cell: (user) => (user.has_password ? "Password or certificate" : "Certificate only") },
  ]);
  const roles = listCard("roles", "Roles", signal, [
    { label: "Role", cell: (role) => h("b", "", text(role.name)) },
    { label: "Rules", cell: rulesOf },
  ]);
  const header = pageHeader("Users and roles", muted("Change them with coordctl user and coordctl role"));
  const off = "Every client may do everything. To turn it on, add an administrator and run coordctl auth enable.";
  return { element: h("div", "stack", header, !enabled && notice("warn", "Access control is off", off), users, roles) };
};
