/**
 * The TLS of a node, for connections in both directions. The files are polled, because watching misses
 * the swapped links of Kubernetes' secrets. New contents count when two polls agree and the key fits
 * the certificate. Open connections stay, unless their peer's CA was dropped.
 */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import type { Socket } from 'node:net';
import { createSecureContext, createServer } from 'node:tls';
import type { SecureContext, Server, TLSSocket } from 'node:tls';
import { messageOf } from '@relevo/base/errors';
import type { CertificateExpiry, Logger, TlsPeer } from '@relevo/base/ports';
import { tlsConnect } from './tls-connect.ts';
import type { TlsConnect } from './tls-connect.ts';
import { pathsOf, tlsMaterial } from './tls-files.ts';
import type { TlsFiles, TlsMaterial } from './tls-files.ts';

const POLL_MS = 250;
const CHAIN_MAX = 10;
/** Failed handshakes are logged at most this often. */
const FAILURE_LINE_MS = 10_000;

type Accepted = (secure: TLSSocket, peer: TlsPeer) => void;

/** A connection whose peer has shown a valid certificate. */
interface Verified {
  readonly chain: readonly Buffer[];
  readonly distrust: () => void;
}

export class NodeTls {
  readonly #files: TlsFiles;
  readonly #logger: Logger;
  /** They do handshakes, and do not listen. */
  readonly #servers: { readonly asking: Server; readonly plain: Server };
  /** By the addresses of the connection. */
  readonly #handshakes = new Map<string, Accepted>();
  readonly #verified = new Set<Verified>();
  readonly #timer: NodeJS.Timeout;
  #material: TlsMaterial;
  #context: SecureContext;
  /** The contents of the files at the last poll, and when they were last used or refused. */
  #polled: string;
  #handled: string;
  #nextLineMs = 0;

  /** Throws an Error that says what is wrong with the files. */
  constructor(files: TlsFiles, logger: Logger) {
    this.#files = files;
    this.#logger = logger;
    const contents = pathsOf(files).map((path) => readFileSync(path));
    this.#polled = this.#handled = contents.join();
    this.#material = tlsMaterial(files, contents);
    this.#context = createSecureContext(this.#material.options);
    this.#servers = { asking: this.#server(true), plain: this.#server(false) };
    this.#timer = setTimeout(
      () => void this.#poll().then(() => this.#timer.refresh()),
      POLL_MS,
    ).unref();
  }

  /** A bundle may keep expired CAs, so only the one that has signed this node's certificate counts. */
  expiry(): CertificateExpiry[] {
    const { chain, authorities } = this.#material;
    const issuers = authorities.filter(({ publicKey }) => chain.at(-1)?.verify(publicKey));
    const own = { kind: 'certificate', expiresMs: Math.min(...chain.map(endOf)) };
    return issuers.length === 0
      ? [own]
      : [own, { kind: 'ca', expiresMs: Math.max(...issuers.map(endOf)) }];
  }

  /** Does the server's side of a handshake. If it fails, the socket is closed and `accepted` is not called. */
  accept(socket: Socket, asksForCertificate: boolean, accepted: Accepted): void {
    const key = addressesOf(socket);
    this.#handshakes.set(key, accepted);
    socket.once('close', () => {
      if (this.#handshakes.get(key) === accepted) this.#handshakes.delete(key);
    });
    this.#servers[asksForCertificate ? 'asking' : 'plain'].emit('connection', socket);
  }

  readonly connect: TlsConnect = async (socket, host) => {
    const secure = await tlsConnect({ secureContext: this.#context })(socket, host);
    this.#track(secure, () => secure.destroy());
    return secure;
  };

  close(): void {
    clearTimeout(this.#timer);
  }

  #server(requestCert: boolean): Server {
    // A bad certificate is refused by the protocol above, which can tell the client why.
    // HTTP clients offer the first two protocols, and gRPC clients only the second.
    const options = {
      requestCert,
      rejectUnauthorized: false,
      ALPNProtocols: ['http/1.1', 'h2', 'mqtt'],
    };
    const server = createServer({ ...this.#material.options, ...options }, (secure) => {
      const accepted = this.#handshakes.get(addressesOf(secure));
      secure.on('error', () => secure.destroy());
      if (accepted === undefined) secure.destroy();
      else accepted(secure, this.#peerOf(secure));
    });
    return server.on('tlsClientError', (error: Error & { readonly reason?: string }, secure) => {
      if (error.reason !== undefined)
        this.refused(secure, `the TLS handshake failed: ${error.reason}`);
      secure.destroy();
    });
  }

  /** Logs why a connection is closed. */
  refused({ remoteAddress }: Socket, reason: string): void {
    if (performance.now() < this.#nextLineMs) return;
    this.#nextLineMs = performance.now() + FAILURE_LINE_MS;
    this.#logger.warn('a connection was refused', { peer: remoteAddress, reason });
  }

  #peerOf(secure: TLSSocket): TlsPeer {
    const { raw } = secure.getPeerCertificate() as { readonly raw?: Buffer };
    if (raw === undefined) return {};
    if (!secure.authorized) return { rejection: String(secure.authorizationError) };
    const peer: { subject: string; rejection?: string } = {
      subject: subjectOf(new X509Certificate(raw)),
    };
    this.#track(secure, () => {
      peer.rejection = 'its CA is no longer trusted';
      secure.destroy();
    });
    return peer;
  }

  #track(secure: TLSSocket, distrust: () => void): void {
    const chain: Buffer[] = [];
    let link = secure.getPeerCertificate(true);
    for (
      ;
      link?.raw && !chain.includes(link.raw) && chain.length < CHAIN_MAX;
      link = link.issuerCertificate
    ) {
      chain.push(link.raw);
    }
    const verified = { chain, distrust };
    this.#verified.add(verified);
    secure.once('close', () => this.#verified.delete(verified));
  }

  async #poll(): Promise<void> {
    const contents = await Promise.all(pathsOf(this.#files).map((path) => readFile(path))).catch(
      messageOf,
    );
    const before = this.#polled;
    this.#polled = String(contents);
    if (this.#polled !== before || this.#polled === this.#handled) return;
    this.#handled = this.#polled;
    try {
      if (typeof contents === 'string') throw new Error(contents);
      this.#use(tlsMaterial(this.#files, contents));
      this.#logger.info('loaded the changed TLS files', {
        validTo: this.#material.chain[0]?.validTo,
      });
    } catch (error) {
      this.#logger.warn('the changed TLS files are not used until they are complete', {
        reason: messageOf(error),
      });
    }
  }

  #use(material: TlsMaterial): void {
    this.#context = createSecureContext(material.options);
    for (const server of Object.values(this.#servers)) server.setSecureContext(material.options);
    const kept = new Set(material.authorities.map(({ fingerprint256 }) => fingerprint256));
    const hasDropped = this.#material.authorities.some(
      ({ fingerprint256 }) => !kept.has(fingerprint256),
    );
    this.#material = material;
    if (!hasDropped) return;
    // Running handshakes still use the dropped CA.
    this.#handshakes.clear();
    const verdicts = new Map<string, boolean>();
    for (const { chain, distrust } of this.#verified) {
      const key = Buffer.concat(chain).toString('latin1');
      if (!verdicts.has(key)) verdicts.set(key, isSignedBy(chain, material.authorities));
      if (verdicts.get(key) === false) distrust();
    }
  }
}

const endOf = ({ validTo }: X509Certificate): number => Date.parse(validTo);

const addressesOf = ({ remoteAddress, remotePort, localAddress, localPort }: Socket): string =>
  `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;

/** As in RFC 2253, like Kafka. Node.js escapes the parts in that way, but lists them backwards, one per line. */
const subjectOf = ({ subject = '' }: Partial<X509Certificate>): string =>
  subject.split('\n').toReversed().join(',').replaceAll(' + ', '+');

function isSignedBy(chain: readonly Buffer[], authorities: readonly X509Certificate[]): boolean {
  let below: X509Certificate | undefined;
  for (const raw of chain) {
    const link = new X509Certificate(raw);
    if (below !== undefined && !(link.ca && below.verify(link.publicKey))) return false;
    if (authorities.some(({ publicKey }) => link.verify(publicKey))) return true;
    below = link;
  }
  return false;
}
