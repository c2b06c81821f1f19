// The client's settings, from its options and from the variables of coordctl.
//
// A key or a token may have been put into any setting. So an error shows a value only if it is of the setting's kind.

import { isUtf8 } from "node:buffer";
import { existsSync, readFileSync } from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { CoordError, describe, invalid } from "./errors";
import type { ClientOptions, Duration } from "./types";

export interface Address { host: string; port: number; text: string }
export type Settings = ReturnType<typeof readSettings>;
type Variables = NonNullable<ClientOptions["env"]>;

/** Deadlines are checked every 100 ms, which must fit into the last sixth of a TTL. */
export const TTL_MS_MIN = 1000;
const UNIT_MS = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const OPTIONS: Record<keyof ClientOptions, true> = {
  endpoints: true, timeout: true, ttl: true, name: true, tls: true, caFile: true, certFile: true, keyFile: true,
  login: true, user: true, password: true, passwordFile: true, token: true, tokenFile: true, env: true, log: true,
  stay: true,
};
const NO_USER = /^coord_.{64}|-----|.{129}/s;

export function readSettings(options: ClientOptions) {
  const unknown = Object.keys(options).find((name) => !Object.hasOwn(OPTIONS, name));
  if (unknown) throw invalid(`a client has no option "${unknown}": it takes ${Object.keys(OPTIONS).join(", ")}`);
  if (options.login === "") throw invalid("the path of the login file is empty");
  let env: Variables = Object.fromEntries(Object.entries(options.env ?? process.env)
    .filter(([name]) => name.startsWith("COORDCTL_")).map(([name, value]) => [name, trimLine(value)]));
  if (options.login) env = { COORDCTL_LOGIN: options.login, COORDCTL_TIMEOUT: env.COORDCTL_TIMEOUT };
  const hasLogin = !!env.COORDCTL_LOGIN;
  if (env.COORDCTL_ENDPOINT && !(options.endpoints || env.COORDCTL_ENDPOINTS || hasLogin)) {
    throw invalid("COORDCTL_ENDPOINT has no effect: set COORDCTL_ENDPOINTS instead, or unset it");
  }
  const endpoints = options.endpoints ?? (env.COORDCTL_ENDPOINTS || (hasLogin ? undefined : "127.0.0.1"));
  if (endpoints === undefined && options.tls === false && !options.login) {
    throw invalid("COORDCTL_LOGIN needs TLS: leave out tls: false, or give other endpoints");
  }
  const endpointsFile = endpoints === undefined ? loginIn(env) : undefined;
  return {
    addresses: endpointsFile ? endpointsIn(endpointsFile, readLogin(endpointsFile))
      : parseEndpoints([endpoints].flat().join(), options.endpoints ? "the option endpoints" : "COORDCTL_ENDPOINTS"),
    /** The login file, if the addresses are from its line. */
    endpointsFile,
    stay: options.stay ?? switchIn("COORDCTL_STAY", env),
    timeout: milliseconds("timeout or COORDCTL_TIMEOUT", options.timeout ?? (env.COORDCTL_TIMEOUT || 5000), 1),
    ttl: milliseconds("ttl", options.ttl ?? 10_000, TTL_MS_MIN),
    name: options.name ?? basename(process.argv[1] ?? "node"),
    tls: readTls(options, env),
    credentials: readCredentials(options, env),
  };
}

/** Returns nothing while the login file is missing or half written. */
export function rereadEndpoints(login: string): Address[] | undefined {
  try {
    const text = readLogin(login);
    return /^-----END/m.test(text) ? endpointsIn(login, text) : undefined;
  } catch {
    return undefined;
  }
}

/** Only for a file that is used, because options may replace all of a stale variable's. */
function loginIn(env: Variables): string | undefined {
  return pathIn("login or COORDCTL_LOGIN", env.COORDCTL_LOGIN);
}

function readLogin(login: string): string {
  try {
    return readPem(login);
  } catch (error) {
    throw new CoordError("tls", `cannot read the login file ${login}: ${describe(error)}`);
  }
}

function endpointsIn(login: string, text: string): Address[] {
  const list = /^endpoints[ \t]*[=:]([^#\n]*)/im.exec(text)?.[1]?.trim();
  if (list) return parseEndpoints(list.replace(/["']/g, ""), `the login file ${login}`);
  throw invalid(`the login file ${login} has no endpoints: put "endpoints = HOST:PORT,..." on a line of its own`);
}

function readTls(options: ClientOptions, env: Variables) {
  if (options.tls === false && !options.login) env = {};
  const inCode = options.certFile || options.keyFile;
  if (inCode ? options.login : env.COORDCTL_LOGIN && (env.COORDCTL_TLS_CERT || env.COORDCTL_TLS_KEY)) {
    throw invalid(`both the login file ${loginIn(env)} and a client certificate are given: remove one`);
  }
  const pair = inCode ? [options.certFile, options.keyFile]
    : [env.COORDCTL_TLS_CERT || loginIn(env), env.COORDCTL_TLS_KEY || loginIn(env)];
  if (!pair[0] !== !pair[1]) throw invalid("a client certificate and its key go together");
  const ca = pathIn("caFile or COORDCTL_TLS_CA", options.caFile || env.COORDCTL_TLS_CA || loginIn(env), "tls");
  const cert = pathIn("certFile or COORDCTL_TLS_CERT", pair[0], "tls");
  const key = pathIn("keyFile or COORDCTL_TLS_KEY", pair[1], "tls");
  return options.tls || switchIn("COORDCTL_TLS", env) || ca || cert ? { ca, cert, key } : undefined;
}

function switchIn(name: string, env: Variables): boolean {
  const word = (env[name] ?? "").trim(), on = /^(true|1|yes|on)$/i.test(word);
  if (!on && !/^(false|0|no|off|)$/i.test(word)) throw invalid(`${name} must be true or false`);
  return on;
}

/** With a user the secret is a password, and without one a token or empty. */
function readCredentials(options: ClientOptions, env: Variables) {
  const secret = (user: string, text = "", path?: string) => {
    const file = pathIn(user ? "passwordFile or COORDCTL_PASSWORD_FILE" : "tokenFile", path);
    const updates = env.COORDCTL_TOKEN_UPDATES ? resolve(env.COORDCTL_TOKEN_UPDATES) : undefined;
    return { user, secret: file ? readSecret(file) : Buffer.from(text), file, updates };
  };
  if (options.token || options.tokenFile) return secret("", trimLine(options.token), options.tokenFile);
  const user = trimLine(options.user || env.COORDCTL_USER), explicit = options.password || options.passwordFile;
  if (NO_USER.test(user)) throw invalid("the user's name looks like a key or a token");
  const [password, file] = explicit ? [options.password, options.passwordFile]
    : [env.COORDCTL_PASSWORD, env.COORDCTL_PASSWORD_FILE];
  // A token may be another user's, left over in the shell, so a user with a password comes first.
  if (user && (password || file)) return secret(user, password, file);
  if (env.COORDCTL_TOKEN && !options.user && !explicit) return secret("", env.COORDCTL_TOKEN);
  if (user || password || file) throw invalid("a user and a password go together");
  return secret("");
}

/** Returns an absolute path, because the program may change its directory. Later errors may show it. */
function pathIn(setting: string, value?: string, code = "invalidArgument"): string | undefined {
  if (!value) return undefined;
  // Node's own error would show the start of a Buffer, as from readFileSync.
  if (typeof value === "string") {
    const folder = dirname(value), hasFolder = !/^[./]$/.test(folder) && existsSync(folder);
    if (hasFolder || existsSync(value) || /\.(pem|crt|key)$/.test(value)) return resolve(value);
  }
  throw new CoordError(code, `${setting} must be the path of a file that exists, and not its content`);
}

function trimLine(text = ""): string {
  return text.replace(/^\ufeff|[\r\n]+$/g, "");
}

/** Drops a byte order mark. Only UTF-16 and binary files have zero bytes. */
function readText(file: string, { fatal = false } = {}): string {
  const bytes = readFileSync(file);
  if (bytes.includes(0) || (fatal && !isUtf8(bytes))) throw new Error("it is not text in UTF-8");
  return new TextDecoder().decode(bytes);
}

/** Without the indentation of text from YAML. Joined files may have byte order marks, or lack a line end. */
export function readPem(file: string): string {
  const text = readText(file).replace(/\ufeff|(?<=-----)(?=-----BEGIN)/g, "\n").replace(/^[ \t]+/gm, "");
  if (text.includes("-----END") && !/^-----END/m.test(text)) throw new Error("its line breaks are missing");
  if (/^[A-Za-z0-9+/=\s]{64,}$/.test(text)) throw new Error("it is in base64, so decode it with base64 -d");
  return text;
}

/** Returns the file's only line. */
export function readSecret(file: string): Buffer {
  let lines;
  try {
    lines = readText(file, { fatal: true }).split(/[\r\n]/).filter((line) => /[^ \t]/.test(line));
  } catch (error) {
    throw invalid(`cannot read ${file}: ${describe(error)}`);
  }
  if (lines.length !== 1) throw invalid(`${file} must have one line, the password or token, but has ${lines.length}`);
  return Buffer.from(lines.join());
}

export function parseEndpoints(list: string, source = "the list"): Address[] {
  const addresses = new Map<string, Address>();
  for (const [index, item] of (list.match(/[^,;\s]+/g) ?? []).entries()) {
    const address = parseAddress(item);
    const problem = item.includes("://") ? "a URL: write HOST:PORT, and set TLS apart" : "not HOST:PORT";
    if (!address) throw invalid(`endpoint ${index + 1} of ${source} is ${problem}`);
    addresses.set(address.text, address);
  }
  if (addresses.size === 0) throw invalid("no endpoint is given");
  return [...addresses.values()];
}

/** DNS limits a label to 63 characters, which keeps a token from being looked up and shown as a name. */
export function parseAddress(text: string): Address | undefined {
  const [, host, digits = "4701"] = /^([\w.-]+|\[[\w:.%-]+\])(?::(\d+))?$/.exec(text) ?? [], port = Number(digits);
  if (!host || /[\w-]{64}/.test(host) || port < 1 || port > 65535) return undefined;
  return { host: host.replace(/[[\]]/g, ""), port, text: `${host}:${port}` };
}

export function milliseconds(name: string, duration: Duration, least = 0): number {
  let total = typeof duration === "number" ? duration : NaN;
  if (typeof duration === "string" && /^((\d+(\.\d*)?|\.\d+)(ms|[smhd]))+$|^0$/.test(duration.trim())) {
    total = [...duration.matchAll(/([\d.]+)([a-z]+)/g)]
      .reduce((sum, [, count, unit]) => sum + Number(count) * UNIT_MS[unit as keyof typeof UNIT_MS], 0);
  }
  if (total >= least) return Math.round(total);
  throw invalid(`${name} must be at least ${least} ms, and a text must be like 500ms, 10s or 2m`);
}
