// New connections. While DNS fails or TLS files are half replaced, the last good ones stay in use.

import { createPrivateKey, X509Certificate } from "node:crypto";
import dns from "node:dns";
import net from "node:net";
import tls from "node:tls";
import { CoordError, describe, ignore } from "./errors";
import { type Address, readPem, type Settings } from "./settings";

export function shuffled<T>(list: readonly T[]): T[] {
  return list.map((item) => ({ item, rank: Math.random() })).sort((a, b) => a.rank - b.rank).map(({ item }) => item);
}

export class Dialer {
  readonly #resolved = new Map<string, dns.LookupAddress[]>();
  readonly #resolving = new Map<string, Promise<dns.LookupAddress[]>>();
  #context?: tls.SecureContext;
  /** The contents of the files from which the context was made. */
  #loaded?: string;
  /** Counts the contexts, and has the count at which each socket was dialed. */
  #generation = 0;
  readonly #generations = new WeakMap<net.Socket, number>();

  constructor(private readonly settings: Settings) {
    this.reload();
  }

  /** The IP addresses of the last good lookup, if there was one. */
  known({ host }: Address): string[] | undefined {
    return net.isIP(host) ? [host] : this.#resolved.get(host)?.map(({ address }) => address);
  }

  /** Returns none if the lookup fails. A dial then reports the cause. */
  async ipsOf(address: Address): Promise<string[]> {
    if (!this.known(address)) await this.#resolve(address.host).catch(ignore);
    return this.known(address) ?? [];
  }

  dial({ host, port }: Address, ip?: string): net.Socket {
    // A failover must find the other names resolved.
    for (const { host: other } of this.settings.addresses) {
      if (!net.isIP(other) && (other === host || !this.#resolved.has(other))) this.#resolve(other).catch(ignore);
    }
    const generation = this.reload();
    const options = { host: ip ?? host, port, lookup: this.#lookup, autoSelectFamily: true };
    const servername = net.isIP(host) ? undefined : host.replace(/\.$/, ""), secureContext = this.#context;
    const socket: net.Socket = secureContext
      ? tls.connect({ ...options, servername, secureContext, rejectUnauthorized: true, ALPNProtocols: ["http/1.1"] })
      : net.connect(options);
    this.#generations.set(socket, generation);
    // The probes keep an idle spare known to firewalls, and close it if its host has failed.
    return socket.setNoDelay().setKeepAlive(true, 1000).once("connect", () => socket.unref());
  }

  /** Reads the TLS files, and returns a number that changes with their contents. */
  reload(): number {
    if (this.settings.tls) this.#loadTls(this.settings.tls);
    return this.#generation;
  }

  generationOf(socket: net.Socket): number | undefined {
    return this.#generations.get(socket);
  }

  readonly #lookup: net.LookupFunction = (host, { all }, reply) => {
    Promise.resolve(this.#resolved.get(host) ?? this.#resolve(host)).then(shuffled).then(
      (found) => reply(null, all ? found : found[0]!.address, found[0]!.family), (error: Error) => reply(error, []));
  };

  #resolve(host: string): Promise<dns.LookupAddress[]> {
    const lookup = this.#resolving.get(host) ?? dns.promises.lookup(host, { all: true }).then((found) => {
      this.#resolved.set(host, found);
      return found;
    }).finally(() => this.#resolving.delete(host));
    this.#resolving.set(host, lookup);
    return lookup;
  }

  #loadTls(paths: NonNullable<Settings["tls"]>): void {
    const files = [paths.ca, paths.cert, paths.key], distinct = [...new Set(files)];
    try {
      // A login file is read once, so that its key and its certificate are of the same version.
      const contents = distinct.map((file) => file && readPem(file));
      const texts = files.map((file) => contents[distinct.indexOf(file)]);
      if (texts.join() === this.#loaded) return;
      const [ca, cert, key] = texts;
      if (ca !== undefined) certificates(ca);
      const chain = cert === undefined ? undefined : ownFirst(cert, key ?? "");
      this.#context = tls.createSecureContext({ ca, cert: chain, key, allowPartialTrustChain: true });
      this.#loaded = texts.join();
      this.#generation++;
    } catch (error) {
      const names = distinct.filter(Boolean).join(", ");
      if (!this.#context) throw new CoordError("tls", `cannot use ${names}: ${describe(error)}`);
    }
  }
}

/** Node by itself accepts an empty file, and a CA that is cut short. */
function certificates(pem: string): X509Certificate[] {
  const blocks = pem.match(/-----BEGIN (TRUSTED |X509 )?CERTIFICATE-----[^-]*.*/g);
  if (!blocks) throw new Error("no certificate in PEM format");
  return blocks.map((block) => new X509Certificate(block));
}

/** OpenSSL takes the first certificate for the key's, but a login file may have a CA before it. */
function ownFirst(pem: string, keyPem: string): string {
  if (!/^-----BEGIN (?!ENCRYPTED).*PRIVATE KEY-----\s*\n[\w+/]{9}/m.test(keyPem)) {
    throw new Error("no unencrypted key in PEM format");
  }
  const all = certificates(pem), key = createPrivateKey(keyPem), own = all.find((each) => each.checkPrivateKey(key));
  if (!own) throw new Error("no certificate belongs to the key");
  return [...new Set([own, ...all])].join("");
}
