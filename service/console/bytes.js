// Keys and values as bytes, and their conversions to and from text, JSON and URLs.

/**
 * One character, 0 to 255, per byte. Such strings compare and sort as the server's keys do.
 * @typedef {string} Bytes
 */

/** @typedef {string | {base64: string}} JsonBytes The API's encoding of bytes. */

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** @param {Uint8Array} array @returns {Bytes} */
export function fromArray(array) {
  let bytes = "";
  for (let at = 0; at < array.length; at += 8192) {
    bytes += String.fromCharCode(...array.subarray(at, at + 8192));
  }
  return bytes;
}

/** @param {Bytes} bytes */
export function toArray(bytes) {
  const array = new Uint8Array(bytes.length);
  for (let at = 0; at < bytes.length; at++) array[at] = bytes.charCodeAt(at);
  return array;
}

/** @param {string} text @returns {Bytes} */
export function fromText(text) {
  return fromArray(new TextEncoder().encode(text));
}

/** @param {Bytes} bytes @returns {string | null} null if the bytes are not UTF-8 */
export function toText(bytes) {
  try {
    return decoder.decode(toArray(bytes));
  } catch {
    return null;
  }
}

/** @param {JsonBytes | null | undefined} json @returns {Bytes} */
export function fromJson(json) {
  if (json === null || json === undefined) return "";
  return typeof json === "string" ? fromText(json) : atob(json.base64);
}

/** @param {string} byte */
const hexOf = (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0");

/** @param {string} _ @param {string} hex */
const byteOf = (_, hex) => String.fromCharCode(parseInt(hex, 16));

/** @param {Bytes} bytes */
export function toUrl(bytes) {
  return bytes.replace(/[^\w.~-]/g, (byte) => `%${hexOf(byte).toUpperCase()}`);
}

/** @param {string} encoded @returns {Bytes} */
export function fromUrl(encoded) {
  return fromText(encoded).replace(/%([0-9a-f]{2})/gi, byteOf);
}

/**
 * Sixteen bytes a line.
 * @param {Bytes} bytes
 */
export function toHex(bytes) {
  return Array.from(bytes, (byte, at) => (at === 0 ? "" : at % 16 ? " " : "\n") + hexOf(byte)).join("");
}

/** @param {string} text @returns {Bytes} @throws {Error} with the line of the first mistake */
export function fromHex(text) {
  const lines = text.split("\n").map((line, index) => {
    const words = line.split(/\s+/);
    const wrong = words.find((word) => word.length % 2 !== 0 || /[^0-9a-f]/i.test(word));
    if (wrong === undefined) return words.join("").replace(/(..)/g, byteOf);
    throw new Error(`Line ${index + 1}: "${wrong.slice(0, 20)}" is not pairs of hexadecimal digits.`);
  });
  return lines.join("");
}

// A multi-byte UTF-8 sequence in shape; the decoder decides whether it is valid.
const kSequence = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[\x80-\xff]/g;

// Characters that draw nothing, look like a space, or change the direction of text.
const kInvisible = /((?! )[\p{Cc}\p{Cf}\p{Cs}\p{Z}\p{Default_Ignorable_Code_Point}])/u;

/** @type {Record<string, string>} */
const kShortEscapes = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

/**
 * Splits bytes into readable text and escapes. Invalid bytes and invisible characters are escaped.
 * @param {Bytes} bytes
 * @param {"name" | "lines"} kind "lines" keeps line feeds and tabs
 * @returns {{text: string, escaped: boolean}[]}
 */
export function readable(bytes, kind) {
  // An invalid byte passes as a lone surrogate, which valid UTF-8 never yields.
  const asSurrogates = (/** @type {Bytes} */ invalid) =>
    invalid.replace(/[^]/g, (byte) => String.fromCharCode(0xdc00 + byte.charCodeAt(0)));
  const text = toText(bytes) ?? bytes.replace(kSequence, (part) => toText(part) ?? asSurrogates(part));
  const pieces = text.split(kInvisible).map((piece, index) => {
    if (index % 2 === 0 || (kind === "lines" && /[\n\t]/.test(piece))) return { text: piece, escaped: false };
    const code = piece.codePointAt(0) ?? 0;
    const isByte = code < 0x80 || (code >= 0xdc80 && code <= 0xdcff);
    const long = isByte ? `\\x${hexOf(String.fromCharCode(code & 0xff))}` : `\\u{${code.toString(16)}}`;
    return { text: kShortEscapes[piece] ?? long, escaped: true };
  });
  return pieces.filter((piece) => piece.text !== "");
}

/**
 * A key as it is typed into a field: the inverse of parseName().
 * @param {Bytes} bytes
 */
export function formatName(bytes) {
  return readable(bytes, "name")
    .map((piece) => (piece.escaped ? piece.text : piece.text.replaceAll("\\", "\\\\")))
    .join("");
}

/**
 * Reads a typed key, in which \xHH, \u{H}, \n, \r, \t and \\ are escapes. Other backslashes stay.
 * @param {string} text @returns {Bytes}
 */
export function parseName(text) {
  return fromText(text).replace(/\\(?:x([0-9a-fA-F]{2})|u\{([0-9a-fA-F]{1,5})\}|[nrt\\])/g, (all, byte, code) => {
    if (byte) return byteOf(all, byte);
    if (code) return fromText(String.fromCodePoint(parseInt(code, 16)));
    return Object.keys(kShortEscapes).find((character) => kShortEscapes[character] === all) ?? "\\";
  });
}

/**
 * Whether a value is better shown in hexadecimal than as text.
 * @param {Bytes} bytes
 */
export function isBinary(bytes) {
  return /[\0-\x08\x0e-\x1a\x1c-\x1f]/.test(bytes) || toText(bytes) === null;
}

/**
 * How a value can be edited without changing bytes that the user did not touch. A textarea turns
 * every line end into LF, so only a value with one kind of line end can be edited as text.
 * @param {Bytes} bytes @returns {"lf" | "crlf" | "hex"}
 */
export function editFormat(bytes) {
  if (isBinary(bytes)) return "hex";
  if (!bytes.includes("\r")) return "lf";
  return /[\r\n]/.test(bytes.replaceAll("\r\n", "")) ? "hex" : "crlf";
}

/** @param {Bytes} bytes */
const lowerAscii = (bytes) => bytes.replace(/[A-Z]/g, (letter) => letter.toLowerCase());

/** @param {Bytes} bytes @param {Bytes} part */
export const containsIgnoringCase = (bytes, part) => lowerAscii(bytes).includes(lowerAscii(part));
