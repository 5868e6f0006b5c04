/**
 * One gRPC connection to a peer, whose IP address may change when it restarts. grpc-js would keep
 * trying the old address, which can take minutes to time out. So this module resolves the host
 * name itself, and gives each grpc-js channel a single IP address.
 *
 *   dialling --an address answers--> connected --it breaks, or the peer has moved--> ended
 *   dialling --the name is unknown, all addresses fail, or the time is up--> ended
 *
 * While dialling, the name is resolved again and again, because DNS may be stale. New addresses race
 * with the earlier ones and do not replace them, so that a slow link still connects.
 */
import type { Http2Session } from 'node:http2';
import { isIP, isIPv6 } from 'node:net';
import type { Socket } from 'node:net';
import { Channel as GrpcChannel, connectivityState } from '@grpc/grpc-js';
import type { HostPort } from '@relevo/base/host-port';
import { RpcError } from '@relevo/base/ports';
import { grpcCredentialsWithSocketHook, withoutGrpcRetryBuffer } from './grpc-internals.ts';
import {
  GRPC_CHANNEL_OPTIONS,
  GRPC_CONNECT_TIMEOUT_MS,
  KEEPALIVE_INTERVAL_MS,
  GRPC_REDIAL_INTERVAL_MS,
  HTTP2_STREAM_RESET_TIMEOUT_MS,
  GRPC_PEER_IP_RECHECK_INTERVAL_MS,
} from './grpc-options.ts';
import { GrpcConnectionWatchdog } from './grpc-watchdog.ts';
import type { GrpcStreamLimitBacklog } from './grpc-watchdog.ts';
import { resolveIpAddresses, lastResolvedIpAddresses, probeTcpAddress } from './host-addresses.ts';
import type { TlsConnect } from './tls-connect.ts';

const { READY, TRANSIENT_FAILURE } = connectivityState;
/** How long to keep asking DNS for a peer's new IP address, if DNS keeps returning the old one. */
const STALE_DNS_MS_MAX = 10 * 60_000;

export interface GrpcConnectionOptions {
  /** The `user-agent` header of the calls. Brokers log it when a call fails. */
  readonly userAgent?: string;
  /** Time limit for connecting, with TLS. Default: 5,000. */
  readonly connectMs?: number | undefined;
  /** Performs the TLS handshake. Default: the connection uses plaintext. */
  readonly tls?: TlsConnect | undefined;
  /** Reports that calls have been queued for a while, at the peer's limit of concurrent calls per connection. */
  readonly onCallLimit?: (address: string, facts: GrpcStreamLimitBacklog) => void;
}

/** A call that waits for the connection, or runs on it. */
interface Call {
  startOn(channel: GrpcChannel): void;
  cancel(error: RpcError): void;
}

interface Attempt {
  readonly ip: string;
  readonly channel: GrpcChannel;
  readonly startMs: number;
}

export class GrpcConnection {
  /** The peer's node name, from a response header. */
  confirmedNode: string | undefined;
  readonly #address: string;
  readonly #peer: HostPort;
  readonly #options: GrpcConnectionOptions;
  readonly #calls: Set<Call> = new Set();
  readonly #sockets: Set<Socket> = new Set();
  readonly #connectTimer: NodeJS.Timeout;
  readonly #redialTimer: NodeJS.Timeout;
  #silenceTimer: NodeJS.Timeout | undefined;
  /** The result of the last lookup that found anything. */
  #ips: readonly string[] = [];
  #nextCheckMs = 0;
  #isResolving = false;
  #attempts: Attempt[] = [];
  #connected: Attempt | undefined;
  #watchdog: GrpcConnectionWatchdog | undefined;
  #probeMs: number = GRPC_PEER_IP_RECHECK_INTERVAL_MS;
  /** The start time of the most recent call. It is reset to undefined whenever the peer sends anything. */
  #unansweredSinceMs: number | undefined;
  #ended = false;

  constructor(address: string, peer: HostPort, options: GrpcConnectionOptions) {
    this.#address = address;
    this.#peer = peer;
    this.#options = options;
    const { connectMs = GRPC_CONNECT_TIMEOUT_MS } = options;
    const late = `no connection to ${address} within ${connectMs} ms`;
    this.#connectTimer = setTimeout(() => this.#fail(late), connectMs);
    this.#redialTimer = setInterval(() => void this.#redial(), GRPC_REDIAL_INTERVAL_MS).unref();
    void this.#redial();
  }

  /** Whether this connection has failed or is closing, so that it takes no new calls. */
  get ended(): boolean {
    return this.#ended;
  }

  /** Unless the peer has identified itself as `expectedNode`, checks in DNS whether its host has a new IP. */
  verify(expectedNode: string | undefined): void {
    if (expectedNode !== undefined && expectedNode !== this.confirmedNode) void this.checkAddress();
  }

  /** Closes the connection if the host name now resolves only to other IPs, and one of them is listening. */
  async checkAddress(): Promise<void> {
    const nowMs = performance.now();
    if (this.#ended || this.#connected === undefined || nowMs < this.#nextCheckMs) return;
    this.#nextCheckMs = nowMs + GRPC_PEER_IP_RECHECK_INTERVAL_MS;
    const { ip, startMs } = this.#connected;
    const ips = (await resolveIpAddresses(this.#peer.host)) ?? [];
    if (ips.includes(ip)) {
      if (nowMs - startMs > STALE_DNS_MS_MAX) this.#nextCheckMs = Infinity;
      return;
    }
    // Drop the connection only if one of the new IPs is reachable: this DNS answer may be stale.
    const probes = ips.map((host) =>
      probeTcpAddress({ host, port: this.#peer.port }, this.#probeMs),
    );
    if ((await Promise.all(probes)).includes('accepted'))
      this.#fail(`the connection to ${this.#address} broke: the name no longer leads to ${ip}`);
  }

  add(call: Call): void {
    this.#calls.add(call);
    // Keep the process from exiting while this call waits for the connection.
    if (this.#connected === undefined) this.#connectTimer.ref();
    else {
      this.#unansweredSinceMs = performance.now();
      this.#watchSilence(this.#connected.ip);
      call.startOn(this.#connected.channel);
    }
  }

  remove(call: Call): void {
    this.#calls.delete(call);
    if (this.#calls.size > 0) return;
    this.#connectTimer.unref();
    if (this.#ended) this.#release();
  }

  /** Sets the connection's HTTP/2 session. A call must supply it, since grpc-js exposes it only on calls. */
  setSession(session: Http2Session | undefined): void {
    this.#watchdog?.use(session);
  }

  /** Notes that the peer has sent something. */
  noteActivity(): void {
    this.#unansweredSinceMs = undefined;
  }

  /** Closes the connection when its running calls have ended. */
  close(): void {
    this.#ended = true;
    this.#stopDialling();
    clearTimeout(this.#silenceTimer);
    if (this.#calls.size === 0) this.#release();
    this.#connected?.channel.close();
    this.#connected = undefined;
  }

  /**
   * Cleans up after the last call. HTTP/2 closes a socket only when its writes are done, so a peer
   * that reads nothing would keep it open, and the process alive.
   */
  #release(): void {
    this.#watchdog?.stop();
    for (const socket of this.#sockets)
      setTimeout(() => socket.destroy(), HTTP2_STREAM_RESET_TIMEOUT_MS).unref();
    this.#sockets.clear();
  }

  #fail(why: string): void {
    for (const call of [...this.#calls]) call.cancel(new RpcError('UNAVAILABLE', why));
    this.close();
  }

  async #redial(): Promise<void> {
    if (this.#isResolving) this.#useLastIps();
    if (this.#dialNext() || this.#isResolving) return;
    this.#isResolving = true;
    const ips = await resolveIpAddresses(this.#peer.host);
    this.#isResolving = false;
    if (this.#ended || this.#connected !== undefined) return;
    if (ips === undefined) this.#useLastIps();
    else if (ips.length > 0) this.#ips = ips;
    if (this.#ips.length > 0) this.#dialNext();
    else this.#fail(`cannot connect to ${this.#address}: unknown host name`);
  }

  #useLastIps(): void {
    if (this.#ips.length === 0) this.#ips = lastResolvedIpAddresses(this.#peer.host);
  }

  /** Dials an untried address, if there is one. IPv4 and IPv6 take turns, as one may be broken. */
  #dialNext(): boolean {
    const untried = this.#ips.filter((ip) => !this.#attempts.some((tried) => tried.ip === ip));
    const lastFamily = isIP(this.#attempts.at(-1)?.ip ?? '');
    const ip = untried.find((other) => isIP(other) !== lastFamily) ?? untried[0];
    if (ip === undefined) return false;
    const attempt = { ip, channel: this.#openChannel(ip), startMs: performance.now() };
    this.#attempts.push(attempt);
    attempt.channel.getConnectivityState(true);
    this.#watchAttempt(attempt);
    return true;
  }

  #openChannel(ip: string): GrpcChannel {
    const { userAgent, tls } = this.#options;
    const { host, port } = this.#peer;
    const named = userAgent !== undefined && { 'grpc.primary_user_agent': userAgent };
    const options = { ...GRPC_CHANNEL_OPTIONS, ...named, 'grpc.default_authority': this.#address };
    const security = grpcCredentialsWithSocketHook(tls !== undefined, async (plain) => {
      const socket = tls === undefined ? plain : await tls(plain, host);
      this.#sockets.add(socket);
      return socket.once('close', () => this.#sockets.delete(socket));
    });
    const channel = new GrpcChannel(
      `dns:${isIPv6(ip) ? `[${ip}]` : ip}:${port}`,
      security,
      options,
    );
    withoutGrpcRetryBuffer(channel);
    return channel;
  }

  /** Watches the state of a connection attempt, and reacts when it connects, fails or disconnects. */
  #watchAttempt(attempt: Attempt): void {
    const { channel } = attempt;
    const state = channel.getConnectivityState(false);
    const isDropped = attempt !== this.#connected && !this.#attempts.includes(attempt);
    if (this.#ended || isDropped) return;
    // Wait a tick: `#watchAttempt` may close the channel, which is unsafe inside this grpc-js callback.
    channel.watchConnectivityState(state, Infinity, () =>
      process.nextTick(() => this.#watchAttempt(attempt)),
    );
    if (attempt === this.#connected) this.close();
    else if (state === READY) {
      this.#connected = attempt;
      this.#watchdog = this.#watch(attempt.ip);
      this.#probeMs += 2 * (performance.now() - attempt.startMs);
      this.#startCalls(attempt);
    } else if (
      state === TRANSIENT_FAILURE &&
      !this.#dialNext() &&
      this.#attempts.every(hasFailed)
    ) {
      // All attempts to connect have failed, and grpc-js reveals the reason only in a call's error.
      // So start the waiting calls anyway: they fail at once with that reason.
      this.#ended = true;
      this.#startCalls(attempt);
      closeSoon(channel);
    }
  }

  #watch(ip: string): GrpcConnectionWatchdog {
    return new GrpcConnectionWatchdog({
      calls: () => this.#calls.size,
      isPeerAlive: () => connects(this.#openChannel(ip)),
      onDead: (why) => this.#fail(`the connection to ${this.#address} broke: ${why}`),
      onCallLimit: (facts) => this.#options.onCallLimit?.(this.#address, facts),
    });
  }

  #startCalls(attempt: Attempt): void {
    this.#stopDialling(attempt);
    for (const call of [...this.#calls]) call.startOn(attempt.channel);
  }

  #stopDialling(kept?: Attempt): void {
    clearTimeout(this.#connectTimer);
    clearInterval(this.#redialTimer);
    for (const attempt of this.#attempts) if (attempt !== kept) closeSoon(attempt.channel);
    this.#attempts = [];
  }

  #watchSilence(ip: string): void {
    if (ip === this.#peer.host) return;
    this.#silenceTimer ??= setTimeout(
      () => void this.#checkSilence(ip),
      GRPC_PEER_IP_RECHECK_INTERVAL_MS,
    ).unref();
  }

  /** Whether the last call began less than a keepalive interval ago, and the peer has sent nothing since. */
  #isSilent(): boolean {
    const sinceMs = this.#unansweredSinceMs ?? -Infinity;
    return !this.#ended && performance.now() - sinceMs < KEEPALIVE_INTERVAL_MS;
  }

  async #checkSilence(ip: string): Promise<void> {
    const hasMoved = this.#isSilent() && (await this.#hasMovedFrom(ip));
    this.#silenceTimer = undefined;
    if (!this.#isSilent()) return;
    const why = `${ip} is silent, and the name has another address now`;
    if (hasMoved) this.#fail(`the connection to ${this.#address} broke: ${why}`);
    else this.#watchSilence(ip);
  }

  /**
   * Whether the peer has left `ip`: DNS no longer lists it, and connecting to it times out. Both
   * are required, because DNS may list only some of a load balancer's working addresses at a time.
   */
  async #hasMovedFrom(ip: string): Promise<boolean> {
    const ips = (await resolveIpAddresses(this.#peer.host)) ?? [];
    if (ips.length === 0 || ips.includes(ip) || !this.#isSilent()) return false;
    return (await probeTcpAddress({ host: ip, port: this.#peer.port }, this.#probeMs)) === 'silent';
  }
}

/**
 * Closes a channel after a `setImmediate`. grpc-js starts to connect a new channel in its own
 * `setImmediate`, even if the channel is closed by then, and that connection would leak.
 */
const closeSoon = (channel: GrpcChannel): void => void setImmediate(() => channel.close());

/** Tests whether a new channel can connect to the peer. It closes the channel afterwards. */
async function connects(channel: GrpcChannel): Promise<boolean> {
  const endMs = performance.now() + GRPC_CONNECT_TIMEOUT_MS;
  let state = channel.getConnectivityState(true);
  while (state !== READY && state !== TRANSIENT_FAILURE && performance.now() < endMs) {
    // grpc-js takes a date, and turns it into a timer at once.
    const deadline = Date.now() + Math.ceil(endMs - performance.now());
    await new Promise((resolve) => channel.watchConnectivityState(state, deadline, resolve));
    state = channel.getConnectivityState(false);
  }
  closeSoon(channel);
  return state === READY;
}

const hasFailed = ({ channel }: Attempt): boolean =>
  channel.getConnectivityState(false) === TRANSIENT_FAILURE;
