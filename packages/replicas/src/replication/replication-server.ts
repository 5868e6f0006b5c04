/**
 * The leader side of replication: accepts followers' streams, checks their logs for divergence, and
 * advances high watermarks as they acknowledge. A follower's new stream replaces its old one.
 *
 * A follower may learn of a new leader epoch before this broker does. Its subscription then waits
 * for this broker's metadata, so that a failover needs no retry. A subscription with an older epoch
 * is refused.
 */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { BrokerEpoch, BrokerId, LeaderEpoch, Offset } from '@relevo/base/ids';
import { checkCallerMatchesClaimedNode } from '@relevo/base/node-caller';
import { RpcError, createRpcRoute } from '@relevo/base/ports';
import type {
  Logger,
  RpcStreamSender,
  CallContext,
  RpcRoute,
  StreamEvents,
} from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { liveOrSoftDeletedPartitionOf } from '@relevo/controller/metadata/partition-image';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type { DiskFullness } from '@relevo/log/files/disk-space-reserve-guard';
import { checkFollowerDivergence } from '@relevo/replication/divergence';
import { ReplicationService as methods, leaderMessage } from '@relevo/rpc/gen/cluster/replication';
import type {
  DamagedPart,
  FollowerHello,
  FollowerMessage,
  FollowerPosition,
  LeaderMessage,
} from '@relevo/rpc/gen/cluster/replication';
import type { LogDamageChecks } from '../integrity/damage-checks.ts';
import type { LeaderRole } from '../leader-role.ts';
import type { LogRepairs } from '../integrity/log-repairs.ts';
import type { Partition } from '../partition.ts';
import type { RecordDeletions } from '../cleanup/record-deletions.ts';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';
import type { ReassignmentThrottleDeps } from './reassignment-throttle.ts';
import { ReplicationSession } from './replication-session.ts';

/**
 * How many subscriptions of followers may wait for this broker's metadata to reach their leader
 * epoch. More are refused. After a restart of all brokers, one of them may lead every partition, and
 * all followers wait for its logs to open.
 */
export const WAITING_FOLLOWER_SUBSCRIBES_MAX = 1_000_000;

export interface ReplicationServerDeps extends ReassignmentThrottleDeps {
  readonly logger: Logger;
  readonly table: LocalReplicaRegistry;
  readonly directory: Pick<LogDirectory, 'noteOffline'>;
  readonly clusterId: string;
  readonly localId: BrokerId;
  readonly image: () => ClusterImage;
  readonly brokerEpoch: () => BrokerEpoch;
  readonly reviewIsr: (partition: Partition) => void;
  readonly repairs: Pick<LogRepairs, 'cannotCopy'>;
  readonly checks: LogDamageChecks;
  readonly deletions: RecordDeletions;
}

interface Parked {
  readonly session: ReplicationSession;
  readonly position: FollowerPosition;
}

export class ReplicationServer {
  readonly #deps: ReplicationServerDeps;
  readonly #sessions = new Map<BrokerId, ReplicationSession>();
  readonly #tookUpMs = new Map<BrokerId, number>();
  /**
   * Followers' subscriptions that wait for this broker's metadata to catch up with their leader
   * epoch, by topic id and partition.
   */
  readonly #pendingSubscriptions = new Map<string, Parked[]>();
  #pendingCount = 0;
  #closed = false;

  constructor(deps: ReplicationServerDeps) {
    this.#deps = deps;
  }

  routes(): RpcRoute[] {
    return [createRpcRoute(methods.replicate, (stream, caller) => this.#open(stream, caller))];
  }

  /** The ids of the followers that have an open replication stream to this broker. */
  get followers(): readonly BrokerId[] {
    return [...this.#sessions.keys()];
  }

  /**
   * The offset up to which the partition was sent to the follower; undefined if it has not
   * subscribed. See `ReplicationSession.sentOf`.
   */
  sentTo(follower: BrokerId, partition: Partition): Offset | undefined {
    return this.#sessions.get(follower)?.sentOf(partition);
  }

  /**
   * Returns the first offset that the follower serves to clients, or undefined if it serves none or
   * is unresponsive. See `ReplicationSession.readableFrom`.
   */
  readableAt(follower: BrokerId, partition: Partition): number | undefined {
    return this.#sessions.get(follower)?.readableFrom(partition);
  }

  /** Asks the in-sync followers that have not subscribed to a partition to open its log next. */
  askFor(partition: Partition): void {
    for (const id of partition.leader?.replica.isr ?? []) this.#sessions.get(id)?.askFor(partition);
  }

  fullnessOf(follower: BrokerId): DiskFullness | undefined {
    return this.#sessions.get(follower);
  }

  /**
   * When `broker` last began to follow a partition led here, or acknowledged a partition's first
   * records. A recent time shows that the broker is still busy starting its replicas.
   */
  tookUpMs(broker: BrokerId): number | undefined {
    return this.#tookUpMs.get(broker);
  }

  /**
   * Call it when this broker's role for a partition has changed. Handles the followers'
   * subscriptions that were waiting for this broker to learn of their leader epoch.
   */
  roleChanged(partition: Partition): void {
    const key = keyOf(partition.topicId, partition.number);
    const parked = this.#pendingSubscriptions.get(key);
    if (parked === undefined) return;
    this.#pendingSubscriptions.delete(key);
    this.#pendingCount -= parked.length;
    for (const { session, position } of parked) {
      if (this.#sessions.get(session.brokerId) === session) this.#subscribe(session, position);
    }
  }

  close(): void {
    this.#closed = true;
    for (const session of this.#sessions.values()) session.close();
    this.#sessions.clear();
    this.#pendingSubscriptions.clear();
  }

  // ---------------------------------------------------------------------------------- streams

  #open(
    stream: RpcStreamSender<LeaderMessage>,
    caller: CallContext,
  ): StreamEvents<FollowerMessage> {
    let session: ReplicationSession | undefined;
    return {
      onMessage: (message) => {
        if (message.hello !== undefined && session === undefined) {
          checkCallerMatchesClaimedNode(caller, message.hello.brokerId);
          session = this.#openSession(message.hello, stream);
          if (session === undefined) return;
        }
        if (session === undefined) {
          stream.cancel(
            new RpcError(
              'INVALID_ARGUMENT',
              'the first message of a replication stream must be hello',
            ),
          );
          return;
        }
        this.#receive(session, message);
      },
      onDrain: () => session?.drained(),
      onEnd: () => {
        if (session !== undefined) this.#dropSession(session);
      },
    };
  }

  #openSession(
    hello: FollowerHello,
    stream: RpcStreamSender<LeaderMessage>,
  ): ReplicationSession | undefined {
    const refusal = this.#refusalOf(hello);
    if (refusal !== undefined) {
      const { code, message } = refusal;
      stream.cancel(new RpcError(ERROR_CODE_TABLE[code].status, message, { code }));
      return undefined;
    }
    // Safe casts: the broker id and epoch were checked against the broker's registration.
    const brokerId = hello.brokerId as BrokerId;
    const brokerEpoch = hello.brokerEpoch as BrokerEpoch;
    const { localId } = this.#deps;
    const before = this.#sessions.get(brokerId);
    if (before !== undefined) {
      before.cancel('the broker has opened another stream');
      this.#dropSession(before);
    }
    stream.send(
      leaderMessage({ hello: { brokerId: localId, brokerEpoch: this.#deps.brokerEpoch() } }),
    );
    const session = new ReplicationSession(brokerId, brokerEpoch, { ...this.#deps, stream });
    this.#sessions.set(brokerId, session);
    this.#deps.logger.debug('follower connected', { follower: brokerId, brokerEpoch });
    return session;
  }

  #refusalOf(
    hello: FollowerHello,
  ): { readonly code: ErrorCode; readonly message: string } | undefined {
    const { clusterId, localId, image } = this.#deps;
    if (this.#closed) return { code: 'SHUTTING_DOWN', message: `broker ${localId} is stopping` };
    if (hello.clusterId !== clusterId) {
      const message = `broker ${hello.brokerId} belongs to cluster "${hello.clusterId}", this broker to "${clusterId}"`;
      return { code: 'INCONSISTENT_CLUSTER_ID', message };
    }
    if (hello.leaderId !== localId) {
      const message = `this is broker ${localId}, not ${hello.leaderId}: look up the address again`;
      return { code: 'INVALID_REQUEST', message };
    }
    if (hello.brokerId < 0 || hello.brokerId === localId || hello.brokerEpoch < 1) {
      const message = `broker ${hello.brokerId} with epoch ${hello.brokerEpoch} cannot be a follower`;
      return { code: 'INVALID_REQUEST', message };
    }
    const known = image().brokers.get(hello.brokerId as BrokerId)?.epoch;
    const connected = this.#sessions.get(hello.brokerId as BrokerId)?.brokerEpoch;
    const epoch = Math.max(known ?? 0, connected ?? 0);
    if (hello.brokerEpoch < epoch) {
      const message = `broker ${hello.brokerId} has registered again, with epoch ${epoch}`;
      return { code: 'STALE_BROKER_EPOCH', message };
    }
    return undefined;
  }

  #dropSession(session: ReplicationSession): void {
    session.close();
    if (this.#sessions.get(session.brokerId) === session) this.#sessions.delete(session.brokerId);
    for (const [key, parked] of this.#pendingSubscriptions) {
      const kept = parked.filter((each) => each.session !== session);
      this.#pendingCount -= parked.length - kept.length;
      if (kept.length > 0) this.#pendingSubscriptions.set(key, kept);
      else this.#pendingSubscriptions.delete(key);
    }
  }

  // ---------------------------------------------------------------------------------- messages

  #receive(session: ReplicationSession, message: FollowerMessage): void {
    if (this.#sessions.get(session.brokerId) !== session) return;
    session.lastMessageMs = this.#deps.clock.monotonicMs();
    const problem = message.positions.map(checkPosition).find((each) => each !== undefined);
    if (problem !== undefined) {
      session.cancel(problem);
      return;
    }
    for (const { topicId, partition } of message.unsubscribe) {
      this.#unsubscribe(session, topicId, partition);
    }
    for (const part of message.damaged) this.#damageReported(session, part);
    for (const position of message.positions) {
      if (position.subscribe === undefined) this.#acknowledged(session, position);
      else this.#subscribe(session, position);
    }
    session.isDiskFull = message.isDiskFull;
    session.isReserveUsed = message.isReserveUsed;
    session.copies.targetStrain = message.strainPercent / 100;
    if (message.creditBytes > 0) session.addCredit(message.creditBytes);
  }

  #damageReported(
    session: ReplicationSession,
    { partition: key, leaderEpoch, offset }: DamagedPart,
  ): void {
    const partition = key && this.#deps.table.find(key.topicId, key.partition);
    if (partition?.leader?.replica.leaderEpoch !== leaderEpoch) return;
    this.#deps.checks.reported(partition, offset, { follower: session.brokerId });
  }

  #acknowledged(session: ReplicationSession, position: FollowerPosition): void {
    const subscription = session.subscription(position.handle);
    // Ignore a late acknowledgement for a subscription that has ended.
    if (subscription === undefined) return;
    if (position.leaderEpoch !== subscription.leaderEpoch) return;
    if (position.syncedEndOffset > subscription.sent) {
      session.cancel(`${subscription.partition.name}: acknowledged more than was sent`);
      return;
    }
    subscription.readableFrom = position.readableFrom;
    this.#recordFollowerEnd(
      session,
      subscription.partition,
      subscription.role,
      position.syncedEndOffset,
    );
    this.#deps.deletions.followerStarts(
      subscription.partition,
      session.brokerId,
      position.logStartOffset as Offset,
    );
  }

  #recordFollowerEnd(
    session: ReplicationSession,
    partition: Partition,
    role: LeaderRole,
    syncedEnd: number,
  ): void {
    const { brokerId } = session;
    partition.wake();
    const before = role.replica.followerEnd(brokerId);
    if (before === undefined || (before === 0 && syncedEnd > 0)) {
      this.#tookUpMs.set(brokerId, this.#deps.clock.monotonicMs());
    }
    const verdict = role.replica.report(
      {
        brokerId,
        brokerEpoch: session.brokerEpoch,
        leaderEpoch: role.replica.leaderEpoch,
        syncedEndOffset: syncedEnd as Offset,
      },
      this.#deps.clock.monotonicMs(),
    );
    if (verdict === 'beyondEnd') {
      session.cancel(`${partition.name}: acknowledged more than the leader has`);
    }
    if (verdict === 'advanced') partition.watermarkMoved();
    if (verdict === 'lostRecords') {
      this.#deps.logger.error(
        'an in-sync replica has lost committed records: it leaves the in-sync set',
        {
          partition: partition.name,
          broker: session.brokerId,
          endsAt: syncedEnd,
          highWatermark: role.replica.highWatermark,
          do: `check the disk of broker ${session.brokerId}; it gets the lost records again`,
        },
      );
      this.#deps.reviewIsr(partition);
    }
    if (role.replica.isr.length < role.replica.replicas.length) this.#deps.reviewIsr(partition);
  }

  #subscribe(session: ReplicationSession, position: FollowerPosition): void {
    const { handle, leaderEpoch, subscribe, hadCleanEnd } = position;
    if (subscribe === undefined) return;
    const { topicId, partition: number } = subscribe;
    const partition = this.#deps.table.find(topicId, number);
    const role = partition?.leader;
    const known = liveOrSoftDeletedPartitionOf(this.#deps.image(), topicId, number);
    const current = role?.replica.leaderEpoch ?? known?.leaderEpoch ?? -1;
    if (partition?.failure !== undefined) {
      session.refuse(handle, leaderEpoch, 'STORAGE_ERROR');
      return;
    }
    const isAboutToLead = role === undefined && known?.leader === this.#deps.localId;
    if (leaderEpoch > current || (leaderEpoch === current && isAboutToLead)) {
      this.#deferSubscription(session, position);
      return;
    }
    if (partition === undefined || role === undefined) {
      const error = known === undefined ? 'UNKNOWN_TOPIC_ID' : 'NOT_LEADER_OR_FOLLOWER';
      session.refuse(handle, leaderEpoch, error);
      return;
    }
    if (leaderEpoch < current) {
      session.refuse(handle, leaderEpoch, 'FENCED_LEADER_EPOCH');
      return;
    }
    // A new replica may learn of its reassignment before this leader does. The leader would ignore
    // the log position of a broker that is not a replica yet, so it refuses the subscription, and
    // the follower retries.
    if (!role.replica.replicas.includes(session.brokerId)) {
      session.refuse(handle, leaderEpoch, 'NOT_LEADER_OR_FOLLOWER');
      return;
    }
    // Safe casts: the position comes from a follower of this epoch, and is checked against the
    // leader's log.
    const end = position.syncedEndOffset as Offset;
    const stated = { lastEpoch: position.lastEpoch as LeaderEpoch, endOffset: end };
    const endsAt = partition.logEndOffset;
    const effect = partition.followerSubscribes(session.brokerId, { ...stated, hadCleanEnd });
    if (effect === 'resign') {
      // This leader resigns because the follower has more records, and the controller will list its
      // replica as offline. Note on disk that this is expected. Otherwise, after a restart, the
      // broker would take the offline status to mean that the log has failed.
      this.#deps.directory.noteOffline(partition.name, partition.topicId);
      this.#deps.logger.warn('another in-sync replica has more records and takes over', {
        partition: partition.name,
        endsAt,
        broker: session.brokerId,
        itEndsAt: end,
      });
      session.leaderIsBehind(handle, leaderEpoch);
      return;
    }
    if (effect === 'refuse') {
      session.refuse(handle, leaderEpoch, 'LEADER_NOT_AVAILABLE');
      return;
    }
    const isPeer = role.replica.peers.includes(session.brokerId);
    const verdict = checkFollowerDivergence(partition, stated, isPeer);
    switch (verdict.kind) {
      case 'outOfRange':
        session.restartFollower(handle, leaderEpoch, partition);
        return;
      case 'diverging':
        session.diverging(handle, leaderEpoch, verdict.from);
        return;
      case 'prefix':
        session.add(handle, partition, role, end);
        this.#recordFollowerEnd(session, partition, role, end);
        partition.reviewPeers();
        this.#deps.deletions.followerStarts(
          partition,
          session.brokerId,
          position.logStartOffset as Offset,
        );
    }
  }

  #deferSubscription(session: ReplicationSession, position: FollowerPosition): void {
    const { handle, leaderEpoch, subscribe } = position;
    if (subscribe === undefined) return;
    const key = keyOf(subscribe.topicId, subscribe.partition);
    // A later subscription of the same follower replaces an earlier one.
    const others =
      this.#pendingSubscriptions.get(key)?.filter((each) => each.session !== session) ?? [];
    this.#pendingCount += others.length + 1 - (this.#pendingSubscriptions.get(key)?.length ?? 0);
    if (this.#pendingCount > WAITING_FOLLOWER_SUBSCRIBES_MAX) {
      this.#pendingCount -= 1;
      this.#pendingSubscriptions.set(key, others);
      session.refuse(handle, leaderEpoch, 'UNKNOWN_LEADER_EPOCH');
      return;
    }
    this.#pendingSubscriptions.set(key, [...others, { session, position }]);
  }

  #unsubscribe(session: ReplicationSession, topicId: string, number: number): void {
    const partition = this.#deps.table.find(topicId, number);
    if (partition === undefined) return;
    partition.wake();
    session.unsubscribe(partition)?.replica.followerLeft(session.brokerId);
    this.#deps.reviewIsr(partition);
  }
}

const keyOf = (topicId: string, partition: number): string => `${topicId}-${partition}`;

/** Returns an error message if the follower has sent an invalid (negative) offset, epoch or partition. */
function checkPosition(position: FollowerPosition): string | undefined {
  const { syncedEndOffset, lastEpoch, leaderEpoch, logStartOffset, subscribe } = position;
  const sound = leaderEpoch >= 0 && syncedEndOffset >= 0 && lastEpoch >= -1 && logStartOffset >= 0;
  if (sound && (subscribe === undefined || subscribe.partition >= 0)) return undefined;
  return `invalid position: end offset ${syncedEndOffset}, last epoch ${lastEpoch}, leader epoch ${leaderEpoch}`;
}
