/**
 * One channel per broker address, shared by the whole client.
 *
 * The client's internal timeouts are short, so that it quickly switches away from a hanging broker.
 * On a slow network, they are extended by the measured time to open a connection.
 */
import type { RpcChannel } from '@relevo/base/ports';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import { LoginService } from '@relevo/rpc/gen/client/security';
import type { Dialer } from './client-ports.ts';
import { SeenBrokerIncarnations } from './seen-starts.ts';

/** If connecting takes longer than this, the link counts as slow, and the client's internal timeouts grow. */
const FAST_MS = 250;
/** How many round trips a new connection needs until its first response: TCP, TLS 1.2, HTTP/2, SCRAM, the call. */
const CONNECT_ROUND_TRIPS = 7;
/**
 * The calls with which a disconnected client reconnects. They omit the expected cluster id, so that
 * they also succeed if a new cluster now runs at the same addresses.
 */
const SEARCH_PATHS = new Set([MetadataService.watchMetadata.path, LoginService.authenticate.path]);

export class BrokerConnectionPool {
  /** The number of responses that this client has received from brokers. */
  answers = 0;
  /** Called whenever a partition leader answers a produce or fetch request. */
  onLeaderAnswer: ((address: string) => void) | undefined;
  /** The client's cluster, once it is known. Brokers of other clusters refuse its calls. */
  clusterId: string | undefined;
  /** Returns the name of the broker expected at an address, or undefined if any broker may answer there. */
  nodeAt: ((address: string) => string | undefined) | undefined;
  readonly seenStarts: SeenBrokerIncarnations = new SeenBrokerIncarnations();
  /** How long one attempt to connect may take. */
  readonly connectMs: number;
  readonly #transport: Dialer;
  readonly #channels = new Map<string, RpcChannel>();
  #closed = false;
  #slowMs = 0;
  #watched: string | undefined;

  constructor(transport: Dialer, connectMs: number) {
    this.#transport = transport;
    this.connectMs = connectMs;
  }

  /** Returns `timeoutMs`. On a slow network, it adds the time that opening a connection has taken. */
  allowing(timeoutMs: number): number {
    return this.#slowMs > FAST_MS ? timeoutMs + Math.ceil(this.#slowMs) : timeoutMs;
  }

  /** On a slow network, the broker to try first: the one that streams metadata, as it is already connected. */
  get preferred(): string | undefined {
    return this.#slowMs > FAST_MS ? this.#watched : undefined;
  }

  /** Records that the metadata stream from `address` delivered its first message `tookMs` after it was opened. */
  connected(address: string, tookMs: number): void {
    this.#watched = address;
    this.#slowMs = Math.min(Math.max(this.#slowMs, tookMs), this.connectMs);
    this.noteRoundTripTime(tookMs);
  }

  /** Records that the metadata stream from the broker at `address` has ended. */
  lost(address: string): void {
    if (this.#watched === address) this.#watched = undefined;
  }

  leaderAnswered(address: string): void {
    this.answers++;
    this.onLeaderAnswer?.(address);
  }

  /** Reports a call's round-trip time. A short one reduces the extra time that timeouts allow for a slow network. */
  noteRoundTripTime(tookMs: number): void {
    this.#slowMs = Math.min(this.#slowMs, CONNECT_ROUND_TRIPS * tookMs);
  }

  /** Returns the gRPC channel to a broker, and creates it on first use. */
  channel(address: string): RpcChannel {
    const known = this.#channels.get(address);
    if (known !== undefined) return known;
    const channel = this.#transport.dial(address, (path) =>
      this.#watched === undefined && SEARCH_PATHS.has(path) ? undefined : this.clusterId,
    );
    channel.expectedNode = () => this.nodeAt?.(address);
    channel.seenStarts = () => this.seenStarts.headerFor(address);
    if (this.#closed) channel.close();
    else this.#channels.set(address, channel);
    return channel;
  }

  /** Closes every channel whose address is not in `addresses`. */
  keepOnly(addresses: ReadonlySet<string>): void {
    for (const [address, channel] of this.#channels) {
      if (addresses.has(address)) continue;
      this.#channels.delete(address);
      channel.close();
    }
  }

  close(): void {
    this.#closed = true;
    const channels = [...this.#channels.values()];
    this.#channels.clear();
    for (const channel of channels) channel.close();
  }
}
