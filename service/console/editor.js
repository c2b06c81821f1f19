// The form that creates or edits a key. It saves with compare-and-swap against the version that the
// edit began with, so it overwrites another change only after showing it.

import { swap } from "./api.js";
import { editFormat, formatName, fromHex, fromText, parseName, toHex, toText } from "./bytes.js";
import { badge, button, confirmed, field, fill, form, h, input, muted, notice, toast, update } from "./dom.js";
import { timestamp } from "./format.js";
import { indented, joined, resemblesJson, scan, tokensOf } from "./json.js";
import { ApiError } from "./request.js";
import { changeBlock, valueBlock } from "./value.js";
import { failedChange } from "./view.js";

/** @typedef {import("./bytes.js").Bytes} Bytes */
/** @typedef {import("./api.js").Item} Item */
/** @typedef {"lf" | "crlf" | "hex"} Format */

/**
 * @typedef {object} Draft
 * @property {Item | null} base the version that is being replaced; null: the key must not exist
 * @property {string} name the key as typed
 * @property {string} text the value as typed
 * @property {Format} format
 * @property {string} ttl as typed
 * @property {boolean} changed
 */

/**
 * Open edits by key; "" is a new key. They survive a visit to another view and an expired login.
 * @type {Map<Bytes, Draft>}
 */
export const drafts = new Map();

export const hasUnsavedEdit = () => [...drafts.values()].some((draft) => draft.changed);

/** @type {[Format, string][]} */
const kFormats = [
  ["lf", "Text (LF)"],
  ["crlf", "Text (CRLF)"],
  ["hex", "Hexadecimal"],
];

const kCheckDelayMs = 200;

/** @param {Item | null} item */
const isJson = (item) => item !== null && tokensOf(toText(item.value)) !== null;

/**
 * Asks before JSON is replaced by something else.
 * @param {Item | null} stored @param {Bytes} value
 */
async function mayReplace(stored, value) {
  const text = toText(value);
  const cause = isJson(stored) && (text === null ? "It is not UTF-8 text." : scan(text).mistake?.message);
  if (!cause) return true;
  const advice = h("p", "muted", "The stored value is JSON, so programs that read this key may fail.");
  return confirmed("Save a value that is not JSON?", "Save anyway", [h("p", "", cause), advice]);
}

/** @param {Bytes} value @param {Format} format */
function textOf(value, format) {
  return format === "hex" ? toHex(value) : (toText(value) ?? "").replace(/\r\n?/g, "\n");
}

/** @param {Draft} draft @returns {Bytes} */
function valueOf({ text, format }) {
  if (format === "hex") return fromHex(text);
  return fromText(format === "crlf" ? text.replaceAll("\n", "\r\n") : text);
}

/** @param {Item | null} base @param {Bytes} key @returns {Draft} */
export function newDraft(base, key) {
  const format = editFormat(base?.value ?? "");
  return { base, name: formatName(key), text: textOf(base?.value ?? "", format), format, ttl: "", changed: false };
}

/** @param {Item | null} item @param {string} ttl */
function expiryOf(item, ttl) {
  const leaves = item?.lease && "leaves its lease, and ";
  if (ttl && ttl !== "never") return ["The key ", leaves, "will expire this long after the write."];
  if (!ttl && item?.lease) return ["The key keeps its lease."];
  if (!ttl && item?.expires) return ["The key keeps its TTL, and expires at about ", timestamp(item.expires), "."];
  return ["The key ", leaves, "will never expire."];
}

/** For a write that lost to an equal one. A browser repeats a request whose answer was lost, so that may be its own. */
export function sameValueNotice() {
  const advice = "Somebody else wrote it, or an earlier attempt whose answer was lost. Check the key's expiry.";
  return notice("warn", "The key already has this value", advice);
}

/** The field for a new TTL, and a sentence on when the key will then expire. */
export class Expiry {
  input = input({ name: "ttl", placeholder: "30s, 12h or never" });
  #effect = h("span");
  #item;

  /** @param {Item | null} item the version that the write replaces @param {string} ttl */
  constructor(item, ttl = "") {
    this.#item = item;
    this.input.value = ttl;
    this.input.oninput = () => this.describe(this.#item);
    this.element = field("New TTL (optional)", h("div", "row", this.input, this.#effect));
    this.describe(item);
  }

  /** As swap() takes it. */
  get ttl() {
    return this.input.value.trim();
  }

  /** @param {Item | null} item */
  describe(item) {
    this.#item = item;
    update(this.#effect, ...expiryOf(item, this.ttl));
  }
}

export class Editor {
  #id;
  #draft;
  #onClose;
  #name;
  #expiry;
  #area = h("textarea", { class: "mono", spellcheck: "false", autocapitalize: "off" });
  #format = h("select", { "aria-label": "Format" }, ...kFormats.map(([value, label]) => h("option", { value }, label)));
  #save = h("button", "primary", "Save");
  #json = h("div", { class: "row slot" });
  #checkTimer = 0;
  #warning = h("div", { class: "slot", role: "status" });
  #problem = h("div", { class: "slot", tabindex: -1 });

  /**
   * @param {Bytes} id the key; "" lets the user name it
   * @param {Draft} draft
   * @param {(saved: Bytes | null) => void} onClose receives the key if it was saved
   */
  constructor(id, draft, onClose) {
    this.#id = id;
    this.#draft = draft;
    this.#onClose = onClose;
    drafts.set(id, draft);

    this.#name = input({ class: "mono", required: true, value: draft.name });
    this.#expiry = new Expiry(draft.base, draft.ttl);
    this.#area.value = draft.text;
    this.#fitRows();
    this.#format.value = draft.format;
    this.#name.oninput = this.#area.oninput = this.#expiry.element.oninput = () => this.#onInput();
    this.#checkJson();
    this.#format.onchange = () => this.#convert(/** @type {Format} */ (this.#format.value));

    const actions = h("div", "row", this.#save, button("Cancel", () => this.#cancel()));
    this.element = form(
      "stack editor",
      () => this.#submit(draft.base),
      this.#warning,
      id === "" && field("Key (\\xHH stands for a byte, \\\\ for a backslash)", this.#name),
      field("Value", this.#area),
      this.#json,
      this.#expiry.element,
      h("div", "row spread", actions, this.#format),
      this.#problem,
    );
    this.element.onkeydown = (event) => {
      if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) this.element.requestSubmit();
    };
  }

  focus() {
    if (this.#id !== "") return this.#area.focus();
    this.#name.focus();
    this.#name.setSelectionRange(this.#name.value.length, this.#name.value.length);
  }

  /**
   * Warns if the key is no longer the version that the edit began with.
   * @param {Item | null} current
   */
  observe(current) {
    const stale = current?.modRevision !== this.#draft.base?.modRevision && !this.#problem.querySelector(".conflict");
    const title = current ? `This key was changed in revision ${current.modRevision}` : "This key was deleted";
    update(this.#warning, stale && notice("warn", title, "Your edit is kept. Save shows both versions first."));
    this.#expiry.describe(current);
  }

  #onInput() {
    const typed = { name: this.#name.value, text: this.#area.value, ttl: this.#expiry.ttl };
    Object.assign(this.#draft, typed, { changed: true });
    clearTimeout(this.#checkTimer);
    this.#checkTimer = setTimeout(() => this.#checkJson(), kCheckDelayMs);
  }

  #checkJson() {
    const { text, format, base } = this.#draft;
    if (format === "hex" || !(resemblesJson(text) || isJson(base))) return update(this.#json);
    const { mistake } = scan(text);
    if (mistake) {
      const show = () => {
        this.#area.setSelectionRange(mistake.offset, mistake.offset + 1);
        this.#area.focus();
      };
      return update(this.#json, badge("bad", "Not JSON"), muted(mistake.message), button("Go there", show, "quiet"));
    }
    const compact = button("Compact", () => this.#layOut((tokens) => tokens), "quiet");
    update(this.#json, badge("good", "Valid JSON"), button("Format", () => this.#layOut(indented), "quiet"), compact);
  }

  /**
   * Changes the white space between the tokens, and nothing before or after them.
   * @param {typeof indented} layout
   */
  #layOut(layout) {
    const { text } = this.#draft;
    const { tokens, mistake } = scan(text);
    if (mistake || this.#area.readOnly) return;
    const [before, after] = [text.slice(0, text.length - text.trimStart().length), text.slice(text.trimEnd().length)];
    this.#area.value = before + joined(layout(tokens)) + after;
    this.#fitRows();
    this.#onInput();
  }

  #fitRows() {
    this.#area.rows = Math.max(8, this.#area.value.split("\n", 24).length + 1);
  }

  /** @param {Format} format */
  #convert(format) {
    const draft = this.#draft;
    try {
      const value = valueOf(draft);
      if (format !== "hex" && toText(value) === null) throw new Error("These bytes are not UTF-8 text.");
      Object.assign(draft, { format, text: textOf(value, format) });
      if (valueOf(draft) !== value) toast("The line ends were converted");
      this.#area.value = draft.text;
      this.#checkJson();
      fill(this.#problem);
    } catch (error) {
      this.#format.value = draft.format;
      this.#show(error);
    }
  }

  /** @param {unknown} error */
  #show(error) {
    if (!(error instanceof ApiError)) {
      return fill(this.#problem, notice("bad", "Invalid value", error instanceof Error && error.message));
    }
    const doubt = "The value may have been saved. Saving again is safe: it cannot overwrite a later change.";
    fill(this.#problem, failedChange(error, doubt));
  }

  async #cancel() {
    if (!this.#draft.changed || (await confirmed("Discard your changes?", "Discard"))) this.#close(null);
  }

  /** @param {Bytes | null} saved */
  #close(saved) {
    if (drafts.get(this.#id) === this.#draft) drafts.delete(this.#id);
    if (this.element.isConnected) this.#onClose(saved);
  }

  /** @param {Item | null} expected */
  async #submit(expected) {
    if (this.#area.readOnly) return;
    // What is typed during the request would be lost when the editor closes.
    this.#setBusy(true);
    try {
      const key = this.#key();
      const value = valueOf(this.#draft);
      if (!(await mayReplace(expected, value))) return;
      const { succeeded, current } = await swap(key, expected, value, this.#draft.ttl);
      if (!succeeded) return this.#showConflict(key, current, value);
      toast("Saved");
      this.#close(key);
    } catch (error) {
      this.#show(error);
    } finally {
      this.#setBusy(false);
    }
  }

  #key() {
    return this.#id || parseName(this.#draft.name);
  }

  /** @param {boolean} busy */
  #setBusy(busy) {
    this.#area.readOnly = this.#name.readOnly = this.#expiry.input.readOnly = busy;
    this.#save.setAttribute("aria-disabled", String(busy));
  }

  /** @param {Bytes} key @param {Item | null} theirs @param {Bytes} mine */
  #showConflict(key, theirs, mine) {
    const base = this.#draft.base;
    const couldExpire = base?.lease || base?.expires;
    const gone = couldExpire ? "the key has expired or was deleted" : "the key was deleted";
    const cause = !base ? "this key already exists" : theirs ? "the key was changed meanwhile" : gone;
    /** @param {string} title @param {HTMLElement} content */
    const side = (title, content) => h("div", "field", h("h3", "", title), content);
    const show = (/** @type {Bytes} */ value, /** @type {string} */ label) =>
      base ? changeBlock(base.value, value, label) : valueBlock(value, label);
    const sides = h(
      "div",
      "sides",
      theirs && side(`Stored now, revision ${theirs.modRevision}`, show(theirs.value, "Stored version")),
      side("Yours", show(mine, "Your version")),
    );
    // The user may rename a new key first, and `theirs` is then the version of another key.
    const overwrite = () => this.#submit(this.#key() === key ? theirs : null);
    const choices = h(
      "div",
      "row",
      button(theirs ? "Overwrite with mine" : "Create it again", overwrite, "danger"),
      button("Discard mine", () => this.#close(null)),
    );
    const advice = theirs
      ? "To keep both changes, merge them in the field above, then overwrite."
      : couldExpire && "Without a new TTL in the field above, it comes back as a permanent key.";
    const verdict = theirs?.value === mine ? sameValueNotice() : notice("bad", `Not saved: ${cause}`, advice);
    this.#expiry.describe(theirs);
    fill(this.#warning);
    fill(this.#problem, h("div", "stack conflict", verdict, sides, choices));
    this.#problem.focus();
  }
}
