// The settings view: the limits and quotas that the cluster can set for all members.

import { changeSetting, settings } from "./api.js";
import { badge, button, field, h, input, muted, pageHeader, table, text, update } from "./dom.js";
import { isAdmin } from "./rights.js";
import { act, missingNotice, refreshing } from "./view.js";

/** @typedef {import("./api.js").Setting} Setting */

/** @param {string | null} value */
const shown = (value) => (value ? h("span", "mono", text(value)) : muted(value === null ? "hidden" : "default"));

/**
 * The members' values, with their names unless all agree.
 * @param {Setting} setting @param {"value" | "own"} which
 */
function valuesOf({ members }, which) {
  const values = [...new Set(members.map((member) => member[which]))];
  const lines = values.map((value) => {
    const names = members.filter((member) => member[which] === value).map(({ name }) => name);
    return h("li", "", shown(value), values.length > 1 && muted(text(` on ${names.join(", ")}`)));
  });
  return h("ul", "", ...lines);
}

/** @param {Setting} setting as the user saw it @param {string | null} value */
async function change(setting, value) {
  const { unconfirmed } = await changeSetting(setting, value);
  const rest = unconfirmed.length > 0 ? `, but not yet on ${unconfirmed.join(", ")}` : "";
  return `${setting.name} is ${value === null ? "unset" : "set"}${rest}`;
}

/** @param {Setting} setting */
function askToSet(setting) {
  const { name, cluster, members } = setting;
  const box = input({ class: "mono", value: cluster ?? members[0]?.value, autofocus: true });
  const advice = h("p", "muted", "It takes effect at once on all members, and overrides their own values.");
  return act(`Set ${name}?`, "Set", () => change(setting, box.value.trim()), field("Value", box), advice);
}

/** @param {Setting} setting */
function askToUnset(setting) {
  const own = [h("p", "muted", "Each member returns to its own value:"), valuesOf(setting, "own")];
  return act(`Unset ${setting.name}?`, "Unset", () => change(setting, null), ...own);
}

/** @type {import("./view.js").View} */
export function settingsView(_, signal) {
  const body = h("div", "stack");
  /** @param {Setting} setting */
  const origin = ({ cluster, differs, members }) => {
    if (differs) return badge("warn", "Members differ");
    const isSet = cluster !== null || members.some(({ source }) => source === "cluster");
    return isSet ? badge("info", "The cluster") : muted("Each member");
  };
  /** @param {Setting} setting */
  const actions = (setting) => {
    const unset = setting.cluster !== null && button("Unset", () => askToUnset(setting).then(now), "quiet");
    const set = button("Set", () => askToSet(setting).then(now), { class: "quiet", "data-id": "set" });
    return isAdmin() && h("span", "", unset, " ", set);
  };
  const load = async () => {
    const answer = await settings(signal);
    const list = table(answer.settings, (setting) => setting.name, [
      { label: "Setting", cell: (setting) => h("b", "nowrap", setting.name) },
      { label: "Value", cell: (setting) => valuesOf(setting, "value") },
      { label: "Set by", cell: origin },
      { label: "Action", class: "action", cell: actions },
    ]);
    update(body, missingNotice(answer.missing), h("section", "card", list));
  };
  const { problem, now } = refreshing(signal, load, { body });
  return { element: h("div", "stack", pageHeader("Settings"), problem, body) };
}
