/**
 * The share coordinator's side of rate limits: one token bucket for each limited queue (invariant S5).
 *
 * A new coordinator assumes that the next permit is one gap away, but at most a second, from the
 * last moment of its predecessor's lease. Only a longer wait is stored, so the permits of a fast
 * queue need no write.
 */
import { ApiError } from '@relevo/base/errors';
import type { Clock } from '@relevo/base/ports';
import { rateLimitJobsPerMsOf, shareSettingsOf } from '@relevo/controller/settings/group-config';
import type { ClusterImage } from '@relevo/controller/image';
import { RateLimitPermitBucket } from '@relevo/coordination/shares/permit-bucket';
import type {
  RateLimitPermitAnswer,
  RateLimitPermitPoll,
} from '@relevo/coordination/shares/permit-bucket';
import type { ShareCoordinatorCalls } from '@relevo/coordination/shares/share-calls';
import { SHARE_STATE_TOPIC, coordinatorPartitionOfGroup } from '@relevo/domain/groups-topic';
import type { InternalTopicCoordinatorRouter } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import type { PartitionAddressWithEpoch, PartitionIo } from '@relevo/replicas/partition-io';
import { RATE_PERMIT_EXTENSION_MAX_MS } from './permits.ts';

const ASSUMED_WAIT_MAX_MS = 1_000;

export interface PermitIssuerDeps {
  readonly clock: Clock;
  readonly image: () => ClusterImage;
  readonly partitions: PartitionIo;
  readonly coordinators: Pick<
    InternalTopicCoordinatorRouter<ShareCoordinatorCalls>,
    'locate' | 'callHere'
  >;
  readonly deliveryLease: {
    readonly durationMs: number;
    isHeld(at: PartitionAddressWithEpoch): boolean;
  };
}

/** This broker's leadership of one partition of `__share_group_state`. `groupSettings` are those at its start. */
interface Term extends Pick<ClusterImage, 'groupSettings'> {
  readonly electedMs: number;
  readonly queues: Map<string, LimitedQueue>;
}

interface LimitedQueue {
  readonly bucket: RateLimitPermitBucket;
  /** The monotonic time before which a successor would issue no permit. Infinity: unknown, after a failed write. */
  storedMs: number;
}

export class RateLimitPermitIssuer {
  readonly stop: () => void;
  readonly #deps: PermitIssuerDeps;
  readonly #terms = new Map<number, Term>();

  constructor(deps: PermitIssuerDeps) {
    this.#deps = deps;
    this.stop = deps.partitions.watch({
      led: ({ topic, number }) => {
        if (topic !== SHARE_STATE_TOPIC) return;
        const [{ groupSettings }, electedMs] = [deps.image(), deps.clock.monotonicMs()];
        this.#terms.set(number, { groupSettings, electedMs, queues: new Map() });
      },
      lost: ({ topic, number }) => {
        if (topic === SHARE_STATE_TOPIC) this.#terms.delete(number);
      },
    });
  }

  /** Answers a broker's poll for permits. Rejects with an ApiError if this broker cannot coordinate the queue now. */
  async take(poll: RateLimitPermitPoll): Promise<RateLimitPermitAnswer> {
    const { group } = poll;
    const queue = this.#termOf(group).queues.get(group);
    if (queue === undefined) return this.#load(group).then(() => this.take(poll));
    const { clock, image, coordinators } = this.#deps;
    const [jobsPerMs, nowMs] = [
      rateLimitJobsPerMsOf(shareSettingsOf(image(), group)),
      clock.monotonicMs(),
    ];
    const answer = queue.bucket.take(poll, jobsPerMs, nowMs);
    const nextMs = queue.bucket.nextPermitMs(jobsPerMs);
    const assumedMs = nowMs + Math.min(1 / jobsPerMs, ASSUMED_WAIT_MAX_MS);
    // The wait changes when permits are issued or given back, and when the limit is altered.
    const changeMs = Math.max(nextMs, assumedMs) - Math.max(queue.storedMs, assumedMs);
    const isExtended = answer.count > 0 && poll.extensionMs > 0;
    if (Math.abs(changeMs) < 1 && !isExtended) return answer;
    queue.storedMs = nextMs;
    try {
      await coordinators.callHere(group, 'storePermitWait', { group, waitMs: nextMs - nowMs });
      return answer;
    } catch (error) {
      queue.storedMs = Infinity;
      queue.bucket.giveBack(answer.id, answer.count);
      throw error;
    }
  }

  /** Forgets the buckets of queues that no longer have a limit. */
  imageChanged(): void {
    for (const { queues } of this.#terms.values())
      for (const group of queues.keys())
        if (!isLimited(this.#deps.image(), group)) queues.delete(group);
  }

  /** Creates a queue's bucket, with no more permits than earlier coordinators can have left in theirs. */
  async #load(group: string): Promise<void> {
    const { clock, image, coordinators, deliveryLease } = this.#deps;
    const term = this.#termOf(group);
    const waitMs = await coordinators.callHere(group, 'permitWait', { group });
    if (term.queues.has(group) || !isLimited(image(), group)) return;
    const [gapMs, nowMs] = [
      1 / rateLimitJobsPerMsOf(shareSettingsOf(image(), group)),
      clock.monotonicMs(),
    ];
    // No predecessor has issued permits for a limit that was set after the election: a broker that
    // knows of the limit also knows that it was replaced.
    const isInherited = term.leaderEpoch > 0 && isLimited(term, group);
    const leaseEndMs = isInherited ? term.electedMs + deliveryLease.durationMs : -Infinity;
    const assumedMs = leaseEndMs + Math.min(gapMs, ASSUMED_WAIT_MAX_MS);
    const storedMs = waitMs > 0 ? Math.max(assumedMs, nowMs + waitMs) : assumedMs;
    // A wait that is too long for this limit was stored before the limit was raised.
    const emptyMs =
      waitMs > gapMs + RATE_PERMIT_EXTENSION_MAX_MS
        ? Math.max(nowMs, leaseEndMs)
        : storedMs - gapMs;
    term.queues.set(group, {
      bucket: new RateLimitPermitBucket(term.leaderEpoch, emptyMs),
      storedMs,
    });
  }

  /** Throws NOT_COORDINATOR unless this broker is sure to coordinate the queue. */
  #termOf(group: string): Term & { readonly leaderEpoch: number } {
    const { image, partitions, deliveryLease } = this.#deps;
    const topic = image().topicsByName.get(SHARE_STATE_TOPIC);
    const partition = coordinatorPartitionOfGroup(group, topic?.partitions.length ?? 1);
    const at = { topicId: topic?.id ?? '', partition };
    const leaderEpoch = partitions.led(at)?.leaderEpoch ?? -1;
    const term = this.#terms.get(partition);
    if (!term || !isLimited(image(), group) || !deliveryLease.isHeld({ ...at, leaderEpoch })) {
      const message = `this broker cannot confirm that it keeps the rate limit of queue "${group}": try again shortly`;
      throw new ApiError('NOT_COORDINATOR', message);
    }
    return { ...term, leaderEpoch };
  }
}

const isLimited = (image: Pick<ClusterImage, 'groupSettings'>, group: string): boolean =>
  shareSettingsOf(image, group).rateLimitMax > 0;
