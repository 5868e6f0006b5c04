/**
 * TLS for a node's incoming and outgoing connections. When the certificate files change, existing
 * connections stay open, unless the CA of their peer is no longer trusted.
 */
import { X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import { createServer } from 'node:tls';
import type { Server, TLSSocket } from 'node:tls';
import type { CertificateExpiry, Logger, TlsPeer } from '@relevo/base/ports';
import { tlsConnect } from './tls-connect.ts';
import type { TlsConnect } from './tls-connect.ts';
import {
  certificateValidUntilMs,
  isCertificateChainSignedBy,
  certificateSubject,
} from './tls-files.ts';
import type { TlsMaterial, TlsSettings } from './tls-files.ts';
import { TlsCertificateReloader } from './tls-certificate-reloader.ts';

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
  readonly #files: TlsCertificateReloader;
  readonly #logger: Logger;
  /** Two TLS servers that only do handshakes and never listen. One asks for client certificates. */
  readonly #servers: { readonly asking: Server; readonly plain: Server };
  /** The callback of each running handshake, by the connection's remote and local address. */
  readonly #handshakes = new Map<string, Accepted>();
  readonly #verified = new Set<Verified>();
  #nextLineMs = 0;

  /** Throws an Error that says what is wrong with the files. */
  constructor(settings: TlsSettings, logger: Logger) {
    this.#files = new TlsCertificateReloader(settings, logger, (before) => this.#renewed(before));
    this.#logger = logger;
    this.#servers = { asking: this.#server(true), plain: this.#server(false) };
  }

  /** Why the TLS files on disk were rejected, or undefined if they are in use. */
  get refusal(): string | undefined {
    return this.#files.refusal;
  }

  /** Returns the expiry times of the node's certificate and of the CA that issued it, but not of other trusted CAs. */
  expiry(): CertificateExpiry[] {
    const { chain, authorities } = this.#files.material;
    const issuers = authorities.filter(({ publicKey }) => chain.at(-1)?.verify(publicKey));
    const own = { kind: 'certificate', expiresMs: Math.min(...chain.map(certificateValidUntilMs)) };
    return issuers.length === 0
      ? [own]
      : [own, { kind: 'ca', expiresMs: Math.max(...issuers.map(certificateValidUntilMs)) }];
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
    const secure = await tlsConnect({ secureContext: this.#files.material.context })(socket, host);
    this.#track(secure, () => secure.destroy());
    return secure;
  };

  close(): void {
    this.#files.close();
  }

  #server(requestCert: boolean): Server {
    // Finish the handshake even with a bad client certificate, so that the protocol above can
    // refuse the client with a clear error. Prefer `http/1.1` in ALPN: `h2` is served only for
    // gRPC, but plain HTTP clients offer both.
    const options = {
      requestCert,
      rejectUnauthorized: false,
      ALPNProtocols: ['http/1.1', 'h2', 'mqtt'],
    };
    const server = createServer({ ...this.#files.material.options, ...options }, (secure) => {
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
      subject: certificateSubject(new X509Certificate(raw)),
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

  #renewed(before: TlsMaterial): void {
    const { material } = this.#files;
    for (const server of Object.values(this.#servers)) server.setSecureContext(material.options);
    const kept = new Set(material.authorities.map(({ fingerprint256 }) => fingerprint256));
    const hasDropped = before.authorities.some(({ fingerprint256 }) => !kept.has(fingerprint256));
    if (!hasDropped) return;
    // Abandon the running handshakes, because they still trust the CA that was just removed.
    this.#handshakes.clear();
    const verdicts = new Map<string, boolean>();
    for (const { chain, distrust } of this.#verified) {
      const key = Buffer.concat(chain).toString('latin1');
      if (!verdicts.has(key)) {
        const links = chain.map((raw) => new X509Certificate(raw));
        verdicts.set(key, isCertificateChainSignedBy(links, material.authorities));
      }
      if (verdicts.get(key) === false) distrust();
    }
  }
}

const addressesOf = ({ remoteAddress, remotePort, localAddress, localPort }: Socket): string =>
  `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;
