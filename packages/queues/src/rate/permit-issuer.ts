/**
 * The share coordinator's side of rate limits: one token bucket for each limited queue (invariant S5).
 *
 * Buckets are not stored, so a permit waits for no write. A new coordinator therefore assumes that
 * its predecessor has emptied them at the last moment of its lease.
 */
import { ApiError } from '@relevo/base/errors';
import type { Clock } from '@relevo/base/ports';
import { jobsPerMsOf, shareSettingsOf } from '@relevo/controller/group-config';
import type { ClusterImage } from '@relevo/controller/image';
import { PermitBucket } from '@relevo/coordination/shares/permit-bucket';
import type { PermitAnswer, PermitPoll } from '@relevo/coordination/shares/permit-bucket';
import { SHARE_STATE_TOPIC, groupPartition } from '@relevo/domain/groups-topic';
import type { LogQuery, PartitionIo } from '@relevo/replicas/partition-io';

export interface IssuerDeps {
  readonly clock: Clock;
  readonly image: () => ClusterImage;
  readonly partitions: PartitionIo;
  readonly deliveryLease: { readonly durationMs: number; isHeld(at: LogQuery): boolean };
}

/** This broker's leadership of one partition of `__share_group_state`. `groupSettings` are those at its start. */
interface Term extends Pick<ClusterImage, 'groupSettings'> {
  readonly electedMs: number;
  readonly buckets: Map<string, PermitBucket>;
}

export class PermitIssuer {
  readonly stop: () => void;
  readonly #deps: IssuerDeps;
  readonly #terms = new Map<number, Term>();

  constructor(deps: IssuerDeps) {
    this.#deps = deps;
    this.stop = deps.partitions.watch({
      led: ({ topic, number }) => {
        if (topic !== SHARE_STATE_TOPIC) return;
        const [{ groupSettings }, electedMs] = [deps.image(), deps.clock.monotonicMs()];
        this.#terms.set(number, { groupSettings, electedMs, buckets: new Map() });
      },
      lost: ({ topic, number }) => {
        if (topic === SHARE_STATE_TOPIC) this.#terms.delete(number);
      },
    });
  }

  /** Answers a broker's poll for permits. Throws NOT_COORDINATOR unless this broker is sure to coordinate the queue. */
  take(poll: PermitPoll): PermitAnswer {
    const { clock, image, partitions, deliveryLease } = this.#deps;
    const { group } = poll;
    const topic = image().topicsByName.get(SHARE_STATE_TOPIC);
    const partition = groupPartition(group, topic?.partitions.length ?? 1);
    const at = { topicId: topic?.id ?? '', partition };
    const leaderEpoch = partitions.led(at)?.leaderEpoch ?? -1;
    const term = this.#terms.get(partition);
    if (!term || !isLimited(image(), group) || !deliveryLease.isHeld({ ...at, leaderEpoch })) {
      const message = `this broker cannot confirm that it keeps the rate limit of queue "${group}": try again shortly`;
      throw new ApiError('NOT_COORDINATOR', message);
    }
    // A limit that was set after the election starts with a full bucket: a predecessor that knows
    // of the limit also knows that it was replaced.
    const isInherited = leaderEpoch > 0 && isLimited(term, group);
    const emptyMs = isInherited ? term.electedMs + deliveryLease.durationMs : -Infinity;
    const bucket = term.buckets.get(group) ?? new PermitBucket(leaderEpoch, emptyMs);
    term.buckets.set(group, bucket);
    return bucket.take(poll, jobsPerMsOf(shareSettingsOf(image(), group)), clock.monotonicMs());
  }

  /** Forgets the buckets of queues that no longer have a limit. */
  imageChanged(): void {
    for (const { buckets } of this.#terms.values())
      for (const group of buckets.keys())
        if (!isLimited(this.#deps.image(), group)) buckets.delete(group);
  }
}

const isLimited = (image: Pick<ClusterImage, 'groupSettings'>, group: string): boolean =>
  shareSettingsOf(image, group).rateLimitMax > 0;
