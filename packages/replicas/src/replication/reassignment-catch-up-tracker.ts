/**
 * Tracks the throttles and the progress of the replicas that reassignments add to partitions led by
 * this broker.
 */
import type { BrokerId } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import type { ReplicaCopyObstacle } from '@relevo/controller/brokers/cluster-load';
import { replicaCopiesLedBy } from '@relevo/controller/moves/copy-limits';
import type {
  LeaderReplicaCopies,
  ReplicationThrottleLookup,
} from '@relevo/controller/moves/copy-limits';
import type { ClusterImage } from '@relevo/controller/image';
import { ByteTokenBucket } from '@relevo/replication/copy-throttle';
import type { CopyProgress } from '@relevo/rpc/gen/cluster/load';
import { estimateLogBytesFromOffset } from '../log-sizes.ts';
import type { Partition } from '../partition.ts';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';

/** The rate at which a new replica catches up is averaged over about this time. */
const RATE_WINDOW_MS = 5000;
/**
 * If a new replica confirms no progress to its leader for this long, it is reported as blocking its
 * reassignment.
 */
const SILENCE_MAX_MS = 5000;
/**
 * If a new replica's backlog has grown by this much, producers are writing faster than it is
 * copied. Smaller growth may just be what was written between two throttled reads.
 */
const OUTRUN_BYTES = 32 * 2 ** 20;

export interface ReassignmentCatchUpTrackerDeps {
  readonly clock: Clock;
  readonly table: LocalReplicaRegistry;
  readonly localId: BrokerId;
  readonly image: () => ClusterImage;
  /** Looks up a broker's throttle for reassignments. Default: no broker has one. */
  readonly throttleOf?: ReplicationThrottleLookup;
  /**
   * The offset up to which the partition was sent to the target broker; undefined if that broker
   * has not subscribed.
   */
  readonly sentTo: (target: BrokerId, partition: Partition) => number | undefined;
}

type Copy = Omit<LeaderReplicaCopies['copies'][number], 'limits'> & {
  readonly limits: readonly ByteTokenBucket[];
};

interface Seen {
  readonly firstMs: number;
  readonly atMs: number;
  readonly end: number;
  /** When the new replica last acknowledged more records, or had nothing left to acknowledge. */
  readonly activeMs: number;
  readonly remainingBytes: number;
  readonly leastBytes: number;
  readonly bytesPerSecond: number;
}

export class ReassignmentCatchUpTracker {
  readonly #deps: ReassignmentCatchUpTrackerDeps;
  #image: ClusterImage | undefined;
  #copies = new Map<string, Copy>();
  #budgets = new Map<string, ByteTokenBucket>();
  #seen = new Map<string, Seen>();

  constructor(deps: ReassignmentCatchUpTrackerDeps) {
    this.#deps = deps;
  }

  /**
   * Returns the throttles for copying the partition to this follower. Undefined unless the follower
   * is a new replica that is still being filled.
   */
  limitsOf(
    { topicId, number }: Partition,
    follower: BrokerId,
  ): readonly ByteTokenBucket[] | undefined {
    return this.#current().get(keyOf(topicId, number, follower))?.limits;
  }

  /** Measures and returns the progress of each new replica. Call it about once per second. */
  progress(): readonly CopyProgress[] {
    const { clock, table, sentTo } = this.#deps;
    const atMs = clock.monotonicMs();
    const earlier = this.#seen;
    this.#seen = new Map();
    return [...this.#current()].flatMap(([key, { topicId, partition: number, target, limits }]) => {
      const partition = table.find(topicId, number);
      if (partition?.leader === undefined) return [];
      const before = earlier.get(key);
      const end = partition.leader.replica.followerEnd(target) ?? before?.end ?? 0;
      const sent = sentTo(target, partition);
      const isActive = end !== before?.end || (sent === end && !partition.isPartlyDamaged);
      const remainingBytes = estimateLogBytesFromOffset(partition, end);
      const seen = {
        atMs,
        end,
        remainingBytes,
        firstMs: before?.firstMs ?? atMs,
        activeMs: isActive ? atMs : before.activeMs,
        leastBytes: Math.min(remainingBytes, before?.leastBytes ?? Infinity),
        bytesPerSecond: before === undefined ? 0 : rateAfter(before, remainingBytes, atMs),
      };
      this.#seen.set(key, seen);
      const obstacle = obstacleOf(seen, partition, limits, sent !== undefined) ?? '';
      const bytesPerSecond = Math.round(seen.bytesPerSecond);
      return { topicId, partition: number, target, remainingBytes, bytesPerSecond, obstacle };
    });
  }

  #current(): ReadonlyMap<string, Copy> {
    const { localId, throttleOf = () => undefined } = this.#deps;
    const image = this.#deps.image();
    if (image === this.#image) return this.#copies;
    this.#image = image;
    const { copies, shares } = replicaCopiesLedBy(image, localId, throttleOf);
    // Reuse the throttles' token buckets, so that a metadata change does not reset them.
    const earlier = this.#budgets;
    this.#budgets = new Map();
    this.#copies = new Map();
    for (const copy of copies) {
      const limits = copy.limits.map((key) => {
        const budget = this.#budgets.get(key) ?? earlier.get(key) ?? new ByteTokenBucket(0);
        budget.bytesPerSecond = shares.get(key) ?? 0;
        this.#budgets.set(key, budget);
        return budget;
      });
      this.#copies.set(keyOf(copy.topicId, copy.partition, copy.target), { ...copy, limits });
    }
    return this.#copies;
  }
}

const keyOf = (topicId: string, partition: number, target: BrokerId): string =>
  `${topicId}-${partition}-${target}`;

function rateAfter(before: Seen, remainingBytes: number, atMs: number): number {
  const knownMs = Math.min(before.atMs - before.firstMs, RATE_WINDOW_MS);
  const gained = before.bytesPerSecond * knownMs + 1000 * (before.remainingBytes - remainingBytes);
  return gained / Math.max(1, knownMs + atMs - before.atMs);
}

function obstacleOf(
  seen: Seen,
  partition: Partition,
  limits: readonly ByteTokenBucket[],
  isSubscribed: boolean,
): ReplicaCopyObstacle | undefined {
  if (seen.atMs - seen.activeMs >= SILENCE_MAX_MS) {
    if (partition.isPartlyDamaged) return 'damaged';
    return isSubscribed ? 'unconfirmed' : 'unconnected';
  }
  if (isSubscribed && limits.some(({ bytesPerSecond }) => bytesPerSecond === 0)) return 'paused';
  const hasGrown = seen.remainingBytes - seen.leastBytes > OUTRUN_BYTES;
  return hasGrown && seen.bytesPerSecond < 0 ? 'outrun' : undefined;
}
