/**
 * The sessions whose devices are connected to this broker. Every second, it tells each coordinator which connections
 * it has, and learns which of them have lost their session. So no single lost message leaves the two in disagreement.
 */
import { utf8Encode } from '@relevo/base/bytes';
import { ApiError, messageOf } from '@relevo/base/errors';
import { brokerId, uuidFromBytes } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { isMutated } from '@relevo/base/mutations';
import type { TimerHandle } from '@relevo/base/ports';
import type {
  ConnectionId,
  OfConnection,
  SessionState,
  StoredClient,
  Will,
} from '@relevo/coordination/mqtt/session-calls';
import { TAKEN_OVER } from '@relevo/coordination/mqtt/session-shard';
import type { Standing } from '../../lifecycle/standing.ts';
import type { BrokerCall, BrokerCalls } from '../../peers/broker-calls.ts';
import { CLUSTER } from '../access.ts';
import { userOf } from '../caller.ts';
import type { Caller } from '../caller.ts';
import { patiently } from '../patience.ts';
import type { ConnectRequest, DeviceSession } from './device.ts';
import { partitionAt } from './mapped-logs.ts';
import { recordOf } from './messages.ts';
import { outboxEntry, place } from './publisher.ts';
import { callCoordinator, sessionLost } from './session-store.ts';
import { CONFIRMED_MS, Session } from './session.ts';
import type { SessionDeps } from './session.ts';
import { isShared } from './subscriptions.ts';
import { sessionOwner } from './users.ts';

const HEARTBEAT_MS = 1_000;
/** The time for sessions to store their state when the broker stops. */
const STOP_MS = 2_000;
const CLIENT_ID_LENGTH_MAX = 1_024;
const IN_FLIGHT_MAX = 1_000;
const ATTEMPTS_MAX = 5;

export const clientIdProblem = (clientId: string): string | undefined =>
  isShared(clientId) || clientId.length > CLIENT_ID_LENGTH_MAX
    ? `use a client id of up to ${CLIENT_ID_LENGTH_MAX} characters that does not start with $share/`
    : undefined;

export interface ConnectionsDeps extends SessionDeps {
  readonly nodeId: BrokerId;
  readonly brokerCalls: BrokerCalls;
  readonly standing: Pick<Standing, 'untilCurrent'>;
}

export interface OpenRequest extends ConnectRequest {
  readonly clientId: string;
  /** Asked about the latest connection of the client id. */
  readonly mayReplace: (previous: StoredClient) => boolean;
}

interface Slot {
  readonly clientId: string;
  /** Undefined: it is still connecting. */
  session?: Session;
  /** The coordinator's partition. */
  shard?: number | undefined;
}

export class Connections {
  /** The present state of a session; undefined: the broker has no such connection. */
  readonly inspect: BrokerCall<ConnectionId, SessionState | undefined>;
  readonly #deps: ConnectionsDeps;
  readonly #evict: BrokerCall<ConnectionId, void>;
  /** By serial. */
  readonly #slots = new Map<number, Slot>();
  #host = '';
  #lastSerial = 0;
  #timer: TimerHandle | undefined;
  #isStopped = false;

  constructor(deps: ConnectionsDeps) {
    this.#deps = deps;
    const find = ({ host, serial }: ConnectionId): Session | undefined =>
      host === this.#host ? this.#slots.get(serial)?.session : undefined;
    this.#evict = deps.brokerCalls.define('mqtt.evict', async (id) =>
      find(id)?.end('takenOver', TAKEN_OVER),
    );
    this.inspect = deps.brokerCalls.define('mqtt.inspect', async (id) => {
      const session = find(id);
      return session?.isDetached === false
        ? { progress: session.progress, subscriptions: session.subscriptions }
        : undefined;
    });
  }

  /**
   * Rejects with an ApiError: INVALID_REQUEST for the client id, a refusal as in `DeviceSession` for the will or
   * the session of another user, or a retriable one.
   */
  async connect(
    caller: Caller,
    request: ConnectRequest,
    isAbandoned: () => boolean,
  ): Promise<DeviceSession> {
    const { clientId } = caller;
    const problem = clientIdProblem(clientId);
    if (problem !== undefined) throw new ApiError('INVALID_REQUEST', problem);
    return this.open(caller, {
      ...request,
      clientId,
      // A device that has given up on this connection may have made a newer one.
      mayReplace: ({ state }) =>
        !isAbandoned() || (state !== 'connected' && !(state === 'offline' && request.cleanStart)),
      receiveMaximum: Math.min(request.receiveMaximum, IN_FLIGHT_MAX),
    });
  }

  async open(caller: Caller, request: OpenRequest): Promise<Session> {
    const { clientId } = request;
    this.#host ||= uuidFromBytes(this.#deps.random.bytes(16));
    const id = { clientId, connection: { host: this.#host, serial: ++this.#lastSerial } };
    const slot: Slot = { clientId };
    const onClosed = (): void => void this.#slots.delete(id.connection.serial);
    this.#slots.set(id.connection.serial, slot);
    this.#beatLater();
    try {
      const state = await this.#take(caller, request, id);
      const session = new Session({ ...request, ...state, id, caller, onClosed }, this.#deps);
      if (state.isResumed) await session.resume(state);
      slot.session = session;
      if (this.#isStopped) session.fail(sessionLost());
      return session;
    } catch (error) {
      onClosed();
      throw error;
    }
  }

  /** A mapped topic was created or deleted, or has new partitions. */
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
    if (!isAbrupt && sessions.length > 0) await this.#atMost(STOP_MS, closed);
    for (const session of sessions) session.fail(sessionLost());
  }

  async #take(
    caller: Caller,
    request: OpenRequest,
    id: OfConnection,
  ): Promise<SessionState & { isResumed: boolean; confirmedMs: number }> {
    const { clock, nodeId: broker, image, standing } = this.#deps;
    const { clientId, cleanStart, version, expirySeconds } = request;
    const user = caller === CLUSTER ? '' : userOf(caller.principal);
    const owner = sessionOwner(image(), user);
    const client = { ...id, ...owner, broker, address: caller.address, version, expirySeconds };
    const will = request.will && (await this.#willOf(caller, request.will));
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const previous = await callCoordinator(this.#deps, 'admit', { clientId, user }, clientId);
      if (previous !== null && !request.mayReplace(previous)) break;
      if (previous?.state === 'connected') await this.#askToLeave(previous);
      const confirmedMs = clock.monotonicMs();
      const wanted = { client, replaces: previous?.connection, cleanStart, will };
      const state = await callCoordinator(this.#deps, 'connect', wanted, clientId);
      // A copy of the call whose answer was lost may have held the session meanwhile. Then its will is already sent.
      if (state === null && will && !isMutated('mqtt-session-taken-twice')) break;
      if (state === null) continue;
      // The will of the last connection must not follow the messages of this one.
      if (state.hasOutbox) await callCoordinator(this.#deps, 'flush', { clientId }, clientId);
      // A partition that this broker does not know counts as deleted.
      if (Object.keys(state.progress?.positions ?? {}).some((key) => !partitionAt(image(), key)))
        await patiently(this.#deps, () => standing.untilCurrent());
      return { ...state, confirmedMs };
    }
    throw new ApiError('COORDINATOR_NOT_AVAILABLE', 'other connections are using this client id');
  }

  /** The connection stores its progress, so that nothing is sent twice. If it cannot, the coordinator fences it. */
  async #askToLeave({ broker, connection }: StoredClient): Promise<void> {
    const known = this.#deps.image().brokers.get(brokerId(broker));
    if (known?.fenced === false)
      await this.#atMost(CONFIRMED_MS, this.#evict(known.id, connection));
  }

  async #willOf(
    caller: Caller,
    { message, delaySeconds }: NonNullable<ConnectRequest['will']>,
  ): Promise<Will> {
    const { mapping, rights, logs } = this.#deps;
    const { name } = message;
    const refusal = rights.publishRefusal(caller, name, mapping.topicOf(name));
    if (refusal !== undefined) throw refusal;
    const record = place(
      this.#deps,
      recordOf(message, utf8Encode(caller.clientId)),
      await logs.open(mapping.topicOf(name)),
    );
    if (record instanceof ApiError) throw record;
    const entry = outboxEntry(record, message, caller);
    return { ...entry, name, delaySeconds, principal: caller.principal, host: caller.host };
  }

  #beatLater(): void {
    if (this.#isStopped) return;
    const { timers, clock, coordinators, logger } = this.#deps;
    this.#timer ??= timers.after(HEARTBEAT_MS, () => {
      this.#timer = undefined;
      const nowMs = clock.monotonicMs();
      const byShard = new Map<number, Map<number, Slot>>();
      for (const [serial, slot] of this.#slots) {
        slot.session?.review(nowMs);
        slot.shard ??= coordinators.partitionOf(slot.clientId);
        if (slot.shard !== undefined)
          byShard.set(
            slot.shard,
            (byShard.get(slot.shard) ?? new Map<number, Slot>()).set(serial, slot),
          );
      }
      for (const slots of byShard.values()) {
        this.#beat(slots, nowMs).catch((error: unknown) =>
          logger.debug('a heartbeat for MQTT sessions failed', { reason: messageOf(error) }),
        );
      }
      if (this.#slots.size > 0) this.#beatLater();
    });
  }

  /** `slots` have one coordinator. */
  async #beat(slots: ReadonlyMap<number, Slot>, nowMs: number): Promise<void> {
    const [{ clientId } = { clientId: '' }] = slots.values();
    // The answer says nothing about those that are still connecting.
    const sessions = [...slots.values()].flatMap(({ session }) => session ?? []);
    const request = { host: this.#host, serials: [...slots.keys()], lastSerial: this.#lastSerial };
    const lost = new Set(await this.#deps.coordinators.call(clientId, 'heartbeat', request));
    for (const session of sessions) {
      if (lost.has(session.id.connection.serial)) session.fail(sessionLost());
      else session.confirmedMs = Math.max(session.confirmedMs, nowMs);
    }
  }

  /** Waits for `work` to succeed or fail, but no longer than `ms`. */
  #atMost(ms: number, work: Promise<unknown>): Promise<void> {
    return new Promise((resume) => {
      const timer = this.#deps.timers.after(ms, resume);
      void Promise.allSettled([work]).then(() => resume(timer.cancel()));
    });
  }
}
