/**
 * Coordinates the MQTT sessions that are stored in one partition of the internal sessions topic.
 *
 *     connected ──(leaves, or its broker is silent)──> offline ──(expires)──> ended ──(a week)──> forgotten
 *         ↑─────────────────────(connects)────────────────┴─────────────────────┘
 *
 * A will message is published when its delay has passed or the session ends, whichever comes first.
 */
import { utf8Decode } from '@relevo/base/bytes';
import { DeadlineQueue } from '@relevo/base/deadline-queue';
import type { StateMemoryBudgets, StateHeapBytesByKind } from '@relevo/base/state-budgets';
import type { MqttClientList, MqttClientQuery } from '@relevo/domain/mqtt-clients';
import type { MirroredStateImport, MirroredStateImporter } from '../carried/entries.ts';
import { expiryReferenceTimeMs, EMPTY_COORDINATOR_DECISION } from '../shard.ts';
import type {
  CallId,
  CallRefusal,
  CoordinatorRecord,
  CoordinatorDecision,
  StateKindsCreatedByRequest,
  CoordinatorTime,
  CoordinatorRequestOf,
  CoordinatorResponseOf,
  CoordinatorStateShard,
  AtomicCoordinatorRecordChunks,
} from '../shard.ts';
import { importMqttSessions, importedTopicNames } from './imported-sessions.ts';
import { MqttHostBrokerLivenessTracker } from './hosts.ts';
import { MqttExactlyOnceWriteOutbox } from './outbox.ts';
import type {
  MqttConnectionId,
  MqttOutboxTargetPartition,
  MqttConnectionRef,
  PendingWillOrQos2Message,
  MqttDeliveryProgress,
  MqttSessionCalls,
  MqttSessionState,
  StoredMqttClient,
  Will,
} from './session-calls.ts';
import { MqttSessionUserOwnershipChecker } from './session-owners.ts';
import type { MqttSessionUserLookup } from './session-owners.ts';
import { MqttStateTable } from './table.ts';
import { coordinatorReply } from './waiters.ts';
import { WillIndex } from './will-index.ts';

const TICK_MS = 200;
/** The most MQTT sessions that are updated in one write to the coordinator's log. */
const CLIENTS_MAX = 1_000;
const WILL_BYTES_MAX = 4 * 1024 * 1024;
/** How long an MQTT client is remembered after its session has ended, so that operators can see why it left. */
const ENDED_MS = 7 * 24 * 3_600_000;
const ENDED_MAX = 10_000;
const SHARD_BYTES_MAX = 256 * 1024 * 1024;

export const MQTT_TAKEOVER_REASON = 'another connection took over its client id';
export const MQTT_BROKER_LOST_DISCONNECT: Pick<Request<'leave'>, 'reason' | 'sendsWill'> = {
  reason: 'its broker failed, or lost contact with the cluster',
  sendsWill: true,
};
const USER_DELETED = { reason: 'its user was deleted', sendsWill: false, expirySeconds: 0 };
const DELETED = { reason: 'an operator deleted its session', sendsWill: true, expirySeconds: 0 };

type Request<Kind extends keyof MqttSessionCalls> = MqttSessionCalls[Kind][0];
type SessionDecision = CoordinatorDecision<
  CoordinatorResponseOf<MqttSessionCalls>,
  MqttOutboxTargetPartition
>;

interface Change {
  readonly records: readonly CoordinatorRecord[];
  readonly outbox?: readonly PendingWillOrQos2Message[];
}

/** Chooses the partition for an MQTT will message. Returns undefined if its user may no longer publish it. */
export type WillPartitioner = (will: Will, client: StoredMqttClient) => number | undefined;

/** Returns the error to answer with if the topic is frozen, so that its sessions may not change. */
type HoldOn = (topic: string) => CallRefusal | undefined;

/** The coordinator of MQTT sessions. It notifies its broker when wills or QoS 2 messages wait to be written. */
export class MqttSessionShard
  implements
    CoordinatorStateShard<
      CoordinatorRequestOf<MqttSessionCalls>,
      CoordinatorResponseOf<MqttSessionCalls>,
      MqttOutboxTargetPartition
    >,
    MirroredStateImporter
{
  readonly #clients = new MqttStateTable<StoredMqttClient>('client', (id, client, before) => {
    this.#hosts.changed(client, before);
    this.#schedule(id);
  });
  readonly #willIndex = new WillIndex();
  readonly #wills = new MqttStateTable<Will>('will', (id, will, before) => {
    this.#willIndex.changed(will, before);
    this.#schedule(id);
  });
  readonly #subscriptions = new MqttStateTable<Pick<MqttSessionState, 'subscriptions'>>(
    'subscriptions',
  );
  readonly #progress = new MqttStateTable<{
    progress: MqttDeliveryProgress;
    connection: MqttConnectionId;
    number: number;
  }>('progress');
  readonly #outbox = new MqttExactlyOnceWriteOutbox(this.#willIndex);
  readonly #tables = [
    this.#clients,
    this.#wills,
    this.#subscriptions,
    this.#progress,
    this.#outbox,
  ];
  readonly #hosts = new MqttHostBrokerLivenessTracker();
  /** When each offline client's will or session expiry is due. It is wall-clock time, so that it survives failover. */
  readonly #offline = new DeadlineQueue<string>();
  /** The offline sessions that end by the expiry time; see `isLasting`. */
  readonly #lasting = new DeadlineQueue<string>();
  readonly #ended = new DeadlineQueue<string>();
  readonly #placeWill: WillPartitioner;
  readonly #owners: MqttSessionUserOwnershipChecker;
  readonly #holdOn: HoldOn | undefined;
  readonly #mappedTopics: readonly string[];
  readonly #budgets: StateMemoryBudgets | undefined;
  #tickMs = 0;

  constructor(
    placeWill: WillPartitioner,
    users?: MqttSessionUserLookup,
    holdOn?: HoldOn,
    mappedTopics: readonly string[] = [],
    budgets?: StateMemoryBudgets,
  ) {
    this.#budgets = budgets;
    this.#mappedTopics = mappedTopics;
    this.#holdOn = holdOn;
    this.#owners = new MqttSessionUserOwnershipChecker(users);
    this.#placeWill = placeWill;
  }

  handle(
    { kind, request }: CoordinatorRequestOf<MqttSessionCalls>,
    to: CallId,
    now: CoordinatorTime,
  ): SessionDecision {
    switch (kind) {
      case 'admit': {
        const previous = this.#clients.rows.get(request.clientId);
        const refusal = this.#refusal(request.user, previous);
        return this.#decision(
          refusal
            ? [{ to, outcome: { refusal } }]
            : coordinatorReply(
                to,
                previous ? { ...previous, ageMs: now.wallMs - previous.connectedMs } : null,
              ),
        );
      }
      case 'withWill': {
        const ids = this.#willIndex.clientIds(request.key);
        return this.#decision(
          coordinatorReply(
            to,
            ids.flatMap((id) => this.#clients.rows.get(id) ?? []),
          ),
        );
      }
      case 'connect':
        return this.#connect(request, to, now);
      case 'save':
        return this.#save(request, to);
      case 'flush':
        return this.#outbox.flush(request.clientId, to, now);
      case 'nextBatch':
        return this.#outbox.nextBatch(request, to);
      case 'leave': {
        const client = this.#clientOnConnection(request);
        return this.#decision(
          coordinatorReply(to, null),
          client && [this.#disconnect(client, request, now)],
        );
      }
      case 'heartbeat': {
        const { lost, unknown } = this.#hosts.heartbeat(request, now.monotonicMs);
        return this.#decision(
          coordinatorReply(to, unknown),
          some(this.#disconnectLostClients(lost, now)),
        );
      }
      case 'read': {
        const client = this.#clients.rows.get(request.clientId);
        const will = this.#wills.rows.get(request.clientId)?.name;
        return this.#decision(
          coordinatorReply(to, client ? { client, will, ...this.#stateOf(client) } : null),
        );
      }
      case 'delete':
        return this.#delete(request, to, now);
      case 'list':
        return this.#decision(
          coordinatorReply(to, pageOf([...this.#clients.rows.values()], request)),
        );
      case 'countOffline': {
        const { length } = [...this.#clients.rows.values()].filter(
          ({ state, broker, address }) =>
            state === 'offline' && broker === request.broker && address !== '',
        );
        return this.#decision(coordinatorReply(to, length));
      }
      case 'isSubscribed': {
        const isSubscribed = [...this.#subscriptions.rows.values()].some(({ subscriptions }) =>
          subscriptions.some(({ filter }) => filter === request.filter),
        );
        return this.#decision(coordinatorReply(to, isSubscribed));
      }
    }
  }

  *importState(adoption: MirroredStateImport): AtomicCoordinatorRecordChunks {
    // When this cluster changes from source to mirror, drop the stored MQTT wills. The devices now
    // use the other cluster, so publishing their wills would wrongly report them as offline.
    const left = adoption.phase === 'rejoining' ? importedTopicNames(adoption.topics) : undefined;
    for (const [id, { topic }] of this.#wills.rows)
      if (left?.has(topic)) yield this.#wills.write(id, undefined);
    yield* this.#outbox.importEntries(adoption);
    yield* importMqttSessions(adoption, {
      ids: [...this.#clients.rows.keys()],
      mayReplace: (user, session) => this.#owners.mayReplace(user, session),
      userEpoch: (user) => this.#owners.epochOf(user),
      find: (id) => {
        const client = this.#clients.rows.get(id);
        return client && { client, ...this.#stateOf(client) };
      },
      write: (id, session) => [
        ...this.#clients.write(id, session?.client),
        ...this.#wills.write(id, undefined),
        ...this.#subscriptions.write(id, session && { subscriptions: session.subscriptions }),
        ...this.#progress.write(
          id,
          session?.progress && {
            progress: session.progress,
            connection: session.client.connection,
            number: 0,
          },
        ),
      ],
    });
  }

  needsFreshState({ kind }: CoordinatorRequestOf<MqttSessionCalls>): boolean {
    return kind !== 'leave' && kind !== 'nextBatch';
  }

  tick(now: CoordinatorTime): SessionDecision {
    this.#tickMs = now.monotonicMs + TICK_MS;
    const decision = this.#decision(this.#outbox.expire(now), some(this.#dueChanges(now)));
    return { ...decision, notices: [...decision.notices, ...this.#outbox.lanes] };
  }

  nextDeadlineMs(): number | undefined {
    return this.#bytes === 0 ? undefined : this.#tickMs;
  }

  sizes(): StateHeapBytesByKind {
    return { mqtt_sessions: this.#tables.reduce((sum, { heapBytes }) => sum + heapBytes, 0) };
  }

  createdState({
    kind,
    request,
  }: CoordinatorRequestOf<MqttSessionCalls>): StateKindsCreatedByRequest | undefined {
    if (kind !== 'connect') return undefined;
    const { clientId, expirySeconds } = request.client;
    if ((this.#clients.rows.get(clientId)?.state ?? 'ended') !== 'ended') return undefined;
    // `isGrowth` selects a higher memory limit. Non-persistent sessions get it, because the device
    // may just be reconnecting, and the memory is freed as soon as it disconnects.
    return { kinds: ['mqtt_sessions'], isGrowth: expirySeconds === 0, code: 'THROTTLED' };
  }

  replay({ key, value }: CoordinatorRecord): void {
    const name = utf8Decode(key);
    for (const table of this.#tables) table.replay(name, value);
  }

  abandonCall(call: CallId): void {
    this.#outbox.forget(call);
  }

  loaded(): SessionDecision {
    return EMPTY_COORDINATOR_DECISION;
  }

  topicsChanged(): SessionDecision {
    return EMPTY_COORDINATOR_DECISION;
  }

  get #bytes(): number {
    return this.#tables.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  #connect(request: Request<'connect'>, to: CallId, now: CoordinatorTime): SessionDecision {
    const { clientId } = request.client;
    const accept = (client: StoredMqttClient, change?: Change): SessionDecision => {
      const { isResumed } = client;
      const state = isResumed ? this.#stateOf(client) : { subscriptions: [], progress: undefined };
      const hasOutbox = this.#outbox.has(clientId) || (change?.outbox ?? []).length > 0;
      return this.#decision(
        coordinatorReply(to, { ...state, isResumed, hasOutbox }),
        change && [change],
      );
    };
    const repeated = this.#clientOnConnection(request.client);
    if (repeated !== undefined) return accept(repeated);
    const previous = this.#clients.rows.get(clientId);
    if (previous !== undefined && !isSameMqttConnection(previous.connection, request.replaces))
      return this.#decision(coordinatorReply(to, null));
    const left =
      previous?.state === 'connected' ? offline(previous, MQTT_TAKEOVER_REASON, now) : previous;
    const exists = left?.state === 'offline' && !isExpired(left, now);
    const isResumed = exists && !request.cleanStart && this.#owners.mayResume(request.client, left);
    const isKept = isResumed && request.client.expirySeconds > 0;
    const held = exists && this.#refuseIfFrozen(this.#topicDependencies(left, isKept), to);
    if (held) return held;
    const client: StoredMqttClient = {
      ...request.client,
      state: 'connected',
      connectedMs: now.wallMs,
      lastLeft: left?.lastLeft,
      isResumed,
    };
    return accept(client, {
      records: [
        ...this.#clients.write(clientId, client),
        ...this.#wills.write(clientId, request.will),
        ...(isResumed ? [] : this.#discard(clientId)),
      ],
      outbox: left && (!isResumed || this.#isWillDue(left, now)) ? this.#will(left) : [],
    });
  }

  /**
   * Returns the topics that an MQTT session depends on. The session must not change while any of
   * them is frozen for a switch to another cluster, because that cluster's copy would miss the
   * change.
   */
  #topicDependencies(client: StoredMqttClient, isKept = false): readonly string[] {
    if (client.expirySeconds === 0) return [];
    const { subscriptions, progress } = this.#stateOf(client);
    const { topics = [], received = [] } = progress ?? {};
    if (isKept || topics.length > 0) return topics;
    // This session reads no particular topic, but may have shared subscriptions or QoS 2 state.
    // Then it moves to another cluster together with any MQTT topic, so it depends on all of them.
    return subscriptions.length + received.length > 0 ? this.#mappedTopics : [];
  }

  #holdOnAny(topics: readonly string[]): CallRefusal | undefined {
    return topics.flatMap((topic) => this.#holdOn?.(topic) ?? [])[0];
  }

  #refuseIfFrozen(topics: readonly string[], to: CallId): SessionDecision | undefined {
    const refusal = this.#holdOnAny(topics);
    return refusal && this.#decision([{ to, outcome: { refusal } }]);
  }

  #refusal(user: string, previous: StoredMqttClient | undefined): CallRefusal | undefined {
    if (previous === undefined || previous.state === 'ended') {
      const message = 'there is no room for more MQTT sessions: lower mqtt.session.expiry.max.ms';
      return this.#bytes > SHARD_BYTES_MAX ? { code: 'POLICY_VIOLATION', message } : undefined;
    }
    if (this.#owners.mayReplace(user, previous)) return undefined;
    const message =
      'the session of this client id belongs to another user: use another client id, or have it deleted with "relevo mqtt delete"';
    return { code: 'GROUP_AUTHORIZATION_FAILED', message };
  }

  #delete(
    { clientId, connection }: MqttConnectionRef,
    to: CallId,
    now: CoordinatorTime,
  ): SessionDecision {
    const client = this.#clients.rows.get(clientId);
    if (client === undefined || client.state === 'ended')
      return this.#decision(coordinatorReply(to, true));
    if (!isSameMqttConnection(client.connection, connection))
      return this.#decision(coordinatorReply(to, false));
    const held = this.#refuseIfFrozen(this.#topicDependencies(client), to);
    return held ?? this.#decision(coordinatorReply(to, true), [this.#leave(client, DELETED, now)]);
  }

  /** Handles an MQTT disconnect. The client cannot shorten its session's expiry while its topics are frozen. */
  #disconnect(client: StoredMqttClient, farewell: Request<'leave'>, now: CoordinatorTime): Change {
    const { sendsWill, expirySeconds = client.expirySeconds } = farewell;
    const hold =
      expirySeconds < client.expirySeconds && this.#holdOnAny(this.#topicDependencies(client));
    if (!hold) return this.#leave(client, farewell, now);
    const reason = `${farewell.reason}, but its session keeps its expiry: ${hold.message}`;
    return this.#leave(client, { reason, sendsWill }, now);
  }

  #save(request: Request<'save'>, to: CallId): SessionDecision {
    const { clientId, connection, number, progress, subscriptions, outbox } = request;
    if (this.#clientOnConnection(request) === undefined)
      return this.#decision(coordinatorReply(to, false));
    const last = this.#progress.rows.get(clientId);
    if (
      last !== undefined &&
      isSameMqttConnection(last.connection, connection) &&
      last.number >= number
    )
      return this.#decision(coordinatorReply(to, true));
    const published = [...outbox.map(({ topic }) => topic), ...(request.releasedTopics ?? [])];
    const held = this.#refuseIfFrozen([...progress.topics, ...published], to);
    if (held) return held;
    const records = this.#progress.write(clientId, { progress, connection, number });
    if (subscriptions) records.push(...this.#subscriptions.write(clientId, { subscriptions }));
    return this.#decision(coordinatorReply(to, true), [{ records, outbox }]);
  }

  #leave(
    client: StoredMqttClient,
    farewell: Omit<Request<'leave'>, keyof MqttConnectionRef>,
    now: CoordinatorTime,
  ): Change {
    const {
      reason,
      sendsWill,
      expirySeconds = client.expirySeconds,
    } = this.#owners.isDeleted(client) ? USER_DELETED : farewell;
    return this.#storeOffline({ ...offline(client, reason, now), expirySeconds }, now, sendsWill);
  }

  /** Stores an offline MQTT client. Also publishes its will if that is due, and ends its session if it has expired. */
  #storeOffline(client: StoredMqttClient, now: CoordinatorTime, sendsWill = true): Change {
    const { clientId } = client;
    const hasEnded = isExpired(client, now);
    const isDue = hasEnded || this.#isWillDue(client, now);
    return {
      records: [
        ...this.#clients.write(clientId, hasEnded ? { ...client, state: 'ended' } : client),
        ...(hasEnded ? this.#discard(clientId) : []),
        ...(isDue || !sendsWill ? this.#wills.write(clientId, undefined) : []),
      ],
      outbox: isDue && sendsWill ? this.#will(client) : [],
    };
  }

  *#disconnectLostClients(
    clients: readonly StoredMqttClient[],
    now: CoordinatorTime,
  ): Generator<Change> {
    for (const client of clients) yield this.#leave(client, MQTT_BROKER_LOST_DISCONNECT, now);
  }

  *#dueChanges(now: CoordinatorTime): Generator<Change> {
    yield* this.#disconnectLostClients(this.#hosts.clientsOfLostBrokers(now.monotonicMs), now);
    const nextDue = (): string | undefined =>
      this.#offline.takeExpired(now.wallMs) ??
      this.#lasting.takeExpired(expiryReferenceTimeMs(now));
    for (let id; (id = nextDue()) !== undefined;) {
      const client = this.#clients.rows.get(id);
      if (client !== undefined) yield this.#storeOffline(client, now);
    }
    for (const client of this.#owners.ofDeletedUsers(this.#clients.rows.values()))
      yield this.#leave(client, USER_DELETED, now);
    const ended = this.#ended;
    // Ended sessions are kept only for diagnosis, so drop them once half of the session memory is
    // in use.
    const isTight =
      this.#budgets?.hasRoom('mqtt_sessions', this.#budgets.usedBytes('mqtt_sessions')) === false;
    const endedMax = isTight ? 0 : ENDED_MAX;
    for (
      let id;
      (id = ended.takeExpired(ended.size > endedMax ? Number.MAX_VALUE : now.wallMs)) !== undefined;
    )
      yield { records: this.#clients.write(id, undefined) };
  }

  #schedule(id: string): void {
    const client = this.#clients.rows.get(id);
    this.#offline.delete(id);
    this.#lasting.delete(id);
    this.#ended.delete(id);
    if (client?.state === 'ended')
      this.#ended.set(id, after(client, client.expirySeconds) + ENDED_MS);
    if (client?.state !== 'offline') return;
    const { delaySeconds = Infinity } = this.#wills.rows.get(id) ?? {};
    const seconds = Math.min(isLasting(client) ? Infinity : client.expirySeconds, delaySeconds);
    if (seconds < Infinity) this.#offline.set(id, after(client, seconds));
    if (isLasting(client)) this.#lasting.set(id, after(client, client.expirySeconds));
  }

  #isWillDue(client: StoredMqttClient, { wallMs }: CoordinatorTime): boolean {
    return after(client, this.#wills.rows.get(client.clientId)?.delaySeconds ?? Infinity) <= wallMs;
  }

  #will(client: StoredMqttClient): PendingWillOrQos2Message[] {
    if (this.#owners.isDeleted(client)) return [];
    const will = this.#wills.rows.get(client.clientId);
    const partition = will && this.#placeWill(will, client);
    return will === undefined || partition === undefined ? [] : [{ ...will, partition }];
  }

  #discard(id: string): CoordinatorRecord[] {
    return [...this.#subscriptions.write(id, undefined), ...this.#progress.write(id, undefined)];
  }

  #clientOnConnection({ clientId, connection }: MqttConnectionRef): StoredMqttClient | undefined {
    const client = this.#clients.rows.get(clientId);
    return client?.state === 'connected' && isSameMqttConnection(client.connection, connection)
      ? client
      : undefined;
  }

  #stateOf({ clientId }: StoredMqttClient): MqttSessionState {
    return {
      subscriptions: this.#subscriptions.rows.get(clientId)?.subscriptions ?? [],
      progress: this.#progress.rows.get(clientId)?.progress,
    };
  }

  #decision(replies: SessionDecision['replies'], changes: readonly Change[] = []): SessionDecision {
    const entries = changes.flatMap(({ outbox = [] }) => outbox);
    const added = entries.flatMap((entry) => this.#outbox.add(entry));
    return {
      records: [...changes.flatMap(({ records }) => records), ...added],
      replies,
      notices: entries,
    };
  }
}

/** Returns as many of the session changes as fit into one write to the coordinator's log. */
function some(changes: Iterable<Change>): Change[] {
  const taken: Change[] = [];
  let bytes = 0;
  for (const change of changes) {
    bytes += change.outbox?.[0]?.bytes.length ?? 0;
    if (taken.push(change) === CLIENTS_MAX || bytes > WILL_BYTES_MAX) break;
  }
  return taken;
}

function pageOf(all: readonly StoredMqttClient[], query: MqttClientQuery): MqttClientList {
  const found = all.filter(
    ({ clientId, user }) => clientId.includes(query.search) || user.includes(query.search),
  );
  return {
    clients: found
      .filter(({ clientId }) => clientId > query.after)
      .toSorted((a, b) => (a.clientId < b.clientId ? -1 : 1))
      .slice(0, query.limit),
    total: found.length,
    connected: found.filter(({ state }) => state === 'connected').length,
  };
}

const offline = (
  client: StoredMqttClient,
  reason: string,
  { wallMs }: CoordinatorTime,
): StoredMqttClient => ({
  ...client,
  state: 'offline',
  lastLeft: { atMs: wallMs, reason },
});

/** Returns the wall-clock time that is `seconds` after the client's last disconnect. */
const after = ({ lastLeft }: StoredMqttClient, seconds: number): number =>
  (lastLeft?.atMs ?? 0) + 1000 * seconds;

/**
 * Whether the session is kept like a group's offsets, also while deletion by age is paused. One that
 * lasts less than a day is a timeout, on which its client and its will rely.
 */
const isLasting = ({ expirySeconds }: StoredMqttClient): boolean => expirySeconds >= 24 * 3600;

const isExpired = (client: StoredMqttClient, now: CoordinatorTime): boolean =>
  after(client, client.expirySeconds) <=
  (isLasting(client) ? expiryReferenceTimeMs(now) : now.wallMs);

export const isSameMqttConnection = (
  one: MqttConnectionId,
  other: MqttConnectionId | undefined,
): boolean => one.host === other?.host && one.serial === other.serial;
