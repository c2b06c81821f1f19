// Builds and updates elements. Strings only ever become text nodes or attribute values.

import { fromText, readable } from "./bytes.js";

/** @typedef {import("./bytes.js").Bytes} Bytes */
/** @typedef {Node | string | null | undefined | false} Child */
/** @typedef {Record<string, string | number | boolean | null | undefined>} Attributes */
/** @typedef {"good" | "warn" | "bad" | "info" | "plain"} Tone */

/** @param {Child[]} children */
const present = (children) => /** @type {(Node | string)[]} */ (children.filter(Boolean));

/**
 * @template {Element} E
 * @param {E} element @param {Attributes | string} attributes @param {Child[]} children
 */
function build(element, attributes, children) {
  const all = typeof attributes === "string" ? { class: attributes || null } : attributes;
  for (const [name, value] of Object.entries(all)) {
    if (value === null || value === undefined || value === false) continue;
    element.setAttribute(name, value === true ? "" : String(value));
  }
  for (const child of present(children)) element.append(child);
  return element;
}

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag @param {Attributes | string} attributes a string is the class @param {Child[]} children
 */
export function h(tag, attributes = "", ...children) {
  return build(document.createElement(tag), attributes, children);
}

/** @param {string} tag @param {Attributes} attributes @param {Child[]} children */
export function svg(tag, attributes, ...children) {
  return build(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/**
 * Replaces the children of `parent`.
 * @param {Element} parent @param {Child[]} children
 */
export function fill(parent, ...children) {
  parent.replaceChildren(...present(children));
}

/**
 * Makes the children of `parent` equal to `children`, keeping existing nodes, so that focus,
 * selection and scroll positions survive a refresh. Elements with a data-id keep their identity
 * when their neighbours come and go.
 * @param {Element} parent @param {Child[]} children
 */
export function update(parent, ...children) {
  const wanted = present(children).map((child) => (typeof child === "string" ? new Text(child) : child));
  const idOf = (/** @type {Node} */ node) => (node instanceof Element && node.getAttribute("data-id")) || "";
  const kindOf = (/** @type {Node} */ node) => `${node.nodeName} ${idOf(node)}`;

  /** @type {Map<string, ChildNode[]>} */
  const spare = new Map();
  for (const node of [...parent.childNodes].reverse()) {
    const same = spare.get(kindOf(node)) ?? [];
    same.push(node);
    spare.set(kindOf(node), same);
  }
  const nodes = wanted.map((node) => {
    const old = spare.get(kindOf(node))?.pop();
    if (old) copyInto(old, node);
    return old ?? node;
  });
  for (const unused of spare.values()) for (const node of unused) node.remove();

  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/** @param {Node} old @param {Node} fresh */
function copyInto(old, fresh) {
  if (!(old instanceof Element && fresh instanceof Element)) {
    if (old.nodeValue !== fresh.nodeValue) old.nodeValue = fresh.nodeValue;
    return;
  }
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  if (old instanceof HTMLElement && fresh instanceof HTMLElement) old.onclick = fresh.onclick;
  update(old, ...fresh.childNodes);
}

/** @param {Child} label @param {() => unknown} action @param {Attributes | string} attributes */
export function button(label, action, attributes = "") {
  const element = h("button", attributes, label);
  element.type = "button";
  element.onclick = () => void action();
  return element;
}

/** @param {string} className @param {() => unknown} submit @param {Child[]} children */
export function form(className, submit, ...children) {
  const element = h("form", className, ...children);
  element.onsubmit = (event) => {
    event.preventDefault();
    submit();
  };
  return element;
}

/**
 * A field for keys and names, which the browser must not correct.
 * @param {Attributes} attributes
 */
export function input(attributes) {
  return h("input", { autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes });
}

/** @param {string} label @param {Element} control */
export function field(label, control) {
  return h("label", "field", h("span", "", label), control);
}

/**
 * Users' bytes, with invisible characters made visible.
 * @param {Bytes} bytes @param {"name" | "lines"} kind
 */
export function data(bytes, kind = "name") {
  const element = h("span", "data");
  for (const { text, escaped } of readable(bytes, kind)) {
    element.append(escaped ? h("span", "escape", text) : text);
  }
  element.normalize();
  return element;
}

/**
 * Like data(), for the API's text fields.
 * @param {string} string
 */
export function text(string) {
  return data(fromText(string));
}

/**
 * A key or a lock's name.
 * @param {Bytes} bytes
 */
export function name(bytes) {
  return h("span", "mono", data(bytes));
}

/** @param {Child} content */
export function muted(content) {
  return h("span", "muted", content);
}

/** @param {Child} first @param {Child} second */
export function twoLines(first, second) {
  return h("div", "", first, h("div", "muted small", second));
}

/** @param {Tone} tone @param {Child} label */
export function badge(tone, label) {
  return h("span", `badge ${tone}`, label);
}

/** @param {Tone} tone @param {string} title @param {Child[]} children */
export function notice(tone, title, ...children) {
  const role = tone === "bad" && "alert";
  return h("div", { class: `notice ${tone}`, role }, h("strong", "", title), ...children);
}

/** @param {string} title @param {Child[]} children */
export function empty(title, ...children) {
  return h("p", "empty", h("strong", "", title), ...children);
}

export function loading() {
  return h("p", "empty loading", "Loading…");
}

/** @param {string} title @param {Child[]} controls */
export function pageHeader(title, ...controls) {
  return h("div", "row spread", h("h1", "", title), h("div", "row", ...controls));
}

/**
 * Links to the parts of a view.
 * @param {string} label @param {{label: Child, href: string, current: boolean}[]} parts
 */
export function switcher(label, parts) {
  const links = parts.map((part) => h("a", { href: part.href, "aria-current": part.current && "true" }, part.label));
  return h("nav", { class: "row switcher", "aria-label": label }, ...links);
}

/** @param {string} title @param {Child[]} children */
export function card(title, ...children) {
  return h("section", { class: "card", "data-id": title }, h("header", "row", h("h2", "", title)), ...children);
}

/** @param {[string, Child][]} pairs those without a value are left out */
export function facts(pairs) {
  const shown = pairs.filter(([, value]) => value);
  return h("dl", "facts", ...shown.map(([label, value]) => h("div", "", h("dt", "", label), h("dd", "", value))));
}

/** @param {string} label @param {number} value @param {number} max @param {Tone} tone */
export function meter(label, value, max, tone) {
  return h("meter", { class: tone, "aria-label": label, max, value });
}

/**
 * @template R
 * @typedef {{label: string, cell: (row: R) => Child, class?: "number" | "wide" | "action"}} Column
 */

/**
 * @template R
 * @param {R[]} rows @param {(row: R) => string} idOf @param {Column<R>[]} columns
 */
export function table(rows, idOf, columns) {
  const head = columns.map(({ label, class: kind }) =>
    h("th", { scope: "col", class: kind }, kind === "action" ? h("span", "unseen", label) : label),
  );
  const body = rows.map((row) => {
    const cells = columns.map((column) =>
      h("td", { "data-label": column.label, class: column.class }, column.cell(row)),
    );
    return h("tr", { "data-id": idOf(row) }, ...cells);
  });
  return h("table", "", h("thead", "", h("tr", "", ...head)), h("tbody", "", ...body));
}

/**
 * Asks in a modal dialog. Cancel has the focus, so that a stray Enter changes nothing.
 * @param {string} title @param {string} verb the label of the button that confirms @param {Child[]} children
 * @param {() => Promise<boolean>} attempt runs on confirmation; false keeps the dialog open
 * @returns {Promise<boolean>}
 */
export function confirmed(title, verb, children = [], attempt = async () => true) {
  const dialog = h("dialog", { "aria-label": title });
  const cancel = button("Cancel", () => dialog.close(), { autofocus: true });
  const accept = h("button", "primary", verb);
  const submit = async () => {
    if (cancel.disabled) return;
    // A request that was sent cannot be cancelled.
    cancel.disabled = true;
    accept.setAttribute("aria-disabled", "true");
    if (await attempt()) dialog.close("yes");
    cancel.disabled = false;
    accept.removeAttribute("aria-disabled");
  };
  dialog.append(form("stack", submit, h("h2", "", title), ...children, h("div", "row", accept, cancel)));
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      dialog.remove();
      resolve(dialog.returnValue === "yes");
    });
  });
}

/**
 * An element of index.html.
 * @param {string} id
 */
export function byId(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

let toastTimer = 0;

/**
 * Confirms an action briefly, also to screen readers.
 * @param {string} message
 */
export function toast(message) {
  byId("toast").textContent = message;
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => fill(byId("toast")), 4000);
}
