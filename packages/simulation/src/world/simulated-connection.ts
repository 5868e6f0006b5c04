/**
 * A connection between two simulated processes, with TCP's behaviour: bytes arrive in order or not
 * at all, a kill resets it, and a network partition makes it silent. It carries the packets of many
 * streams, like HTTP/2. Each direction has one lane, or several if streams may overtake each other.
 * A lane is strictly first in, first out.
 */
import type { UnresponsiveClientGracePeriods } from '@relevo/base/unresponsive-client-grace-periods';
import type { ErrorCode, GrpcStatus } from '@relevo/base/errors';
import type { Prng } from './prng.ts';
import type { SimulatedEventOwner, VirtualTimeScheduler } from './scheduler.ts';
import { sampledBytesHash } from './trace.ts';

/** How a call ended, as sent over the wire. */
export interface SimulatedRpcEndStatus {
  readonly status: GrpcStatus;
  readonly message: string;
  readonly code: ErrorCode | undefined;
  readonly detail: Uint8Array | undefined;
}

export type SimulatedNetworkPacket =
  | {
      readonly kind: 'open';
      readonly stream: number;
      readonly path: string;
      readonly authority: string;
      readonly authorization?: string | undefined;
      readonly seenStarts?: string | undefined;
      /** Called with the name of the node that serves the call. Real gRPC sends that name in a response header. */
      readonly onNode?: (node: string | undefined) => void;
      /** The request message, for methods that take a single one. Undefined for streamed requests. */
      readonly body: Uint8Array | undefined;
    }
  | { readonly kind: 'message'; readonly stream: number; readonly body: Uint8Array }
  | { readonly kind: 'halfClose'; readonly stream: number }
  /** The server's last packet. `body` is the response to a unary call. */
  | {
      readonly kind: 'status';
      readonly stream: number;
      readonly body: Uint8Array | undefined;
      readonly error: SimulatedRpcEndStatus | undefined;
    }
  | { readonly kind: 'cancel'; readonly stream: number }
  /** The receiver has taken this many bytes, so the sender's window opens again. */
  | { readonly kind: 'credit'; readonly stream: number; readonly bytes: number }
  /** The server accepts no new streams on this connection. */
  | { readonly kind: 'goaway'; readonly stream: 0 }
  | { readonly kind: 'reset'; readonly stream: 0; readonly reason: string };

const sizeOf = (packet: SimulatedNetworkPacket): number => {
  const body = 'body' in packet ? packet.body : undefined;
  return 32 + (body?.length ?? 0);
};

function hashOf(packet: SimulatedNetworkPacket): number {
  const body = 'body' in packet && packet.body !== undefined ? sampledBytesHash(packet.body) : 0;
  return Math.imul(body ^ packet.stream, 31) + packet.kind.length * 7 + packet.kind.charCodeAt(0);
}

/** The owner of a connection end: the client's channel or the server's session. */
export interface SimulatedPacketHandler {
  /** On a gRPC server: tracks the calls that have asked to keep the connection open past its keepalive timeout. */
  readonly holds?: UnresponsiveClientGracePeriods;
  onPacket(packet: SimulatedNetworkPacket): void;
  /** Called once when the connection is lost. */
  onBroken(reason: string): void;
}

/** Random extra delays on each connection that calls the gRPC method `path`, so that other traffic overtakes it. */
interface Hiccups {
  readonly path: string;
  /** The probability that a packet gets the extra delay. */
  readonly chance: number;
  readonly maxMs: number;
}

export interface NetworkLinkProfile {
  readonly hiccups?: Hiccups;
  /** The minimum delay, one way. */
  readonly minMs: number;
  /** The mean of the exponentially distributed delay that is added to `minMs`. */
  readonly meanMs: number;
  /** The probability that a packet is up to `tailMs` late, as if it were lost and retransmitted. */
  readonly tailChance: number;
  readonly tailMs: number;
  /** The probability that sending a packet resets its connection. */
  readonly breakChance: number;
  readonly bytesPerMs: number;
}

/** One direction between two hosts. */
export class NetworkLink {
  readonly from: NetworkHost;
  readonly to: NetworkHost;
  readonly overhear: (packet: SimulatedNetworkPacket) => void;
  profile: NetworkLinkProfile;
  /** A fixed delay that is added to each packet's random delay, to simulate geographic distance. */
  distanceMs = 0;
  blocked = false;
  /** The packet queues that are waiting for this link to be unblocked. */
  readonly stalled: Set<SimulatedPacketQueue> = new Set();
  readonly #prng: Prng;

  constructor(
    from: NetworkHost,
    to: NetworkHost,
    profile: NetworkLinkProfile,
    prng: Prng,
    overhear: (packet: SimulatedNetworkPacket) => void,
  ) {
    this.overhear = overhear;
    this.from = from;
    this.to = to;
    this.profile = profile;
    this.#prng = prng;
  }

  get open(): boolean {
    return !this.blocked && this.from.up && this.to.up;
  }

  delayUs(): number {
    const { minMs, meanMs, tailChance, tailMs } = this.profile;
    const tail = this.#prng.chance(tailChance) ? this.#prng.float() * tailMs : 0;
    return 1000 * (this.distanceMs + minMs + this.#prng.exponential(meanMs) + tail);
  }

  hiccupUs(): number {
    const { chance = 0, maxMs = 0 } = this.profile.hiccups ?? {};
    return this.#prng.chance(chance) ? 1000 * this.#prng.between(0, maxMs) : 0;
  }

  transferUs(bytes: number): number {
    return (1000 * bytes) / this.profile.bytesPerMs;
  }

  /** How long after the link reopens a sender tries again. */
  retransmitUs(): number {
    return 1000 * this.#prng.between(0, 200);
  }

  breaks(): boolean {
    return this.#prng.chance(this.profile.breakChance);
  }
}

/** What accepts connections at a port of a host. */
export interface ConnectionAcceptor {
  readonly owner: SimulatedEventOwner;
  readonly host: NetworkHost;
  accept(end: ConnectionEnd, peerAddress: string): void;
}

const EPHEMERAL_PORT_FIRST = 40_000;

export class NetworkHost {
  readonly name: string;
  /** False while the host is powered off or frozen. It then sends nothing, not even "connection refused". */
  up = true;
  readonly listeners: Map<number, ConnectionAcceptor> = new Map();
  nextPort: number = EPHEMERAL_PORT_FIRST;

  constructor(name: string) {
    this.name = name;
  }
}

/** One direction, first in, first out. Packets wait while the link is blocked. */
export class SimulatedPacketQueue {
  readonly #scheduler: VirtualTimeScheduler;
  readonly link: NetworkLink;
  readonly #receiver: ConnectionEnd;
  readonly #queue: { packet: SimulatedNetworkPacket; dueUs: number }[] = [];
  #scheduled = false;
  #busyUntilUs = 0;

  constructor(scheduler: VirtualTimeScheduler, link: NetworkLink, receiver: ConnectionEnd) {
    this.#scheduler = scheduler;
    this.link = link;
    this.#receiver = receiver;
  }

  /** The time at which the last queued packet is due to arrive, or 0 if there is none. */
  get lastDueUs(): number {
    return this.#queue.at(-1)?.dueUs ?? 0;
  }

  push(packet: SimulatedNetworkPacket, notBeforeUs = 0, extraUs = 0): void {
    const now = this.#scheduler.nowUs;
    const leavesUs = Math.max(now, this.#busyUntilUs) + this.link.transferUs(sizeOf(packet));
    this.#busyUntilUs = leavesUs;
    const arrivesUs = leavesUs + this.link.delayUs() + extraUs;
    this.#queue.push({ packet, dueUs: Math.max(arrivesUs, this.lastDueUs, notBeforeUs) });
    this.#scheduleHead();
  }

  /** Drops everything in flight. */
  clear(): void {
    this.#queue.length = 0;
  }

  /** Schedules the packets in flight again. Their delivery events were dropped when the receiving process died. */
  rescheduleInFlight(): void {
    this.#scheduled = false;
    this.#scheduleHead();
  }

  /** The link is open again. Waiting packets are retransmitted after a short delay. */
  restart(): void {
    const head = this.#queue[0];
    if (head === undefined || this.#scheduled) return;
    head.dueUs = Math.max(head.dueUs, this.#scheduler.nowUs + this.link.retransmitUs());
    this.#scheduleHead();
  }

  #scheduleHead(): void {
    const head = this.#queue[0];
    if (head === undefined || this.#scheduled) return;
    if (!this.link.open) {
      this.link.stalled.add(this);
      return;
    }
    this.#scheduled = true;
    const facts = {
      kind: head.packet.kind,
      target: this.#receiver.label,
      detail: hashOf(head.packet),
      owner: this.#receiver.owner.alive ? this.#receiver.owner : undefined,
    };
    const delayUs = Math.max(0, head.dueUs - this.#scheduler.nowUs);
    this.#scheduler.after(delayUs, facts, () => this.#arrive());
  }

  #arrive(): void {
    this.#scheduled = false;
    if (!this.link.open) {
      this.link.stalled.add(this);
      return;
    }
    const head = this.#queue.shift();
    this.#scheduleHead();
    if (head !== undefined) this.#receiver.receive(head.packet);
  }
}

export class ConnectionEnd {
  readonly owner: SimulatedEventOwner;
  /** The name in traces, as in `broker-1<broker-2`: the owner of this end, then its peer. */
  readonly label: string;
  readonly #connection: SimulatedNetworkConnection;
  handler: SimulatedPacketHandler | undefined;
  lanes: readonly SimulatedPacketQueue[] = [];
  /** `dead`: the process is gone, and the peer has not been told. */
  state: 'open' | 'closed' | 'dead' = 'open';
  /** True while a keepalive timer runs for this end of the connection. */
  watched = false;
  /** This end's IP address at the time when the connection was opened. */
  ip = '';
  #hasHost: () => boolean = () => true;

  constructor(
    connection: SimulatedNetworkConnection,
    owner: SimulatedEventOwner,
    peerName: string,
  ) {
    this.#connection = connection;
    this.owner = owner;
    this.label = `${owner.name}<${peerName}`;
  }

  get connection(): SimulatedNetworkConnection {
    return this.#connection;
  }

  get peer(): ConnectionEnd {
    return this.#connection.peerOf(this);
  }

  send(packet: SimulatedNetworkPacket): void {
    if (this.state !== 'open') return;
    const lane = this.lanes[packet.stream % this.lanes.length];
    if (lane === undefined) return;
    if (lane.link.breaks()) this.#connection.sever('connection reset by the network');
    else {
      lane.link.overhear(packet);
      const connection = this.#connection;
      connection.hasHiccups ||=
        packet.kind === 'open' && packet.path === lane.link.profile.hiccups?.path;
      lane.push(packet, 0, connection.hasHiccups ? lane.link.hiccupUs() : 0);
    }
  }

  receive(packet: SimulatedNetworkPacket): void {
    if (this.state === 'dead' && this.#hasHost()) {
      // The host has restarted, so its kernel does not know this connection.
      this.state = 'closed';
      this.#sendReset('no such connection');
    }
    if (this.state !== 'open') return;
    if (packet.kind === 'reset') this.break(packet.reason);
    else this.handler?.onPacket(packet);
  }

  /** Ends the connection on this side and tells the owner. */
  break(reason: string): void {
    if (this.state !== 'open') return;
    this.close();
    this.handler?.onBroken(reason);
  }

  /** Closes the connection. The peer learns of it when the link allows. */
  abort(reason: string, options: { dropInFlight: boolean }): void {
    if (this.state !== 'open') return;
    if (options.dropInFlight) for (const lane of this.lanes) lane.clear();
    this.close();
    this.#sendReset(reason);
  }

  /** Kills this end without telling the peer. Later packets get a reset if `hasHost()`: some host has its IP. */
  die(hasHost: () => boolean): void {
    if (this.state !== 'open') return;
    this.#hasHost = hasHost;
    for (const lane of this.lanes) lane.clear();
    this.state = 'dead';
    for (const lane of this.peer.lanes) lane.rescheduleInFlight();
  }

  close(): void {
    this.state = 'closed';
    this.#connection.forget(this);
  }

  #sendReset(reason: string): void {
    // The first reset to arrive ends the connection, so it must not overtake packets in other lanes.
    const notBeforeUs = Math.max(...this.lanes.map((lane) => lane.lastDueUs)) + 1;
    for (const lane of this.lanes) lane.push({ kind: 'reset', stream: 0, reason }, notBeforeUs);
  }
}

export class SimulatedNetworkConnection {
  readonly client: ConnectionEnd;
  readonly server: ConnectionEnd;
  hasHiccups = false;
  readonly #forget: (connection: SimulatedNetworkConnection) => void;

  constructor(options: {
    client: SimulatedEventOwner;
    server: SimulatedEventOwner;
    forget: (connection: SimulatedNetworkConnection) => void;
  }) {
    this.client = new ConnectionEnd(this, options.client, options.server.name);
    this.server = new ConnectionEnd(this, options.server, options.client.name);
    this.#forget = options.forget;
  }

  peerOf(end: ConnectionEnd): ConnectionEnd {
    return end === this.client ? this.server : this.client;
  }

  forget(end: ConnectionEnd): void {
    if (this.peerOf(end).state === 'closed') this.#forget(this);
  }

  /**
   * Something on the way broke the connection: both ends are reset and packets in flight are lost.
   */
  sever(reason: string): void {
    for (const end of [this.client, this.server]) {
      for (const lane of end.lanes) {
        lane.clear();
        lane.push({ kind: 'reset', stream: 0, reason });
      }
    }
  }
}
