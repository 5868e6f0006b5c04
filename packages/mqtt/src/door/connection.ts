/**
 * The state machine of one MQTT connection.
 *
 *     new ──CONNECT──> connecting ──login and session──> open ──DISCONNECT──> closed
 *     any ──a refusal, a deadline, or the socket has ended and its last packet is handled──> closed
 *
 * Packets that cannot be handled yet stay buffered in the `PacketFramer`, even after the socket has
 * closed.
 */
import type { Buffer } from 'node:buffer';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { PartialRequestBudget } from '@relevo/base/partial-request-budget';
import { ANONYMOUS_PRINCIPAL } from '@relevo/base/ports';
import type { Clock, Logger, Random, Socket, SocketEvents } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import { BROKER_INTERNAL_WORK_CLIENT } from '@relevo/base/event-loop-time-budget';
import type {
  EventLoopTimeBudget,
  ConnectionTimeBudgetGate,
} from '@relevo/base/event-loop-time-budget';
import type { EventLoopClient } from '@relevo/base/event-loop-usage-tracker';
import type { ListenerSecurity } from '@relevo/node/config/listener-security';
import { canonicalHost, userNameOfPrincipal } from '@relevo/services/core/caller';
import type { Caller } from '@relevo/services/core/caller';
import { LOGIN_TIMEOUT_MS } from '@relevo/services/security/authenticator';
import type { Authenticator } from '@relevo/services/security/authenticator';
import type {
  ConnectionAuthSession,
  RevocableAuthSessionTracker,
} from '@relevo/services/security/revocable-auth-session-tracker';
import type { MqttServices } from '../services/create-mqtt.ts';
import type { DisconnectOptions } from '../services/device.ts';
import { MQTT_SUBSCRIBE_PACKET_BYTES_MAX } from '../services/subscriptions.ts';
import { resolveMqttClientId, authenticateMqttConnect, negotiateMqttConnect } from './admission.ts';
import { MqttPacketHandler } from './packet-handler.ts';
import type { MqttPacketHandlerDeps } from './packet-handler.ts';
import { decodeMqttConnect } from './decode.ts';
import type { ConnectPacket } from './decode.ts';
import { PacketEncoder } from './encode.ts';
import { PacketFramer } from './framer.ts';
import { PacketWriter } from './packet-writer.ts';
import type { PacketWriterDeps, PacketWriterEvents } from './packet-writer.ts';
import { MqttRefusalError, TRANSIENT_MQTT_REASONS, mqttReasonForError } from './reasons.ts';
import type { MqttReasonName } from './reasons.ts';
import { DUP_FLAG, MQTT_PACKET_FIRST_BYTE, packetTypeName } from './wire.ts';

export const MQTT_TIMEOUT_CHECK_INTERVAL_MS = 250;
const CONNECT_TIMEOUT_MS = 10_000;
/** Size limit for a CONNECT packet: enough for a will message of maximum size plus an authentication token. */
const CONNECT_BYTES_MAX = 128 * 1024;
/** The socket is paused when this many received bytes wait to be handled. */
const READ_AHEAD_BYTES = 32 * 1024;
/** How long a client has to read the broker's last packet and close its side of the connection. */
const LINGER_MS = 2000;
/** How long buffered packets and open requests are still handled after the socket has ended. */
const LEFTOVERS_MS = 30_000;
const LOST: DisconnectOptions = { reason: 'connection lost', sendsWill: true };
const TLS_HANDSHAKE = 0x16;

export interface MqttConnectionDeps
  extends MqttPacketHandlerDeps, PacketWriterDeps, Pick<MqttServices, 'mqtt'> {
  readonly listener: string;
  readonly security: ListenerSecurity;
  readonly clock: Clock;
  readonly random: Random;
  readonly threadBudget: EventLoopTimeBudget;
  readonly logger: Logger;
  readonly logins: Authenticator;
  readonly sessions: RevocableAuthSessionTracker;
  /** Counts the bytes that all connections have received but not handled yet. */
  readonly unhandled: PartialRequestBudget;
  readonly isStopping: () => boolean;
}

export class MqttConnection implements SocketEvents, PacketWriterEvents {
  readonly #socket: Socket;
  readonly #deps: MqttConnectionDeps;
  readonly #framer = new PacketFramer();
  readonly #outbound: PacketWriter;
  readonly #turnstile: ConnectionTimeBudgetGate;
  #client: EventLoopClient;
  #state: 'new' | 'connecting' | 'open' | 'closed' = 'new';
  #flow: 'reading' | 'paused' | 'ended' = 'reading';
  /**
   * The state of handling incoming packets. `held`: blocked until `wake` is called. `woken`: about
   * to resume. `queued`: waiting for this client's share of event loop time.
   */
  #input: 'free' | 'held' | 'woken' | 'queued' = 'free';
  /** When the CONNECT packet was read from the socket. A busy broker may handle it much later. */
  #connectReadMs = 0;
  #encoder = new PacketEncoder('3.1.1');
  #clientId = '';
  #login: ConnectionAuthSession | undefined;
  #packetHandler: MqttPacketHandler | undefined;
  /**
   * Time elapsed towards the current timeout, such as the keep-alive. It advances with each
   * periodic check (`review`) instead of the clock, so a stall of the broker does not time clients
   * out.
   */
  #waitedMs = 0;
  #waitLimitMs = CONNECT_TIMEOUT_MS;

  constructor(socket: Socket, deps: MqttConnectionDeps) {
    this.#socket = socket;
    this.#deps = deps;
    this.#outbound = new PacketWriter(socket, this, deps);
    this.#turnstile = deps.threadBudget.requestGate(() => this.#read());
    this.#client = { ...BROKER_INTERNAL_WORK_CLIENT, host: socket.origin.host };
  }

  onBytes(bytes: Uint8Array): void {
    if (this.#state === 'closed') return;
    if (this.#state === 'new' && this.#input === 'free')
      this.#connectReadMs = this.#deps.clock.monotonicMs();
    this.onProgress();
    this.#framer.push(bytes);
    this.#read();
  }

  /**
   * Restarts the keep-alive whenever part of a packet arrives. On a slow link, one packet may take
   * longer than the keep-alive, and no PINGREQ can overtake it.
   */
  onProgress(): void {
    if (this.#state === 'open') this.#waitedMs = 0;
  }

  onDrain(): void {
    this.#outbound.drained();
    this.#packetHandler?.resume();
  }

  onEnd(): void {
    this.#flow = 'ended';
    this.#outbound.socketEnded();
    this.#wait(LEFTOVERS_MS);
    this.#read();
  }

  onDelivered(bytes: number): void {
    this.#packetHandler?.charge('consumer_byte_rate', bytes);
  }

  catchUp(): void {
    if (this.#input === 'queued') this.#read(() => true);
  }

  wake(): void {
    if (this.#input !== 'held') return;
    this.#input = 'woken';
    this.#deps.timers.soon(() => this.#read());
  }

  /**
   * Disconnects the client to free memory. This is deferred, because a session may be in the middle
   * of a delivery.
   */
  close(): void {
    this.#deps.timers.soon(() => {
      this.refuse(
        'busy',
        'the broker is short of memory, and this client has held some for the longest time',
      );
      this.#socket.destroy();
    });
  }

  /**
   * Checks the connection's timeouts; call it every REVIEW_EVERY_MS. Returns false once the
   * connection has ended and has no open requests, so that it can be forgotten.
   */
  review(): boolean {
    const isLate = this.#waitedMs >= this.#waitLimitMs;
    if (this.#input !== 'queued') this.#waitedMs += MQTT_TIMEOUT_CHECK_INTERVAL_MS;
    if (this.#state === 'closed' && this.#flow === 'ended') {
      if (isLate) this.#deps.budget.forget(this);
      return this.#deps.budget.has(this);
    }
    const isKeptWaiting =
      this.#state === 'open' && this.#input !== 'free' && !this.#outbound.hasTooManyUnreadResponses;
    if (isKeptWaiting && this.#flow !== 'ended') this.#waitedMs = 0;
    else if (isLate) this.#expire();
    return true;
  }

  /** Closes the connection, and tells the client why if its MQTT version allows that. */
  refuse(reason: MqttReasonName, why: string): void {
    if (this.#state === 'closed') return;
    const { counters, logger } = this.#deps;
    counters.errors(reason).add(1);
    const isRoutine = ['shuttingDown', 'keepAliveTimeout', 'takenOver'].includes(reason);
    logger[isRoutine ? 'debug' : 'warn'](`an MQTT connection was closed (${reason})`, {
      peer: this.#socket.peer,
      clientId: this.#clientId,
      why,
    });
    if (this.#state === 'open') this.#outbound.answer(this.#encoder.disconnect(reason, why));
    else if (!TRANSIENT_MQTT_REASONS.includes(reason))
      this.#outbound.answer(this.#encoder.refuse(reason, why));
    this.leave({ reason: why, sendsWill: true });
  }

  leave(farewell: DisconnectOptions): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#wait(this.#flow === 'ended' ? LEFTOVERS_MS : LINGER_MS);
    this.#framer.clear();
    this.#deps.unhandled.remove(this);
    // Keep reading: unread bytes would cause a TCP reset, and the client might miss the last
    // packet.
    this.#setFlow('reading');
    this.#outbound.end();
    this.#packetHandler?.close(farewell);
    this.#login?.close();
  }

  #read(turnstile: ConnectionTimeBudgetGate = this.#turnstile): void {
    const framer = this.#framer;
    try {
      this.#input = this.#handlePackets(turnstile);
    } catch (error) {
      this.#fail(error);
    }
    if (this.#flow === 'ended' && this.#input === 'free') this.leave(LOST);
    this.#setFlow(
      this.#input !== 'free' && framer.bytes >= READ_AHEAD_BYTES ? 'paused' : 'reading',
    );
    this.#deps.unhandled.set(this, framer.bytes);
  }

  #handlePackets(turnstile: ConnectionTimeBudgetGate): 'free' | 'held' | 'queued' {
    const { traffic, unhandled, isStopping } = this.#deps;
    for (let first; (first = this.#framer.firstByte) !== undefined;) {
      const conversation = this.#packetHandler;
      if (this.#state === 'new') checkOpening(first);
      else if (this.#outbound.hasTooManyUnreadResponses || conversation?.admits(first) !== true)
        return 'held';
      if (isStopping() && first !== MQTT_PACKET_FIRST_BYTE.disconnect) return 'held';
      if (!turnstile(this.#client, packetTypeName(first))) return 'queued';
      const packet = this.#framer.next(this.#bytesMax(first));
      if (packet === undefined) break;
      traffic['messages/received']++;
      traffic['bytes/received'] += packet.length;
      unhandled.remove(this);
      if (conversation === undefined) this.#connect(packet);
      else conversation.handle(packet);
    }
    return 'free';
  }

  #bytesMax(firstByte: number): number {
    const bytesMax = this.#deps.config['mqtt.packet.max.bytes'];
    if (this.#packetHandler === undefined) return Math.min(bytesMax, CONNECT_BYTES_MAX);
    const kind = firstByte & ~DUP_FLAG;
    // Before MQTT 5, (UN)SUBSCRIBE may exceed the packet size limit: those clients are not told the
    // limit, and repeat all their filters in one packet when they reconnect.
    const hasFilters =
      kind === MQTT_PACKET_FIRST_BYTE.subscribe || kind === MQTT_PACKET_FIRST_BYTE.unsubscribe;
    return hasFilters && this.#encoder.version !== '5'
      ? Math.max(bytesMax, MQTT_SUBSCRIBE_PACKET_BYTES_MAX)
      : bytesMax;
  }

  #connect(packet: Buffer): void {
    const connect = decodeMqttConnect(
      packet,
      (version) => (this.#encoder = new PacketEncoder(version)),
    );
    this.#encoder = new PacketEncoder(connect.version, connect.properties);
    this.#clientId = resolveMqttClientId(connect, this.#deps.random);
    this.#state = 'connecting';
    this.#wait(LOGIN_TIMEOUT_MS);
    this.#open(connect).catch((error: unknown) => this.#fail(error));
  }

  async #open(connect: ConnectPacket): Promise<void> {
    const { mqtt, config, logins } = this.#deps;
    const arrival = {
      readMs: this.#connectReadMs,
      isAbandoned: () => this.#flow === 'ended' || this.#state === 'closed',
    };
    const caller = await this.#admit(connect);
    if (caller === undefined) return;
    this.#client = caller;
    const { request, told } = negotiateMqttConnect(connect, caller.clientId, config);
    const session = await mqtt.connect(caller, request, arrival).catch((error: unknown) => {
      const isForeign = error instanceof ApiError && error.code === 'GROUP_AUTHORIZATION_FAILED';
      throw isForeign
        ? logins.refused({ caller }, 'session', error, userNameOfPrincipal(caller.principal))
        : error;
    });
    if (this.#state === 'closed') {
      session.close({ reason: 'connection lost before CONNACK', sendsWill: false });
      return;
    }
    this.#state = 'open';
    if (this.#flow !== 'ended') this.#wait(1500 * connect.keepAliveSeconds || Infinity);
    this.#outbound.answer(this.#encoder.accept(session.isResumed, told));
    this.#packetHandler = new MqttPacketHandler(
      {
        connection: this,
        caller,
        session,
        isPersistent: request.expirySeconds > 0,
        isBridge: connect.isBridge,
        encoder: this.#encoder,
        outbound: this.#outbound,
      },
      this.#deps,
    );
    session.start(this.#packetHandler);
    this.#read();
  }

  /**
   * Authenticates the client and waits for its connection quota. Returns the caller, or undefined
   * if the connection was closed meanwhile.
   */
  async #admit(connect: ConnectPacket): Promise<Caller | undefined> {
    const { listener, security, logins, sessions, quotas, timers } = this.#deps;
    const { peer, origin } = this.#socket;
    const callerOf = (principal: Caller['principal']): Caller => ({
      principal,
      listener,
      address: peer,
      host: canonicalHost(origin.host),
      clientId: this.#clientId,
      protocol: 'mqtt',
    });
    sessions.checkServesClients();
    const login = await authenticateMqttConnect(
      logins,
      { caller: callerOf(ANONYMOUS_PRINCIPAL), security, tls: origin.tls },
      connect,
    );
    const delayMs = quotas.connect(callerOf(login.principal));
    if (delayMs > 0) await sleep(timers, delayMs);
    if (this.#state === 'closed') return undefined;
    this.#login = sessions.open(login, (revocation) => this.#fail(revocation));
    return callerOf(this.#login.principal);
  }

  #fail(error: unknown): void {
    if (error instanceof MqttRefusalError) this.refuse(error.reason, error.message);
    else if (error instanceof ApiError) {
      this.refuse(error.retriable ? 'unavailable' : mqttReasonForError(error), error.message);
    } else {
      this.#deps.logger.error('an MQTT packet could not be handled', {
        error: errorMessageOf(error),
      });
      this.refuse('unspecified', 'internal error: see the log of the broker');
    }
  }

  #expire(): void {
    if (this.#flow === 'ended') return this.leave(LOST);
    switch (this.#state) {
      case 'new':
        return this.refuse('protocolError', `no CONNECT within ${CONNECT_TIMEOUT_MS} ms`);
      case 'connecting':
        return this.refuse('unavailable', 'the session could not be opened in time: try again');
      case 'open':
        return this.refuse('keepAliveTimeout', 'keep-alive expired');
      case 'closed':
        return this.#socket.destroy();
    }
  }

  #wait(waitLimitMs: number): void {
    this.#waitedMs = 0;
    this.#waitLimitMs = waitLimitMs;
  }

  #setFlow(flow: 'reading' | 'paused'): void {
    if (this.#flow === flow || this.#flow === 'ended') return;
    this.#flow = flow;
    if (flow === 'paused') this.#socket.pause();
    else this.#socket.resume();
  }
}

function checkOpening(firstByte: number): void {
  if (firstByte === MQTT_PACKET_FIRST_BYTE.connect) return;
  throw new MqttRefusalError(
    'protocolError',
    firstByte === TLS_HANDSHAKE
      ? 'the client speaks TLS, which this listener does not: use mqtt:// or ws://'
      : 'the first packet is not CONNECT: this port is for MQTT clients',
  );
}
