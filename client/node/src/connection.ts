// HTTP/1.1 on one socket, with one request at a time.
//
// The client does not use node:http, because packages for proxies and tracing replace its functions and agents.
// A request could then leave on a socket that lacks the client's TLS. Here it has no other socket to leave on.

import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import { ignore } from "./errors";

/** The limit for a line, and for all headers together. Beyond it, the socket also waits for a slow reader. */
const BUFFER_BYTES_MAX = 65_536;
/** Of one response, with the informational ones before it. */
const HEADS_MAX = 16;
const NEWLINE = 10;

/** The names of the headers are in lower case. */
export interface Head { status: number; headers: Map<string, string>; keepsAlive: boolean }

export class Connection {
  #buffer: Buffer = Buffer.alloc(0);
  #established = false;
  /** The last response has been read to its end, and allows another request. */
  #betweenRequests = true;
  /** The other side has closed the connection in order. */
  #ended = false;
  #failure?: Error;
  #wake: () => void = ignore;

  constructor(readonly socket: Socket) {
    socket.on(socket instanceof TLSSocket ? "secureConnect" : "connect", () => {
      this.#established = true;
      this.#wake();
    }).on("data", (bytes: Buffer) => {
      this.#buffer = this.#buffer.length > 0 ? Buffer.concat([this.#buffer, bytes]) : bytes;
      if (this.#buffer.length > BUFFER_BYTES_MAX) socket.pause();
      this.#wake();
    }).on("end", () => {
      this.#ended = true;
      this.close();
    }).on("error", (error) => this.close(error)).on("close", () => this.close());
  }

  get isReusable(): boolean {
    return this.#betweenRequests && !this.#failure && this.#buffer.length === 0;
  }

  /** With TLS, it resolves only once the certificate has been verified. */
  async established(): Promise<void> {
    while (!this.#established) await this.#nextEvent();
  }

  /** Sends the request line, the headers and the body over the established connection. */
  async request(lines: string[], body: string | Buffer): Promise<Head> {
    if (lines.some((line) => /[^ -~]/.test(line))) throw new Error("a header is not one line of ASCII");
    const head = `${lines.join("\r\n")}\r\n\r\n`;
    this.#betweenRequests = false;
    this.socket.write(typeof body === "string" ? head + body : Buffer.concat([Buffer.from(head), body]));
    for (let count = 0; count < HEADS_MAX; count++) {
      const response = await this.#head();
      if (response.status >= 200) return response;
    }
    throw new Error("the response is not HTTP");
  }

  /** Yields the response's body as it arrives, and fails if that is cut short. */
  async *body({ status, headers, keepsAlive }: Head): AsyncGenerator<Buffer, void, void> {
    const chunked = /chunked/i.test(headers.get("transfer-encoding") ?? "");
    const length = status === 204 || status === 304 ? 0 : Number(headers.get("content-length") ?? Infinity);
    for (let more = true; more;) {
      const size = chunked ? Number(`0x${(await this.#line()).split(";")[0]}`) : length;
      if (!(size >= 0)) throw new Error("the response has a malformed length");
      for (let left = size; left > 0;) {
        const bytes = this.#consume(left);
        left -= bytes.length;
        if (bytes.length > 0) yield bytes;
        else if (size === Infinity && this.#ended) return;
        else await this.#nextEvent();
      }
      while (chunked && await this.#line());  // the end of a chunk, or the trailers after the last one
      more = chunked && size > 0;
    }
    this.#betweenRequests = keepsAlive;
  }

  close(cause?: Error): void {
    this.#failure ??= cause ?? new Error("the connection was closed");
    this.socket.destroy();
    this.#wake();
  }

  async #head(): Promise<Head> {
    const [, minor, status] = /^HTTP\/1\.([01]) (\d{3})/.exec(await this.#line()) ?? [];
    if (!status) throw new Error("the response is not HTTP");
    const headers = new Map<string, string>();
    for (let line, size = 0; (line = await this.#line());) {
      if ((size += line.length) > BUFFER_BYTES_MAX) throw new Error("the response's headers are too long");
      const colon = line.indexOf(":");
      headers.set(line.slice(0, colon).toLowerCase(), line.slice(colon + 1).trim());
    }
    const keepsAlive = minor === "1" && !/close/i.test(headers.get("connection") ?? "");
    return { status: Number(status), headers, keepsAlive };
  }

  async #line(): Promise<string> {
    while (!this.#buffer.includes(NEWLINE)) {
      if (this.#buffer.length > BUFFER_BYTES_MAX) throw new Error("the response is not HTTP");
      await this.#nextEvent();
    }
    return this.#consume(this.#buffer.indexOf(NEWLINE) + 1).toString("latin1").trimEnd();
  }

  #consume(most: number): Buffer {
    const bytes = this.#buffer.subarray(0, most);
    this.#buffer = this.#buffer.subarray(bytes.length);
    return bytes;
  }

  #nextEvent(): Promise<void> {
    if (this.#failure) throw this.#failure;
    this.socket.resume();
    return new Promise((resolve) => this.#wake = resolve);
  }
}
