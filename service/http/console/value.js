// Shows values: as text or hexadecimal, shortened if large, or as the difference between two.

import { isBinary, toHex, toText } from "./bytes.js";
import { data, h, muted } from "./dom.js";
import { plural, size } from "./format.js";

/** @typedef {import("./bytes.js").Bytes} Bytes */

// A browser takes seconds to lay out a megabyte of text.
const kTextBytesMax = 32 * 1024;
const kBinaryBytesMax = 2048;
const kPreviewBytesMax = 120;
const kDiffLinesMax = 1000;
const kContextLines = 3;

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

/** @param {Bytes} value @param {string} label */
export function valueBlock(value, label) {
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
 * The changes from `before` to `after`; just `after` if they are equal, binary or too large to compare.
 * @param {Bytes | null} before @param {Bytes} after @param {string} label
 */
export function changeBlock(before, after, label) {
  const comparable = (/** @type {Bytes} */ value) =>
    value.length <= kTextBytesMax && !isBinary(value) && value.split("\n").length <= kDiffLinesMax;
  if (!before || before === after || !comparable(before) || !comparable(after)) return valueBlock(after, label);

  const lines = diffLines(before.split("\n"), after.split("\n"));
  const element = block(label, "diff");
  let skipped = 0;
  const noteSkipped = () => {
    if (skipped > 0) element.append(muted(`… ${plural(skipped, "unchanged line")}`));
    skipped = 0;
  };
  lines.forEach(({ tag, line }, index) => {
    const around = lines.slice(Math.max(0, index - kContextLines), index + kContextLines + 1);
    if (around.every((other) => other.tag === "span")) return void skipped++;
    noteSkipped();
    element.append(h(tag, "", data(line, "lines")));
  });
  noteSkipped();
  return element;
}
