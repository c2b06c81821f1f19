// Shows values: as text, JSON or hexadecimal, shortened if large, or as the difference between two.

import { fromText, isBinary, toHex, toText } from "./bytes.js";
import { data, h, muted, update } from "./dom.js";
import { plural, size } from "./format.js";
import { indented, joined, tokensOf } from "./json.js";

/** @typedef {import("./bytes.js").Bytes} Bytes */

// A browser takes seconds to lay out a megabyte of text.
const kTextBytesMax = 32 * 1024;
const kBinaryBytesMax = 2048;
const kPreviewBytesMax = 120;
const kDiffLinesMax = 1000;
const kContextLines = 3;
const kComparedBytesMax = 256 * 1024;

// The user's last choice, for all values.
let formatsJson = true;

/**
 * At most `max` bytes, not ending within a UTF-8 sequence.
 * @param {Bytes} bytes @param {number} max
 */
function head(bytes, max) {
  let end = max;
  while (end > max - 3 && (bytes.charCodeAt(end) & 0xc0) === 0x80) end--;
  return bytes.slice(0, end);
}

/**
 * A scrollable block, which the keyboard must be able to reach.
 * @param {string} label @param {string} kind
 */
function block(label, kind = "") {
  return h("pre", { class: `value ${kind}`, tabindex: 0, role: "group", "aria-label": label });
}

/**
 * Null unless the value is a JSON object or array of a size that can be laid out.
 * @param {Bytes} value
 */
function layoutOf(value) {
  const tokens = value.length <= kComparedBytesMax ? tokensOf(toText(value)) : null;
  return tokens && indented(tokens);
}

/** @param {Bytes} value @param {string} label @returns {HTMLElement} */
export function valueBlock(value, label) {
  const tokens = layoutOf(value);
  if (!tokens) return storedBlock(value, label);
  const element = formatsJson ? jsonBlock(tokens, label) : storedBlock(value, label);
  const toggle = h("button", { type: "button", class: "quiet" }, formatsJson ? "Show as stored" : "Show formatted");
  const wanted = !formatsJson;
  // update() may move this handler to an older button, so it must find its block through the event.
  toggle.onclick = ({ target }) => {
    formatsJson = wanted;
    const shown = target instanceof Element && target.closest(".field");
    if (shown) update(shown, ...valueBlock(value, label).childNodes);
  };
  element.append(h("div", { "data-id": "toggle" }, toggle));
  return element;
}

/** @param {import("./json.js").Token[]} tokens @param {string} label */
function jsonBlock(tokens, label) {
  const element = block(label, "json");
  let room = kTextBytesMax;
  for (const { kind, text } of tokens) {
    if (room < 0) break;
    const bytes = fromText(text);
    element.append(kind === "mark" || kind === "space" ? text : h("span", kind, data(head(bytes, Math.max(room, 4)))));
    room -= bytes.length;
  }
  element.normalize();
  return h("div", "field", element, room < 0 && muted(`Showing the first ${size(kTextBytesMax)}.`));
}

/** @param {Bytes} value @param {string} label */
function storedBlock(value, label) {
  const element = block(label);
  const binary = isBinary(value);
  const shown = binary ? value.slice(0, kBinaryBytesMax) : head(value, kTextBytesMax);
  if (value === "") element.append(muted("Empty value"));
  else element.append(binary ? h("span", "data", toHex(shown)) : data(shown, "lines"));
  const notes = [
    binary && "Binary data, in hexadecimal.",
    shown.length < value.length && `Showing the first ${size(shown.length)} of ${size(value.length)}.`,
  ].filter(Boolean);
  return h("div", "field", element, notes.length > 0 && muted(notes.join(" ")));
}

/**
 * The start of a value, for a table.
 * @param {Bytes} value
 */
export function preview(value) {
  const shown = head(value, kPreviewBytesMax);
  if (value === "") return muted("empty");
  if (toText(shown) === null) return muted(`binary, ${size(value.length)}`);
  return h("span", "mono", data(shown), shown.length < value.length && muted(`… ${size(value.length)}`));
}

/** @typedef {{tag: "span" | "ins" | "del", line: Bytes}} DiffLine */

/**
 * A shortest line-by-line edit, from the table of longest common subsequences.
 * @param {Bytes[]} before @param {Bytes[]} after @returns {DiffLine[]}
 */
function diffLines(before, after) {
  const width = after.length + 1;
  const common = new Uint16Array((before.length + 1) * width);
  for (let i = before.length - 1; i >= 0; i--) {
    for (let j = after.length - 1; j >= 0; j--) {
      const at = i * width + j;
      common[at] = before[i] === after[j] ? common[at + width + 1] + 1 : Math.max(common[at + width], common[at + 1]);
    }
  }
  /** @type {DiffLine[]} */
  const lines = [];
  for (let i = 0, j = 0; i < before.length || j < after.length; ) {
    const at = i * width + j;
    if (before[i] === after[j]) {
      lines.push({ tag: "span", line: before[i++] });
      j++;
    } else if (j === after.length || (i < before.length && common[at + width] >= common[at + 1])) {
      lines.push({ tag: "del", line: before[i++] });
    } else {
      lines.push({ tag: "ins", line: after[j++] });
    }
  }
  return lines;
}

/**
 * Like diffLines(), without its cost for the lines that both start and end with. Null if too many remain.
 * @param {Bytes[]} before @param {Bytes[]} after
 */
function diffMiddle(before, after) {
  const shorter = Math.min(before.length, after.length);
  let start = 0;
  let end = 0;
  while (start < shorter && before[start] === after[start]) start++;
  while (start + end < shorter && before.at(-1 - end) === after.at(-1 - end)) end++;
  const [removed, added] = [before, after].map((lines) => lines.slice(start, lines.length - end));
  if (Math.max(removed.length, added.length) > kDiffLinesMax) return null;
  const same = (/** @type {Bytes} */ line) => /** @type {DiffLine} */ ({ tag: "span", line });
  return after.slice(0, start).map(same).concat(diffLines(removed, added), after.slice(after.length - end).map(same));
}

/**
 * The changes from `before` to `after`; just `after` if they are equal, binary or too large to compare.
 * JSON is compared as it is formatted, unless only its white space differs.
 * @param {Bytes | null} before @param {Bytes} after @param {string} label
 */
export function changeBlock(before, after, label) {
  const comparable = (/** @type {Bytes} */ value) => value.length <= kComparedBytesMax && !isBinary(value);
  if (!before || before === after || !comparable(before) || !comparable(after)) return valueBlock(after, label);
  const [old, fresh] = [before, after].map(layoutOf).map((tokens) => tokens && fromText(joined(tokens)));
  const [left, right] = old && fresh && old !== fresh ? [old, fresh] : [before, after];
  const lines = diffMiddle(left.split("\n"), right.split("\n"));
  if (!lines) return valueBlock(after, label);

  const element = block(label, "diff");
  let room = 2 * kTextBytesMax;
  let skipped = 0;
  const noteSkipped = () => {
    if (skipped > 0) element.append(muted(`… ${plural(skipped, "unchanged line")}`));
    skipped = 0;
  };
  lines.forEach(({ tag, line }, index) => {
    const around = lines.slice(Math.max(0, index - kContextLines), index + kContextLines + 1);
    if (around.every((other) => other.tag === "span")) return void skipped++;
    noteSkipped();
    room -= line.length;
    if (room >= 0) element.append(h(tag, "", data(line, "lines")));
  });
  noteSkipped();
  if (room < 0) return valueBlock(after, label);
  const note = old && fresh && (old === fresh ? "Only white space differs." : "Compared as formatted JSON.");
  return h("div", "field", element, note && muted(note));
}
