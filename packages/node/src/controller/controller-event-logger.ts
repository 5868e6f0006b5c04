/**
 * Logs the active controller's changes, such as leader elections, and counts them in metrics. If
 * many partitions change in the same way at once, a single log line summarizes them.
 */
import { NO_BROKER, partitionName } from '@relevo/base/ids';
import type { BrokerEpoch, BrokerId } from '@relevo/base/ids';
import type { Clock, Counter, Logger, Metrics } from '@relevo/base/ports';
import { describeDegradation } from '@relevo/controller/brokers/degradation';
import type { ClusterImage } from '@relevo/controller/image';
import { hasNeverHadLeader, preferredLeader } from '@relevo/controller/image';
import { targetReplicasOf } from '@relevo/controller/moves/moves';
import type { PartitionDelta } from '@relevo/controller/parts/topics';
import type { BrokerDelta, MetadataDelta } from '@relevo/controller/replay';
import { replicaCountWarnings } from '@relevo/controller/topics/replica-limits';
import { unreachableLogLevel } from '@relevo/base/unreachable-log-level';
import {
  topicLabelOf,
  leaderEpochsBeforeLastRestore,
} from '@relevo/controller/metadata/topic-image';

/** If more partitions than this change in the same way at once, one summary is logged instead of a line for each. */
const LINES_MAX = 3;
/** The warning about too many replicas is repeated at most this often. */
const WARNING_GAP_MS = 60_000;

export class ControllerEventLogger {
  readonly #logger: Logger;
  readonly #clock: Clock;
  readonly #startedMs: number;
  #warnedMs = -Infinity;
  readonly #elections: Counter;
  readonly #fencings: Counter;
  /** The reason for each pending fencing of a broker, kept so that it can be logged once the fencing is committed. */
  readonly #reasons = new Map<BrokerId, { readonly epoch: BrokerEpoch; readonly reason: string }>();

  constructor(deps: { readonly logger: Logger; readonly metrics: Metrics; readonly clock: Clock }) {
    this.#clock = deps.clock;
    this.#startedMs = deps.clock.monotonicMs();
    this.#logger = deps.logger;
    this.#elections = deps.metrics.counter(
      'relevo_controller_leader_elections_total',
      'Leaders of partitions elected by this node as the active controller',
    );
    this.#fencings = deps.metrics.counter(
      'relevo_controller_fenced_brokers_total',
      'Brokers fenced by this node as the active controller',
    );
  }

  fencing(broker: BrokerId, epoch: BrokerEpoch, reason: string): void {
    this.#reasons.set(broker, { epoch, reason });
  }

  write(delta: MetadataDelta, image: ClusterImage): void {
    for (const broker of delta.brokers) this.#logBrokerChange(broker);
    for (const { id, peerAddress: address } of delta.removedBrokers) {
      this.#logger.info('broker removed', { broker: id, address });
    }
    // The first election of a partition is not logged: it belongs to the creation of its topic.
    const known = delta.partitions.filter(
      ({ before }) => before !== undefined && !hasNeverHadLeader(before),
    );
    this.#logMoves(known);
    if (delta.partitions.some(({ before, after }) => before?.replicas !== after.replicas))
      this.#warnOfReplicas(image);
    const moved = known.filter(({ before, after }) => before?.leader !== after.leader);
    const back = moved.filter((change) => isHandedBack(change, image));
    const backSet = new Set(back);
    const elected = moved.filter((change) => !backSet.has(change));
    this.#elections.add(moved.length);
    this.#logLeaderChanges('leadership returned to the preferred replica', back);
    this.#logLeaderChanges(
      'leader elected',
      elected.filter(({ after }) => after.leader !== NO_BROKER),
    );
    this.#logLeaderChanges(
      'no leader can be elected',
      elected.filter(({ after }) => after.leader === NO_BROKER),
    );
    // Find the partitions whose ISR has shrunk, ignoring replicas that a reassignment removed.
    const shrunk = known.filter(
      ({ before, after }) =>
        after.replicas.filter((id) => before?.isr.includes(id)).length > size(after),
    );
    // Log a shrunken ISR as a warning only if the removed broker seems healthy. A broker that is
    // down or marked as slow has already been logged.
    const isLagging = shrunk.some((change) => differing(change).some((id) => serves(image, id)));
    this.#logIsrChanges(isLagging ? 'warn' : 'info', 'in-sync set shrunk', shrunk);
    this.#logIsrChanges(
      'info',
      'in-sync set grown',
      known.filter(({ before, after }) => size(before) < size(after)),
    );
    for (const { before, after, topic, partition } of known) {
      if (before?.uncleanEpoch === after.uncleanEpoch) continue;
      this.#logger.warn('unclean leader election: acknowledged records may have been lost', {
        partition: partitionName(topicLabelOf(topic), partition),
        best: after.isr[0],
        leaderEpoch: after.leaderEpoch,
      });
    }
    this.#logTopicChanges(
      'topic created',
      delta.createdTopics
        .filter((topic) => !leaderEpochsBeforeLastRestore(topic))
        .map(({ name, partitions }) => ({
          topic: name,
          partitions: partitions.length,
        })),
    );
    this.#logTopicChanges(
      'topic restored',
      delta.createdTopics
        .filter((topic) => leaderEpochsBeforeLastRestore(topic))
        .map(({ name }) => ({ topic: name })),
    );
    this.#logTopicChanges(
      'topic deleted',
      delta.removedTopics.map(({ name }) => ({ topic: name })),
    );
    this.#logTopicChanges(
      'topic settings changed',
      delta.reconfiguredTopics.map((topic) => ({ topic: topicLabelOf(topic) })),
    );
  }

  #warnOfReplicas(image: ClusterImage): void {
    const [why] = replicaCountWarnings(image);
    const nowMs = this.#clock.monotonicMs();
    if (why === undefined || nowMs - this.#warnedMs < WARNING_GAP_MS) return;
    this.#warnedMs = nowMs;
    this.#logger.warn('a broker has more replicas than tested', { why });
  }

  #logBrokerChange({ before, after }: BrokerDelta): void {
    const facts = { broker: after.id, brokerEpoch: after.epoch };
    if (before?.epoch !== after.epoch) {
      const { peerAddress: address, rack } = after;
      this.#logger.info('broker registered', { ...facts, address, ...(rack !== '' && { rack }) });
      if (after.fenced) return;
    }
    if (after.fenced && before?.fenced === false) {
      const known = this.#reasons.get(after.id);
      const reason =
        known?.epoch === after.epoch ? known.reason : 'decided by an earlier controller';
      this.#reasons.delete(after.id);
      this.#fencings.add(1);
      const runningMs = this.#clock.monotonicMs() - this.#startedMs;
      const level = before.shuttingDown ? 'info' : unreachableLogLevel(runningMs);
      this.#logger[level]('broker fenced', { ...facts, reason });
    } else if (!after.fenced && before?.fenced !== false) {
      this.#logger.info('broker unfenced', facts);
    }
    if (after.degradation !== undefined && before?.degradation?.cause !== after.degradation.cause) {
      const level = after.degradation.cause === 'operator' ? 'info' : 'warn';
      this.#logger[level]('broker degraded', { ...facts, reason: describeDegradation(after) });
    } else if (after.degradation === undefined && before?.degradation !== undefined) {
      this.#logger.info('broker is no longer degraded', facts);
    }
    if (after.shuttingDown && before?.shuttingDown !== true) {
      this.#logger.info('broker is shutting down', facts);
    }
  }

  #logMoves(changes: readonly PartitionDelta[]): void {
    const events = new Map<string, PartitionDelta[]>();
    for (const change of changes) {
      const event = moveEvent(change);
      if (event === undefined) continue;
      events.getOrInsert(event, []).push(change);
    }
    for (const [event, same] of events) {
      if (same.length > LINES_MAX) this.#logger.info(event, { partitions: same.length });
      for (const { topic, partition, before, after } of same.length > LINES_MAX ? [] : same) {
        const move = after.move ?? before?.move;
        this.#logger.info(event, {
          partition: partitionName(topicLabelOf(topic), partition),
          from: move?.from ?? before?.replicas,
          to: targetReplicasOf(after),
          ...(move !== undefined && { reason: move.reason }),
        });
      }
    }
  }

  #logLeaderChanges(event: string, changes: readonly PartitionDelta[]): void {
    if (changes.length === 0) return;
    if (changes.length > LINES_MAX) {
      const from = tally(changes, ({ before }) => [before?.leader ?? NO_BROKER]);
      const to = tally(changes, ({ after }) => [after.leader]);
      this.#logger.info(event, { partitions: changes.length, from, to });
      return;
    }
    for (const { topic, partition, before, after } of changes) {
      this.#logger.info(event, {
        partition: partitionName(topicLabelOf(topic), partition),
        from: before?.leader,
        to: after.leader,
        leaderEpoch: after.leaderEpoch,
        isr: after.isr,
      });
    }
  }

  #logIsrChanges(level: 'info' | 'warn', event: string, changes: readonly PartitionDelta[]): void {
    if (changes.length === 0) return;
    if (changes.length > LINES_MAX) {
      const brokers = tally(changes, differing);
      this.#logger[level](event, { partitions: changes.length, brokers });
      return;
    }
    for (const { topic, partition, before, after } of changes) {
      this.#logger[level](event, {
        partition: partitionName(topicLabelOf(topic), partition),
        from: before?.isr,
        to: after.isr,
      });
    }
  }

  #logTopicChanges(event: string, topics: readonly { readonly topic: string }[]): void {
    if (topics.length > LINES_MAX) this.#logger.info(event, { topics: topics.length });
    else for (const topic of topics) this.#logger.info(event, topic);
  }
}

const size = (partition: PartitionDelta['before']): number => partition?.isr.length ?? 0;

function moveEvent({ before, after }: PartitionDelta): string | undefined {
  if (before === undefined || before.replicas === after.replicas) return undefined;
  if (after.move !== undefined) return 'move started';
  return before.move?.from.join() === after.replicas.join() ? 'move cancelled' : 'move done';
}

/** Whether the preferred replica has taken over from a healthy leader, rather than in a failover or shutdown. */
const isHandedBack = ({ before, after }: PartitionDelta, image: ClusterImage): boolean =>
  after.leader === preferredLeader(after) &&
  before !== undefined &&
  before.leader !== NO_BROKER &&
  after.isr.includes(before.leader) &&
  image.brokers.get(before.leader)?.shuttingDown === false;

/** The brokers that have left or joined the in-sync set. */
const differing = ({ before, after }: PartitionDelta): BrokerId[] =>
  after.replicas.filter((id) => before?.isr.includes(id) !== after.isr.includes(id));

function serves(image: ClusterImage, id: BrokerId): boolean {
  const broker = image.brokers.get(id);
  return broker !== undefined && !broker.fenced && !broker.shuttingDown && !broker.degradation;
}

/** Counts the changed partitions per broker, for a log line. For brokers 2 and 3, it might return `2: 40, 3: 85`. */
function tally(
  changes: readonly PartitionDelta[],
  brokersOf: (change: PartitionDelta) => readonly BrokerId[],
): string {
  const counts = new Map<BrokerId, number>();
  for (const change of changes)
    for (const broker of brokersOf(change)) counts.set(broker, (counts.get(broker) ?? 0) + 1);
  return [...counts]
    .sort(([a], [b]) => a - b)
    .map(([broker, count]) => `${broker}: ${count}`)
    .join(', ');
}
