// Checks and lays out JSON. Tokens stay as they were written: JSON.parse would round large numbers,
// reorder names that are numbers, drop repeated names and rewrite escapes.

/** @typedef {{kind: "name" | "string" | "literal" | "mark" | "space", text: string}} Token */
/** @typedef {{offset: number, message: string}} Mistake */

const kSpace = /[ \t\r\n]*/y;
const kStringStart = /"[^"\\\0-\x1f]*(?:\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})[^"\\\0-\x1f]*)*/y;
const kLiteral = /true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
// Without a limit, the size of the layout would grow with the square of the depth.
const kIndentsMax = 24;

/**
 * Whether a text starts as an object or array does, and not as a template or a section of an INI file.
 * @param {string} text
 */
export const resemblesJson = (text) => /^\s*(?:\{(?![{%])|\[(?![a-z][\w .-]*\]))/i.test(text);

/**
 * Reads RFC 8259's grammar. A byte order mark may come first.
 * @param {string} text @returns {{tokens: Token[], mistake: Mistake | null}} `tokens` has no white space
 */
export function scan(text) {
  /** @type {Token[]} */
  const tokens = [];
  /** @type {string[]} */
  const closers = [];
  let wanted = "value";
  let at = text.startsWith("\ufeff") ? 1 : 0;
  /** @param {RegExp} pattern */
  const match = (pattern) => {
    pattern.lastIndex = at;
    return pattern.exec(text)?.[0] ?? "";
  };
  /** @param {Token["kind"]} kind @param {string} token @param {string} next */
  const take = (kind, token, next) => {
    tokens.push({ kind, text: token });
    at += token.length;
    wanted = next;
  };
  /** @param {string} expected */
  const fail = (expected, offset = at) => {
    const lines = text.slice(0, offset).replace(/^\ufeff/, "").split("\n");
    const column = [...lines[lines.length - 1]].length + 1;
    return { tokens, mistake: { offset, message: `Line ${lines.length}, column ${column}: expected ${expected}.` } };
  };

  for (;;) {
    at += match(kSpace).length;
    const first = text.charAt(at);
    const closer = closers.at(-1);
    if (first === closer && (wanted === "separator" || isOpener(tokens.at(-1)))) {
      closers.pop();
      take("mark", first, "separator");
    } else if (wanted === "separator") {
      if (!closer) return first ? fail("the end of the text") : { tokens, mistake: null };
      if (first !== ",") return fail(`a comma or ${closer}`);
      take("mark", first, closer === "}" ? "name" : "value");
    } else if (wanted === "colon") {
      if (first !== ":") return fail("a colon");
      take("mark", first, "value");
    } else if (first === '"') {
      const start = match(kStringStart);
      const stop = text[at + start.length];
      if (stop !== '"') return fail(stop === "\\" ? "a valid escape" : "the end of the string", at + start.length);
      if (wanted === "name") take("name", start + stop, "colon");
      else take("string", start + stop, "separator");
    } else if (wanted === "name") {
      return fail("a name in double quotes");
    } else if (first === "{" || first === "[") {
      closers.push(first === "{" ? "}" : "]");
      take("mark", first, first === "{" ? "name" : "value");
    } else {
      const literal = match(kLiteral);
      if (!literal) return fail("a value");
      take("literal", literal, "separator");
    }
  }
}

/** @param {Token | undefined} token */
const isOpener = (token) => token?.text === "{" || token?.text === "[";

/**
 * The tokens of a valid object or array; null for any other text.
 * @param {string | null} text
 */
export function tokensOf(text) {
  if (text === null || !/^\s*[[{]/.test(text)) return null;
  const { tokens, mistake } = scan(text);
  return mistake ? null : tokens;
}

/**
 * Adds white space, so that each member and element has a line.
 * @param {Token[]} tokens @returns {Token[]}
 */
export function indented(tokens) {
  let depth = 0;
  return tokens.flatMap((token, index) => {
    const previous = tokens[index - 1];
    const closes = token.text === "}" || token.text === "]";
    depth += Number(isOpener(previous)) - Number(closes);
    const breaks = previous?.text === "," || closes !== isOpener(previous);
    const space = breaks ? `\n${"  ".repeat(Math.min(depth, kIndentsMax))}` : previous?.text === ":" ? " " : "";
    return space ? [{ kind: "space", text: space }, token] : [token];
  });
}

/** @param {Token[]} tokens */
export const joined = (tokens) => tokens.map((token) => token.text).join("");
