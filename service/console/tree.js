// The tree of keys. The server has no folders: a folder is the part of a key up to a "/".

import { listFolder, measureFolder } from "./api.js";
import { button, empty, h, name, update } from "./dom.js";
import { plural, size } from "./format.js";
import { contains, isAdmin, mayReadAll } from "./rights.js";
import { href, refreshing } from "./view.js";

/** @typedef {import("./bytes.js").Bytes} Bytes */
/** @typedef {import("./api.js").Entry} Entry */

/**
 * An open folder. It shows one page, so that neither the page nor a refresh grows with the folder.
 * @typedef {object} Folder
 * @property {Bytes[]} starts where each page up to the shown one begins
 * @property {Entry[] | null} entries null until loaded
 * @property {Bytes | null} next where the next page begins; null on the last
 * @property {Bytes} [sought] an entry that the next refresh turns to
 * @property {Map<Bytes, import("./api.js").Usage>} sizes of the entries, as far as they are known
 * @property {number} measureAtMs when the sizes are due again; Infinity while they are read
 */

const kPageEntries = 100;
// Sizes cost a scan of all keys in the folder, so they are read at most this often, and for a
// twentieth of the time.
const kMeasureMsMin = 10_000;
const kMeasurePauseFactor = 20;

/**
 * One page of a folder. It begins at a key, because a cursor would pin it to a past revision.
 * @param {Bytes} prefix @param {Bytes} start @param {AbortSignal} signal
 */
async function readPage(prefix, start, signal) {
  const entries = await listFolder(prefix, start, kPageEntries + 1, signal);
  return { entries: entries.slice(0, kPageEntries), next: entries[kPageEntries]?.path ?? null };
}

export class Tree {
  /** @type {Map<Bytes, Folder>} */
  #open = new Map();
  /** @type {Bytes | undefined} */
  #selected;
  /**
   * The folder whose page was just turned: its first entry gets the focus.
   * @type {Bytes | null}
   */
  #turned = null;
  #body = h("nav", { class: "tree", "aria-label": "Keys" });
  #root;
  #signal;
  #refresh;

  /** @param {Bytes} root a prefix, which need not end with "/" @param {AbortSignal} signal */
  constructor(root, signal) {
    this.#root = root;
    this.#signal = signal;
    this.#expand(root);
    this.#refresh = refreshing(signal, () => this.#load(root), { body: this.#body });
    this.#body.onkeydown = (event) => this.#onKey(event);
    this.elements = [this.#refresh.problem, this.#body];
  }

  /**
   * Marks a key, and opens the folders around it.
   * @param {Bytes | undefined} key
   */
  select(key) {
    this.#selected = key;
    if (key?.startsWith(this.#root)) {
      let folder = this.#expand(this.#root);
      for (let at = key.indexOf("/", this.#root.length); at >= 0; at = key.indexOf("/", at + 1)) {
        folder.sought = key.slice(0, at + 1);
        folder = this.#expand(folder.sought);
      }
      folder.sought = key;
    }
    this.#render();
    this.refresh();
  }

  refresh() {
    this.#refresh.now();
  }

  /** Refreshes the sizes too. */
  reload() {
    for (const folder of this.#open.values()) if (folder.measureAtMs !== Infinity) folder.measureAtMs = 0;
    this.refresh();
  }

  /**
   * Moves the focus to the selected key, or else to the first entry.
   * @param {Bytes | undefined} key
   */
  focus(key) {
    const nodes = this.#nodes();
    (nodes.find((node) => node.getAttribute("href") === this.#link(key)) ?? nodes[0])?.focus();
  }

  /** @param {Bytes | undefined} key */
  #link(key) {
    return href("keys", { prefix: this.#root, key });
  }

  /** @param {Bytes} path @returns {Folder} */
  #expand(path) {
    const fresh = { starts: [path], entries: null, next: null, sizes: new Map(), measureAtMs: 0 };
    const folder = this.#open.get(path) ?? fresh;
    this.#open.set(path, folder);
    return folder;
  }

  /** @param {Folder} folder @param {Bytes[]} starts */
  #turn(folder, starts) {
    folder.starts = starts;
    if (folder.measureAtMs !== Infinity) folder.measureAtMs = 0;
    this.refresh();
  }

  /**
   * Reads a folder and the open folders that it shows.
   * @param {Bytes} path
   */
  async #load(path) {
    const folder = this.#open.get(path);
    if (!folder) return;
    const start = folder.starts[folder.starts.length - 1];
    const page = await readPage(path, start, this.#signal);
    if (start !== folder.starts[folder.starts.length - 1]) return; // The user turned the page.
    const { sought = start } = folder;
    delete folder.sought;
    if (!contains({ from: start, end: page.next }, sought)) return this.#turn(folder, [path, sought]);
    Object.assign(folder, page);
    this.#render();
    this.#measure(path, folder);
    if (this.#turned === path) {
      this.#turned = null;
      const nodes = this.#nodes().filter((node) => !node.classList.contains("more"));
      nodes.find((node) => node.closest("ul")?.dataset.id === path)?.focus();
    }
    for (const entry of page.entries) if (entry.isFolder) await this.#load(entry.path);
  }

  /** @param {Bytes} path @param {Folder} folder */
  async #measure(path, folder) {
    const startMs = performance.now();
    const last = folder.entries?.at(-1);
    if (!last || startMs < folder.measureAtMs || !mayReadAll(path)) return;
    folder.measureAtMs = Infinity;
    // The listing reports what is wrong.
    folder.sizes = await measureFolder(path, last.path, this.#signal).catch(() => new Map());
    const tookMs = performance.now() - startMs;
    folder.measureAtMs = startMs + Math.max(kMeasureMsMin, kMeasurePauseFactor * tookMs);
    this.#render();
  }

  #render() {
    const root = this.#open.get(this.#root);
    if (!root?.entries) return;
    if (root.entries.length > 0 || root.starts.length > 1) update(this.#body, this.#list(this.#root, root));
    else if (!isAdmin()) update(this.#body, empty("No keys that you may read", "Access shows your rights."));
    else if (this.#root) update(this.#body, empty("No keys", "No key starts with this prefix."));
    else update(this.#body, empty("No keys yet", "Create one with New key, or with coordctl put."));
  }

  /** @param {Bytes} path @param {Folder} folder @returns {HTMLElement} */
  #list(path, folder) {
    if (!folder.entries) return h("ul", "", h("li", "note muted loading", "Loading…"));
    const { starts, next } = folder;
    /** @param {string} label @param {Bytes[]} to */
    const turn = (label, to) => {
      const action = () => {
        this.#turned = path;
        this.#turn(folder, to);
      };
      return h("li", { "data-id": label }, button(`${label} ${kPageEntries}`, action, "node more"));
    };
    return h(
      "ul",
      { "data-id": path },
      starts.length > 1 && turn(starts.length > 2 ? "Previous" : "First", starts.slice(0, -1)),
      ...folder.entries.map((entry) => this.#item(path, entry, folder.sizes.get(entry.path))),
      next !== null && turn("Next", [...starts, next]),
    );
  }

  /** @param {Bytes} parent @param {Entry} entry @param {import("./api.js").Usage | undefined} usage */
  #item(parent, { path, isFolder }, usage) {
    const amount = usage && [usage.keys !== null && plural(usage.keys, "key"), size(usage.bytes)].filter(Boolean);
    const figures = amount && h("span", "usage", amount.join(", "));
    // A key that ends with "/" is listed inside the folder of the same name.
    const label = name(path.slice(parent.lastIndexOf("/") + 1) || path);
    if (!isFolder) {
      const current = path === this.#selected && "true";
      const link = h("a", { class: "node", href: this.#link(path), "aria-current": current }, label, figures);
      return h("li", { "data-id": `key ${path}` }, link);
    }
    const folder = this.#open.get(path);
    const toggle = () => {
      if (!this.#open.delete(path)) this.#expand(path);
      this.#render();
      this.refresh();
    };
    const node = button(label, toggle, { class: "node", "aria-expanded": String(Boolean(folder)) });
    if (figures) node.append(figures);
    return h("li", { "data-id": `folder ${path}` }, node, folder && this.#list(path, folder));
  }

  #nodes() {
    return /** @type {HTMLElement[]} */ ([...this.#body.querySelectorAll(".node")]);
  }

  /** @param {KeyboardEvent} event */
  #onKey(event) {
    const nodes = this.#nodes();
    const at = nodes.findIndex((node) => node === event.target);
    if (at < 0 || event.altKey || event.ctrlKey || event.metaKey) return;
    const node = nodes[at];
    const expanded = node.getAttribute("aria-expanded");
    const parent = node.closest("ul")?.previousElementSibling;
    /** @type {Record<string, (() => void) | undefined>} */
    const actions = {
      ArrowDown: () => nodes[at + 1]?.focus(),
      ArrowUp: () => nodes[at - 1]?.focus(),
      Home: () => nodes[0].focus(),
      End: () => nodes[nodes.length - 1].focus(),
      ArrowRight: () => (expanded === "false" ? node.click() : expanded && nodes[at + 1]?.focus()),
      ArrowLeft: () => (expanded === "true" ? node.click() : nodes.find((other) => other === parent)?.focus()),
    };
    const action = actions[event.key];
    if (!action) return;
    event.preventDefault();
    action();
  }
}
