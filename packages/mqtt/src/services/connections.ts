/**
 * The MQTT sessions of the clients that are connected to this broker. Every second, the broker
 * sends each session coordinator a full list of its connections, and learns which of them have lost
 * their session. This repairs any disagreement that a lost RPC has left.
 */
import { utf8Encode } from '@relevo/base/bytes';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { TimerHandle } from '@relevo/base/ports';
import type {
  MqttConnectionId,
  MqttConnectionRef,
  MqttSessionState,
  StoredMqttClient,
  Will,
} from '@relevo/coordination/mqtt/session-calls';
import { MQTT_IN_FLIGHT_MAX } from '@relevo/node/config/mqtt-config';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { InterBrokerCall, InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import { MQTT_INSPECT_SESSION_CALL } from '@relevo/node/peers/calls/mqtt';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import { userNameOfPrincipal } from '@relevo/services/core/caller';
import type { Caller } from '@relevo/services/core/caller';
import { withFailoverRetries } from '@relevo/services/core/failover-retries';
import type { MqttConnectArrival, MqttConnectRequest, MqttClientSessionHandle } from './device.ts';
import { findPartitionByTopicIdAndIndex } from './mqtt-backing-topic-store.ts';
import { mqttMessageToRecord } from './messages.ts';
import { SessionTakeover } from './session-takeover.ts';
import {
  mqttExactlyOnceOutboxEntry,
  schemaViolationError,
  choosePartitionForMqttRecord,
} from './publisher.ts';
import { callMqttSessionCoordinator, mqttSessionLostError } from './session-store.ts';
import { MqttSession } from './session.ts';
import type { MqttSessionDeps } from './session.ts';
import { isSharedSubscription } from './subscriptions.ts';
import { mqttSessionOwningUserOf } from './users.ts';

const HEARTBEAT_MS = 1_000;
/**
 * The shortened interval of heartbeats to the MQTT session coordinators. It applies while a
 * client's requests wait for the confirmation that its connection still owns its session.
 */
const HURRIED_MS = 200;
/**
 * If a CONNECT has waited in this broker for longer than this, its client may have timed out and
 * opened a newer connection. No client is assumed to time out sooner.
 */
const PROMPT_MS = 500;
/** The time for sessions to store their state when the broker stops. */
const STOP_MS = 2_000;
const CLIENT_ID_LENGTH_MAX = 1_024;
const ATTEMPTS_MAX = 5;

export const validateMqttClientId = (clientId: string): string | undefined =>
  isSharedSubscription(clientId) || clientId.length > CLIENT_ID_LENGTH_MAX
    ? `use a client id of up to ${CLIENT_ID_LENGTH_MAX} characters that does not start with $share/`
    : undefined;

export interface MqttConnectionRegistryDeps extends MqttSessionDeps {
  readonly nodeId: BrokerId;
  readonly isIsolated: () => boolean;
  readonly brokerCalls: InterBrokerCalls;
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
}

export interface OpenMqttSessionRequest extends MqttConnectRequest {
  readonly clientId: string;
  /** When the CONNECT was read from the socket, in monotonic ms. Undefined for the broker's internal sessions. */
  readonly readMs?: number | undefined;
  /**
   * Whether the new connection may take over from the latest connection with the same client id.
   */
  readonly mayReplace: (previous: StoredMqttClient & { readonly ageMs?: number }) => boolean;
  /**
   * Called for each other client with an identical will message, which may be the same device under
   * another client id. Return false to refuse this CONNECT, because the other connection may be
   * newer.
   */
  readonly mayFollow?: (other: StoredMqttClient) => boolean;
}

interface Slot extends Pick<OpenMqttSessionRequest, 'clientId' | 'readMs'> {
  /** The connection's session, or undefined while it is still connecting. */
  session?: MqttSession;
  /** The partition of the internal MQTT sessions topic that stores this session. */
  shard?: number | undefined;
}

export class MqttConnectionRegistry {
  /**
   * Asks a broker for the present state of a connection's session. The result is undefined if the
   * broker has no such connection.
   */
  readonly inspect: InterBrokerCall<MqttConnectionId, MqttSessionState | undefined>;
  readonly #deps: MqttConnectionRegistryDeps;
  readonly #takeover: SessionTakeover;
  /** The MQTT connections of this broker, by the number that each gets when it is opened. */
  readonly #slots = new Map<number, Slot>();
  #host = '';
  #lastSerial = 0;
  #timer: TimerHandle | undefined;
  #heartbeatMs = -Infinity;
  #isStopped = false;

  constructor(deps: MqttConnectionRegistryDeps) {
    this.#deps = deps;
    const find = ({ host, serial }: MqttConnectionId): Slot | undefined =>
      host === this.#host ? this.#slots.get(serial) : undefined;
    this.#takeover = new SessionTakeover(find, deps);
    this.inspect = deps.brokerCalls.define(MQTT_INSPECT_SESSION_CALL, async (id) => {
      const session = find(id)?.session;
      return session?.isDetached === false
        ? { progress: session.progress, subscriptions: session.subscriptions }
        : undefined;
    });
  }

  /**
   * Opens or resumes the session for a CONNECT. Rejects with an ApiError if the client id is
   * invalid, the will message is refused, the session belongs to another user, or after a temporary
   * failure.
   */
  async connect(
    caller: Caller,
    request: MqttConnectRequest,
    { readMs, isAbandoned }: MqttConnectArrival,
  ): Promise<MqttClientSessionHandle> {
    const { clientId } = caller;
    const problem = validateMqttClientId(clientId);
    if (problem !== undefined) throw new ApiError('INVALID_REQUEST', problem);
    const { clock, stalls } = this.#deps;
    const arrivedMs = stalls.arrivalMs(readMs);
    const waitedMs = (): number => clock.monotonicMs() - arrivedMs;
    const lastSerial = this.#lastSerial;
    const isLater = (serial: number): boolean =>
      serial > lastSerial || (this.#slots.get(serial)?.readMs ?? readMs) > readMs;
    const mayBeNewer = ({ host, serial }: MqttConnectionId): boolean =>
      waitedMs() > PROMPT_MS && (host !== this.#host || isLater(serial));
    // A delayed CONNECT must not replace a newer connection, which the device may have opened after
    // giving up on this CONNECT. Refusing by mistake is harmless, because the device then retries.
    const session = await this.open(caller, {
      ...request,
      clientId,
      readMs,
      mayReplace: ({ state, connection, ageMs = Infinity }) =>
        !(mayBeNewer(connection) && ageMs >= 0 && ageMs < waitedMs()) &&
        (!isAbandoned() || (state !== 'connected' && !(state === 'offline' && request.cleanStart))),
      mayFollow: ({ connection }) => !(mayBeNewer(connection) && arrivedMs < stalls.lastEndMs()),
      receiveMaximum: Math.min(request.receiveMaximum, MQTT_IN_FLIGHT_MAX),
    });
    if (request.will === undefined || !isAbandoned() || waitedMs() <= PROMPT_MS) return session;
    session.close({ reason: 'connection lost before CONNACK', sendsWill: false });
    throw new ApiError('REQUEST_TIMED_OUT', 'the client did not wait for CONNACK');
  }

  async open(caller: Caller, request: OpenMqttSessionRequest): Promise<MqttSession> {
    const { clientId, readMs } = request;
    this.#host ||= uuidFromBytes(this.#deps.random.bytes(16));
    const id = { clientId, connection: { host: this.#host, serial: ++this.#lastSerial } };
    const slot: Slot = { clientId, readMs };
    const onClosed = (): void => void this.#slots.delete(id.connection.serial);
    this.#slots.set(id.connection.serial, slot);
    this.#scheduleHeartbeats();
    try {
      const state = await this.#openSessionAtCoordinator(caller, request, id);
      const onDoubt = (sinceMs: number): void => this.#heartbeatSoon(sinceMs);
      const session = new MqttSession(
        { ...request, ...state, id, caller, onDoubt, onClosed },
        this.#deps,
      );
      if (state.isResumed) await session.resume(state);
      slot.session = session;
      if (this.#isStopped) session.fail(mqttSessionLostError());
      return session;
    } catch (error) {
      onClosed();
      throw error;
    }
  }

  /** The sessions of connected devices, without the internal sessions of shared subscriptions. */
  get devices(): MqttSession[] {
    return [...this.#slots.values()].flatMap(({ session }) =>
      session?.isDetached === false && session.caller !== INTERNAL_CALLER ? session : [],
    );
  }

  /**
   * Updates which partitions the sessions read. Call it when a topic that stores MQTT messages was
   * created or deleted, or has new partitions.
   */
  topicsChanged(): void {
    for (const { session } of this.#slots.values()) session?.inbox.follow();
  }

  async stop(isAbrupt: boolean): Promise<void> {
    const sessions = [...this.#slots.values()].flatMap(({ session }) => session ?? []);
    const closed = Promise.all(
      sessions.map((session) => session.end('unavailable', 'its broker was stopped')),
    );
    this.#isStopped = true;
    this.#timer?.cancel();
    if (!isAbrupt && sessions.length > 0) await this.#waitAtMost(STOP_MS, closed);
    for (const session of sessions) session.fail(mqttSessionLostError());
  }

  async #openSessionAtCoordinator(
    caller: Caller,
    request: OpenMqttSessionRequest,
    id: MqttConnectionRef,
  ): Promise<MqttSessionState & { isResumed: boolean; confirmedMs: number; epoch: number }> {
    const { clock, nodeId: broker, image, freshness } = this.#deps;
    const { clientId, cleanStart, version, expirySeconds } = request;
    const user = caller === INTERNAL_CALLER ? '' : userNameOfPrincipal(caller.principal);
    const owner = mqttSessionOwningUserOf(image(), user);
    const client = { ...id, ...owner, broker, address: caller.address, version, expirySeconds };
    const will = request.will && (await this.#willOf(caller, request.will));
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const previous = await callMqttSessionCoordinator(
        this.#deps,
        'admit',
        { clientId, user },
        clientId,
      );
      if (previous !== null && !request.mayReplace(previous)) break;
      if (previous?.state === 'connected') await this.#takeover.evict(previous);
      else if (will !== undefined) {
        const others = await this.#takeover.clientsWithSameWill(will);
        if (others.some((other) => request.mayFollow?.(other) === false)) break;
        await Promise.all(others.map((other) => this.#takeover.awaitWill(other)));
      }
      const confirmedMs = clock.monotonicMs();
      // Each connection of a client gets a higher epoch, so that partition leaders can refuse
      // writes from its older connections. The epoch is at least the current time in ms, so it
      // increases even if the session that held the previous epoch was deleted.
      const epoch = Math.max((previous?.epoch ?? 0) + 1, Math.floor(clock.wallMs()));
      const wanted = {
        client: { ...client, epoch },
        replaces: previous?.connection,
        cleanStart,
        // Give the will message a higher fencing epoch than its connection, so that the partition
        // leader refuses any record of that connection that arrives after the will.
        will: will && epoch > 0 ? { ...will, epoch: epoch + 1 } : will,
      };
      const state = await callMqttSessionCoordinator(this.#deps, 'connect', wanted, clientId);
      // Do not retry a refused CONNECT that has a will message. An earlier attempt may have
      // succeeded although its answer was lost. If another connection has taken over the session
      // since, the will is already published, and a retry could publish it twice.
      if (state === null && will) break;
      if (state === null) continue;
      // First have the coordinator write the client's pending messages (its outbox), so that the
      // previous connection's will is written before the messages of this connection.
      if (state.hasOutbox)
        await callMqttSessionCoordinator(this.#deps, 'flush', { clientId }, clientId);
      // If the session has a stored offset for a partition that this broker does not know, wait for
      // current metadata. Otherwise a new partition would be mistaken for a deleted one.
      if (
        Object.keys(state.progress?.positions ?? {}).some(
          (key) => !findPartitionByTopicIdAndIndex(image(), key),
        )
      )
        await withFailoverRetries(this.#deps, () => freshness.untilCurrent());
      return { ...state, confirmedMs, epoch };
    }
    throw new ApiError(
      'COORDINATOR_NOT_AVAILABLE',
      'other connections are using this client id or will',
    );
  }

  async #willOf(
    caller: Caller,
    { message, delaySeconds }: NonNullable<MqttConnectRequest['will']>,
  ): Promise<Will> {
    const { mapping, rights, logs } = this.#deps;
    const { name } = message;
    const refusal = rights.publishRefusal(caller, name, mapping.topicOf(name));
    if (refusal !== undefined) throw refusal;
    const record = mqttMessageToRecord(message, utf8Encode(caller.clientId));
    const placed = choosePartitionForMqttRecord(
      this.#deps,
      record,
      await logs.open(mapping.topicOf(name)),
    );
    if (placed instanceof ApiError) throw placed;
    const invalid = await schemaViolationError(this.#deps, caller, message, placed.topic);
    if (invalid !== undefined) throw invalid;
    const entry = mqttExactlyOnceOutboxEntry(placed, record, {
      clientId: caller.clientId,
      epoch: 0,
    });
    return { ...entry, name, delaySeconds, principal: caller.principal, host: caller.host };
  }

  #scheduleHeartbeats(): void {
    if (this.#isStopped) return;
    const { timers, clock } = this.#deps;
    this.#timer ??= timers.after(HEARTBEAT_MS, () => {
      this.#timer = undefined;
      const nowMs = clock.monotonicMs();
      for (const { session } of this.#slots.values())
        session?.review(nowMs, this.#deps.isIsolated());
      this.#sendHeartbeats(nowMs);
      if (this.#slots.size > 0) this.#scheduleHeartbeats();
    });
  }

  #heartbeatSoon(sinceMs: number): void {
    const nowMs = this.#deps.clock.monotonicMs();
    if (nowMs > sinceMs && (this.#heartbeatMs <= sinceMs || nowMs - this.#heartbeatMs > HURRIED_MS))
      this.#sendHeartbeats(nowMs);
  }

  #sendHeartbeats(nowMs: number): void {
    const { coordinators, logger } = this.#deps;
    this.#heartbeatMs = nowMs;
    const byShard = new Map<number, Map<number, Slot>>();
    for (const [serial, slot] of this.#slots) {
      slot.shard ??= coordinators.partitionOf(slot.clientId);
      if (slot.shard !== undefined)
        byShard.set(
          slot.shard,
          (byShard.get(slot.shard) ?? new Map<number, Slot>()).set(serial, slot),
        );
    }
    for (const slots of byShard.values()) {
      this.#sendHeartbeat(slots, nowMs).catch((error: unknown) =>
        logger.debug('a heartbeat for MQTT sessions failed', { reason: errorMessageOf(error) }),
      );
    }
  }

  /**
   * Sends one heartbeat for these connections, which must have the same coordinator. Fails the
   * sessions that it reports as lost, and marks the others as confirmed.
   */
  async #sendHeartbeat(slots: ReadonlyMap<number, Slot>, nowMs: number): Promise<void> {
    const [{ clientId } = { clientId: '' }] = slots.values();
    // List the MQTT sessions before the heartbeat is sent. The coordinator's answer is valid only
    // for those, not for a client that finishes connecting in the meantime.
    const sessions = [...slots.values()].flatMap(({ session }) => session ?? []);
    const request = { host: this.#host, serials: [...slots.keys()], lastSerial: this.#lastSerial };
    const lost = new Set(await this.#deps.coordinators.call(clientId, 'heartbeat', request));
    for (const session of sessions) {
      if (lost.has(session.id.connection.serial)) session.fail(mqttSessionLostError());
      else session.confirmedMs = Math.max(session.confirmedMs, nowMs);
    }
  }

  /** Waits for `work` to succeed or fail, but no longer than `ms`. */
  #waitAtMost(ms: number, work: Promise<unknown>): Promise<void> {
    return new Promise((resume) => {
      const timer = this.#deps.timers.after(ms, resume);
      void Promise.allSettled([work]).then(() => resume(timer.cancel()));
    });
  }
}
