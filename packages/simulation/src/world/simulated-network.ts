/**
 * The network between simulated hosts: links with drawn delays, listeners at `host:port`, and
 * connection attempts. Its faults: links blocked in one or both directions, hosts that are off,
 * addresses that change, and connections that break. Channels and streams see only what TCP would
 * show them: a refusal, a reset, or silence.
 */
import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import type { ConnectionProbeResult } from '@relevo/base/ports';
import { currentSimulationObserver } from './observer.ts';
import type { Prng } from './prng.ts';
import type { SimulatedEventOwner, VirtualTimeScheduler } from './scheduler.ts';
import { SimulatedDns } from './simulated-dns.ts';
import {
  SimulatedNetworkConnection,
  SimulatedPacketQueue,
  NetworkLink,
  NetworkHost,
} from './simulated-connection.ts';
import type {
  ConnectionAcceptor,
  ConnectionEnd,
  NetworkLinkProfile,
  SimulatedNetworkPacket,
} from './simulated-connection.ts';

/** A gRPC server disconnects a paused client after `keepaliveMs` times this, as its ping goes unanswered. */
const PAUSED_KEEPALIVES = 1.5;
/** A call can ask to keep a silent connection open past its keepalive timeout. That is rechecked at this interval. */
const HOLD_CHECK_MS = 500;

export const DEFAULT_NETWORK_LINK: NetworkLinkProfile = {
  minMs: 0.05,
  meanMs: 0.1,
  tailChance: 0,
  tailMs: 200,
  breakChance: 0,
  bytesPerMs: 1_000_000,
};

export interface SimulatedNetworkOptions {
  readonly scheduler: VirtualTimeScheduler;
  readonly prng: Prng;
  readonly profile?: NetworkLinkProfile;
  /** Bytes of a stream that can be in flight before the receiver has taken them. Default: 1 MiB. */
  readonly windowBytes?: number;
  /** With more queued bytes than this, `send` returns false. Default: 1 MiB. */
  readonly bufferBytesMax?: number;
  /** The largest message. Default: as with gRPC. */
  readonly messageBytesMax?: number;
  /** The timeout for opening a connection. Default: 5,000. */
  readonly connectTimeoutMs?: number;
  readonly keepaliveMs?: number;
  /** The number of packet queues per connection. With several, streams can overtake each other. Default: 1. */
  readonly lanes?: number;
  /** Whether sockets deliver bytes without random cuts and waits. Default: false. */
  readonly steadySockets?: boolean;
  /** Called when a handler throws anything other than an RpcError or an ApiError. */
  readonly onBug?: (error: unknown) => void;
}

/** Delays between the attempts to open a connection, as in TCP. */
const SYN_RETRIES_MS = [1_000, 2_000, 4_000, 8_000];
/** While connecting, a channel repeats its DNS lookup at this interval, as the real transport does. */
const REDIAL_MS = 250;
/** DNS takes this long to say that a name is unknown. */
const LOOKUP_MS = 1;

/** The process that opens a connection. */
interface Caller {
  readonly host: NetworkHost;
  readonly owner: SimulatedEventOwner;
}

interface DialOptions {
  readonly timeoutMs: number;
  /** Whether to repeat the DNS lookup while connecting. New addresses are tried in parallel with earlier ones. */
  readonly resolvesAgain?: boolean;
  /** The IP address to connect to. Default: the result of the caller's DNS lookup. */
  readonly ip?: string;
}

type DialFailure = Exclude<ConnectionProbeResult, 'accepted'>;

export const DIAL_FAILURE_MESSAGES: Readonly<Record<DialFailure, string>> = {
  refused: 'connection refused',
  silent: 'no answer',
  unknown: 'unknown host name',
};

export type DialResult =
  | {
      readonly kind: 'accepted';
      readonly end: ConnectionEnd;
      /** host:port of the caller, as the listener sees it. */
      readonly from: string;
    }
  | { readonly kind: DialFailure };

export class SimulatedNetwork {
  readonly scheduler: VirtualTimeScheduler;
  readonly prng: Prng;
  readonly addresses: SimulatedDns;
  readonly windowBytes: number;
  readonly bufferBytesMax: number;
  readonly messageBytesMax: number;
  readonly connectTimeoutMs: number;
  readonly keepaliveMs: number;
  readonly steadySockets: boolean;
  readonly onBug: (error: unknown) => void;
  /** Gets every packet that is sent, with the names of both hosts. */
  overhear: ((from: string, to: string, packet: SimulatedNetworkPacket) => void) | undefined;
  /** New calls whose path matches are never served. */
  stalledCalls: RegExp | undefined;
  #profile: NetworkLinkProfile;
  readonly #laneCount: number;
  readonly #hosts: Map<string, NetworkHost> = new Map();
  readonly #links: Map<string, NetworkLink> = new Map();
  readonly #connections: Set<SimulatedNetworkConnection> = new Set();

  constructor(options: SimulatedNetworkOptions) {
    this.scheduler = options.scheduler;
    this.prng = options.prng;
    this.addresses = new SimulatedDns(this.scheduler, this.prng.split('addresses'));
    this.#profile = options.profile ?? DEFAULT_NETWORK_LINK;
    this.windowBytes = options.windowBytes ?? 2 ** 20;
    this.bufferBytesMax = options.bufferBytesMax ?? 2 ** 20;
    this.messageBytesMax = options.messageBytesMax ?? RPC_MESSAGE_BYTES_MAX;
    this.connectTimeoutMs = options.connectTimeoutMs ?? 5_000;
    this.keepaliveMs = options.keepaliveMs ?? 10_000;
    this.steadySockets = options.steadySockets ?? false;
    this.#laneCount = options.lanes ?? 1;
    this.onBug = options.onBug ?? ((): void => undefined);
  }

  host(name: string): NetworkHost {
    return this.#hosts.getOrInsertComputed(name, () => new NetworkHost(name));
  }

  /** Open connections, including half-open ones. */
  get connectionCount(): number {
    return this.#connections.size;
  }

  link(from: NetworkHost, to: NetworkHost): NetworkLink {
    const key = `${from.name}>${to.name}`;
    return this.#links.getOrInsertComputed(
      key,
      () =>
        new NetworkLink(from, to, this.#profile, this.prng.split(`link/${key}`), (packet) =>
          this.overhear?.(from.name, to.name, packet),
        ),
    );
  }

  // ------------------------------------------------------------------------------- faults

  /** Adds a fixed delay to one direction. */
  setDistance(from: string, to: string, distanceMs: number): void {
    this.link(this.host(from), this.host(to)).distanceMs = distanceMs;
  }

  /** Sets the delays and fault rates of every link, also of future ones. */
  setProfile(profile: NetworkLinkProfile): void {
    this.#profile = profile;
    for (const link of this.#links.values()) link.profile = profile;
  }

  /**
   * Blocks or unblocks one direction. Packets in flight wait, because TCP would retransmit them.
   */
  setBlocked(from: string, to: string, blocked: boolean): void {
    const link = this.link(this.host(from), this.host(to));
    if (link.blocked === blocked) return;
    link.blocked = blocked;
    currentSimulationObserver()?.note(
      this.scheduler.nowMs,
      blocked ? 'cut' : 'mended',
      'network',
      `${from} → ${to}`,
    );
    this.#linksChanged();
  }

  /** Blocks both directions between every host of `one` and every host of `other`. */
  partition(one: readonly string[], other: readonly string[]): void {
    for (const a of one) {
      for (const b of other) {
        this.setBlocked(a, b, true);
        this.setBlocked(b, a, true);
      }
    }
  }

  /** Unblocks every link. */
  heal(): void {
    for (const link of this.#links.values()) link.blocked = false;
    currentSimulationObserver()?.note(this.scheduler.nowMs, 'mended', 'network', 'all links');
    this.#linksChanged();
  }

  /** Turns a host on or off. While it is off, it answers neither new nor existing connections. */
  setHostUp(name: string, up: boolean): void {
    this.host(name).up = up;
    this.#linksChanged();
  }

  /** Resets every connection between two hosts, whatever it carries. */
  breakConnections(a: string, b: string): void {
    for (const connection of [...this.#connections]) {
      const names = [connection.client.owner.host, connection.server.owner.host];
      if (names.includes(a) && names.includes(b)) connection.sever('connection reset');
    }
  }

  /**
   * The process died. If its host still runs, the connections are reset; otherwise they go silent.
   */
  processDied(owner: SimulatedEventOwner, hostAlive: boolean): void {
    const host = this.host(owner.host);
    for (const [port, listener] of host.listeners) {
      if (listener.owner === owner) host.listeners.delete(port);
    }
    const dropInFlight = this.prng.chance(0.5);
    for (const connection of [...this.#connections]) {
      for (const end of [connection.client, connection.server]) {
        if (end.owner !== owner) continue;
        if (hostAlive) end.abort('connection reset by peer', { dropInFlight });
        else end.die(() => this.addresses.holderOf(end.ip) !== undefined);
      }
    }
    this.addresses.stopped(host.name);
  }

  /** Makes gRPC servers close their connections to a paused client if it stays paused past their ping timeout. */
  processPaused(owner: SimulatedEventOwner, isStillPaused: () => boolean): void {
    for (const { client, server } of this.#connections) {
      if (client.owner === owner && server.handler?.holds !== undefined)
        this.#closeIfSilent(server, PAUSED_KEEPALIVES * this.keepaliveMs, isStillPaused);
    }
  }

  #linksChanged(): void {
    for (const link of this.#links.values()) {
      if (!link.open || link.stalled.size === 0) continue;
      const lanes = [...link.stalled];
      link.stalled.clear();
      for (const lane of lanes) lane.restart();
    }
    for (const connection of this.#connections) {
      this.#watch(connection.client);
      this.#watch(connection.server);
    }
  }

  /** If the connection is silent in either direction for the keepalive time, this end closes it. */
  #watch(end: ConnectionEnd): void {
    if (end.state !== 'open' || end.watched || this.#isReachable(end)) return;
    end.watched = true;
    this.#closeIfSilent(end, this.keepaliveMs * this.prng.between(0.8, 1.2), () => {
      end.watched = !this.#isReachable(end);
      return end.watched;
    });
  }

  /** Closes a connection if the peer is still silent after `delayMs`. A running call can ask to postpone that. */
  #closeIfSilent(end: ConnectionEnd, delayMs: number, isSilent: () => boolean): void {
    const facts = { kind: 'keepalive', target: end.label, owner: end.owner };
    const sinceMs = this.scheduler.nowMs;
    const check = (): void => {
      if (end.state !== 'open') return;
      const holds = end.handler?.holds;
      if (!isSilent()) holds?.onPingAnswered();
      else if (holds?.shouldKeepAlive(this.scheduler.nowMs - sinceMs) === true)
        this.scheduler.after(1000 * HOLD_CHECK_MS, facts, check);
      else {
        end.abort('keepalive timed out', { dropInFlight: !this.#isReachable(end) });
        end.handler?.onBroken('keepalive timed out');
      }
    };
    this.scheduler.after(1000 * delayMs, facts, check);
  }

  /** Whether a ping would be answered. A restarted host does not know its old connections. */
  #isReachable(end: ConnectionEnd): boolean {
    if (end.peer.state === 'dead') return false;
    const there = end.lanes[0]?.link;
    const back = end.peer.lanes[0]?.link;
    return there !== undefined && back !== undefined && there.open && back.open;
  }

  // ------------------------------------------------------------------------------ dialling

  /** Opens a connection. `done` is called once, and never during this call. */
  connect(
    from: Caller,
    address: string,
    options: DialOptions,
    done: (result: DialResult) => void,
  ): void {
    this.#dial(from, address, options, (found) => {
      if (typeof found === 'string') return done({ kind: found });
      const local = `${from.host.name}:${from.host.nextPort++}`;
      done({ kind: 'accepted', end: this.#establish(from, found, local), from: local });
    });
  }

  /** Finds out whether anybody listens, and leaves no connection open. */
  probe(from: Caller, address: string, options: DialOptions): Promise<ConnectionProbeResult> {
    return new Promise((resolve) =>
      this.#dial(from, address, options, (found) =>
        resolve(typeof found === 'string' ? found : 'accepted'),
      ),
    );
  }

  #dial(
    from: Caller,
    address: string,
    options: DialOptions,
    done: (found: ConnectionAcceptor | DialFailure) => void,
  ): void {
    const { scheduler, addresses } = this;
    const { name, port } = parseSimulatedHostPort(address);
    const unanswered = new Set<string>();
    let settled = false;
    const settle = (found: ConnectionAcceptor | DialFailure): void => {
      if (settled) return;
      settled = true;
      scheduler.cancel(timeout);
      done(found);
    };
    const facts = (kind: string, owner?: SimulatedEventOwner) => ({ kind, target: address, owner });
    const timeout = scheduler.after(
      1000 * options.timeoutMs,
      facts('dial-timeout', from.owner),
      () => settle('silent'),
    );
    const attempt = (ip: string, count: number): void => {
      if (settled || !unanswered.has(ip)) return;
      const retry = SYN_RETRIES_MS[count];
      if (retry !== undefined)
        scheduler.after(1000 * retry, facts('syn', from.owner), () => attempt(ip, count + 1));
      const holder = addresses.holderOf(ip);
      if (holder === undefined) return;
      const target = this.host(holder);
      const there = this.link(from.host, target);
      const back = this.link(target, from.host);
      if (!there.open) return;
      scheduler.after(there.delayUs(), facts('syn'), () => {
        if (settled || !there.open || !back.open) return;
        scheduler.after(back.delayUs(), facts('syn-ack', from.owner), () => {
          // Look up the listener only at the end of the handshake, as it may have closed meanwhile.
          if (!back.open || addresses.holderOf(ip) !== holder) return;
          const listener = target.listeners.get(port);
          unanswered.delete(ip);
          if (listener !== undefined || unanswered.size === 0) settle(listener ?? 'refused');
        });
      });
    };
    const resolve = (): void => {
      if (settled) return;
      const ip = options.ip ?? addresses.resolve(from.host.name, name);
      if (ip !== undefined && !unanswered.has(ip)) {
        unanswered.add(ip);
        attempt(ip, 0);
      }
      if (unanswered.size === 0)
        scheduler.after(1000 * LOOKUP_MS, facts('lookup', from.owner), () => settle('unknown'));
      else if (options.resolvesAgain === true && addresses.mayChange(name))
        scheduler.after(1000 * REDIAL_MS, facts('lookup', from.owner), resolve);
    };
    resolve();
  }

  #establish(from: Caller, listener: ConnectionAcceptor, address: string): ConnectionEnd {
    const connection = new SimulatedNetworkConnection({
      client: from.owner,
      server: listener.owner,
      forget: (gone) => this.#connections.delete(gone),
    });
    const there = this.link(from.host, listener.host);
    const back = this.link(listener.host, from.host);
    connection.client.lanes = this.#packetQueues(there, connection.server);
    connection.server.lanes = this.#packetQueues(back, connection.client);
    for (const end of [connection.client, connection.server])
      end.ip = this.addresses.of(end.owner.host) ?? '';
    this.#connections.add(connection);
    listener.accept(connection.server, address);
    return connection.client;
  }

  #packetQueues(link: NetworkLink, receiver: ConnectionEnd): SimulatedPacketQueue[] {
    return Array.from(
      { length: this.#laneCount },
      () => new SimulatedPacketQueue(this.scheduler, link, receiver),
    );
  }
}

export function parseSimulatedHostPort(address: string): { name: string; port: number } {
  const colon = address.lastIndexOf(':');
  const port = Number(address.slice(colon + 1));
  if (colon < 1 || !Number.isInteger(port) || port < 0 || port > 65_535) {
    throw new RangeError(`"${address}" is not an address: use host:port`);
  }
  return { name: address.slice(0, colon), port };
}
