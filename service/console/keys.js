// The keys view: the tree, and beside it one key with its value, history and actions.

import { getKey, keyHistory, swap } from "./api.js";
import { formatName, toArray } from "./bytes.js";
import {
  badge, button, card, confirmed, data, empty, facts, fill, h, muted, name, notice, pageHeader, toast, update,
} from "./dom.js";
import { Editor, Expiry, drafts, newDraft, sameValueNotice } from "./editor.js";
import { size, timestamp } from "./format.js";
import { childOf } from "./request.js";
import { allowed, mayWrite } from "./rights.js";
import { Search } from "./search.js";
import { Tree } from "./tree.js";
import { changeBlock, valueBlock } from "./value.js";
import { Pages, failedChange, href, filterForm, refreshing } from "./view.js";

/** @typedef {import("./bytes.js").Bytes} Bytes */
/** @typedef {import("./api.js").Item} Item */
/** @typedef {import("./api.js").Version} Version */

const kReadOnlyPrefix = "_coord/";
const kFilters = { find: "Search", prefix: "Key prefix" };

/** @type {import("./view.js").View} */
export function keysView(first, signal) {
  const prefix = first.prefix ?? "";
  const find = first.find ?? "";
  const tree = find ? new Search(prefix, find, signal) : new Tree(prefix, signal);
  const detail = h("div", { class: "stack detail", tabindex: -1 });
  const filter = h("header", "row", filterForm("keys", { prefix, find }, kFilters));
  // Submitting the same search does not change the address.
  filter.onsubmit = () => tree.reload();
  const browser = h("section", "card browser", filter, ...tree.elements);
  const split = h("div", "split", browser, detail);
  const create = h("a", { class: "button primary", hidden: allowed("write", "").length === 0 }, "New key");
  let selection = childOf(signal);
  /** @type {Bytes | undefined} */
  let selected;

  /** @param {import("./view.js").Params} params */
  const navigate = (params) => {
    if ((params.prefix ?? "") !== prefix || (params.find ?? "") !== find) return false;
    const { key } = params;
    selection.abort();
    selection = childOf(signal);
    tree.select(key);
    const folder = key ? key.slice(0, key.lastIndexOf("/") + 1) : (allowed("write", prefix)[0]?.from ?? prefix);
    create.href = href("keys", { prefix, find, key, new: "1" });
    split.classList.toggle("chosen", Boolean(key || params.new));
    const back = h("a", { class: "back", href: href("keys", { prefix, find }) }, "← All keys");

    if (params.new) {
      const kept = drafts.get("");
      const editor = new Editor("", kept?.changed ? kept : newDraft(null, folder), (saved) => {
        tree.reload();
        location.hash = href("keys", { prefix, find, key: saved ?? key });
      });
      fill(detail, back, card("New key", h("div", "pad", editor.element)));
      editor.focus();
    } else if (key) {
      fill(detail, back, ...new KeyPanel(key, selection.signal, () => tree.reload()).elements);
      // On a narrow screen the key replaces the tree, which then cannot keep the focus.
      if (!browser.offsetParent || !browser.contains(document.activeElement)) detail.focus();
    } else {
      fill(detail, h("div", "card", empty("No key selected", "Choose a key to see its value and history.")));
      if (selected) tree.focus(selected);
    }
    selected = key;
    return true;
  };
  // The editor can take the focus only once it is in the document.
  queueMicrotask(() => navigate(first));
  return { element: h("div", "stack", pageHeader("Keys", create), split), navigate };
}

/**
 * Saves a value as a file.
 * @param {Item} item
 */
function download({ key, value }) {
  const url = URL.createObjectURL(new Blob([toArray(value)], { type: "application/octet-stream" }));
  h("a", { href: url, download: formatName(key.slice(key.lastIndexOf("/") + 1)) || "value" }).click();
  setTimeout(() => URL.revokeObjectURL(url), 10_000);
}

class KeyPanel {
  #key;
  #signal;
  #onWrite;
  #writable;
  /**
   * Undefined until loaded; null if the key does not exist.
   * @type {Item | null | undefined}
   */
  #item;
  /** @type {Version[]} */
  #versions = [];
  /** Set when the versions must be read even if the key is unchanged. */
  #historyStale = true;
  /**
   * The revisions whose values are shown.
   * @type {Set<number>}
   */
  #unfolded = new Set();
  /** @type {Editor | null} */
  #editor = null;
  #pages;
  #refresh;
  #title;
  #actions = h("div", "row");
  #content = h("div", "stack pad");
  #editing = h("div", "slot pad");
  #outcome = h("div", "slot");
  #history = h("div", "slot");

  /** @param {Bytes} key @param {AbortSignal} signal @param {() => void} onWrite */
  constructor(key, signal, onWrite) {
    this.#key = key;
    this.#signal = signal;
    this.#onWrite = onWrite;
    this.#writable = !key.startsWith(kReadOnlyPrefix) && mayWrite(key);
    this.#pages = new Pages((cursor) => keyHistory(key, cursor, signal));
    this.#refresh = refreshing(signal, () => this.#load(), { body: this.#content });
    this.#title = h("h2", { tabindex: -1 }, name(key));
    const header = h("header", "row spread", this.#title, this.#actions);
    const main = h("section", "card key", header, this.#refresh.problem, this.#outcome, this.#content, this.#editing);
    this.elements = [main, this.#history];
    const draft = drafts.get(key);
    if (draft?.changed) this.#edit(draft);
  }

  async #load() {
    const item = await getKey(this.#key, this.#signal, this.#item);
    // A key that is still missing may have come and gone.
    if (item !== null && item === this.#item && !this.#historyStale) return;
    this.#item = item;
    this.#historyStale = true;
    this.#editor?.observe(item);
    this.#renderValue();
    this.#versions = await this.#pages.load();
    this.#historyStale = false;
    this.#renderHistory();
  }

  #reload() {
    this.#historyStale = true;
    this.#refresh.now();
  }

  #renderValue() {
    const item = this.#item;
    this.#content.hidden = this.#actions.hidden = this.#editor !== null;
    if (item === undefined) return;
    const edit = () => this.#edit(newDraft(item, this.#key));
    /** @param {string} label @param {() => unknown} action */
    const action = (label, action, style = "") => button(label, action, { class: style, "data-id": label });
    update(
      this.#actions,
      !this.#writable && badge("plain", "Read-only"),
      this.#writable && action(item ? "Edit" : "Create", edit),
      item && action("Download", () => download(item)),
      item && this.#writable && action("Delete", () => this.#delete(item), "danger"),
    );
    if (!item) return update(this.#content, empty("This key does not exist"));
    const details = facts([
      ["Size", size(item.value.length)],
      ["Version", String(item.version)],
      ["Modified", `revision ${item.modRevision}`],
      ["Created", `revision ${item.createRevision}`],
      ["Lease", item.lease && h("a", { class: "mono", href: href("sessions", { id: item.lease }) }, item.lease)],
      ["Expires", item.expires && h("span", "", "about ", timestamp(item.expires))],
    ]);
    update(this.#content, valueBlock(item.value, "Value"), details);
  }

  #renderHistory() {
    const versions = this.#versions;
    if (versions.length === 0) return update(this.#history);
    const rows = versions.map((version, index) => this.#versionRow(version, versions[index + 1]));
    const compacted = versions[versions.length - 1].version !== 1;
    const footer =
      this.#pages.footer(() => this.#reload()) || (compacted && h("footer", "muted", "Older versions were compacted."));
    update(this.#history, card("History", h("ol", "versions", ...rows), footer));
  }

  /** @param {Version} version @param {Version | undefined} older */
  #versionRow(version, older) {
    const { revision, value, author } = version;
    const isCurrent = revision === this.#item?.modRevision;
    const verb = value === null ? "Deleted" : version.version === 1 ? "Created" : "Changed";
    const summary = h(
      "summary",
      "",
      h("b", "", `Revision ${revision} `),
      isCurrent && badge("info", "Current"),
      " ",
      h("span", "author", muted(author ? `${verb} by ` : verb), author && data(author)),
      " ",
      timestamp(version.time),
    );
    // Values are drawn on demand: a page of versions can hold megabytes.
    summary.onclick = (event) => {
      event.preventDefault();
      if (!this.#unfolded.delete(revision)) this.#unfolded.add(revision);
      this.#renderHistory();
    };
    const open = this.#unfolded.has(revision);
    const details = h("details", { open }, summary);
    if (open && value === null) details.append(h("div", "muted", "The key was deleted."));
    if (open && value !== null) {
      const rollBack = button("Roll back to this version", () => this.#rollBack(revision, value));
      const shown = changeBlock(older?.value ?? null, value, `Revision ${revision}`);
      details.append(h("div", "stack", shown, this.#writable && !isCurrent && h("div", "", rollBack)));
    }
    return h("li", { "data-id": revision }, details);
  }

  /** @param {import("./editor.js").Draft} draft */
  #edit(draft) {
    this.#editor = new Editor(this.#key, draft, () => {
      this.#editor = null;
      fill(this.#editing);
      this.#renderValue();
      this.#title.focus();
      this.#reload();
      this.#onWrite();
    });
    fill(this.#outcome);
    fill(this.#editing, this.#editor.element);
    this.#renderValue();
    this.#editor.focus();
  }

  /** @param {Item} item */
  async #delete(item) {
    const advice = h("p", "muted", "Its history can restore it until that is compacted.");
    if (await confirmed("Delete this key?", "Delete", [name(this.#key), advice])) {
      await this.#write(item, null, "Deleted");
    }
  }

  /** @param {number} revision @param {Bytes} value */
  async #rollBack(revision, value) {
    const item = this.#item ?? null;
    const expiry = new Expiry(item);
    const advice = h("p", "muted", "This writes the old value as a new revision.");
    const change = changeBlock(item?.value ?? null, value, "The change");
    const content = [name(this.#key), change, advice, expiry.element];
    if (await confirmed(`Roll back to revision ${revision}?`, "Roll back", content)) {
      await this.#write(item, value, "Rolled back", expiry.ttl);
    }
  }

  /** @param {Item | null} expected what the user saw @param {Bytes | null} value @param {string} done */
  async #write(expected, value, done, ttl = "") {
    try {
      const { succeeded, current } = await swap(this.#key, expected, value, ttl);
      const advice = "The key was changed meanwhile. Check its new state, then try again.";
      const isSame = (current?.value ?? null) === value;
      const same = value === null ? notice("warn", "The key is already gone") : sameValueNotice();
      fill(this.#outcome, !succeeded && (isSame ? same : notice("bad", `Not ${done.toLowerCase()}`, advice)));
      if (succeeded) toast(done);
    } catch (error) {
      fill(this.#outcome, failedChange(error));
    }
    this.#title.focus();
    this.#reload();
    this.#onWrite();
  }
}
