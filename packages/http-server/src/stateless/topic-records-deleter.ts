/** Empties the partitions of a topic at their leaders. */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import { partitionImage } from '@relevo/controller/metadata/partition-image';
import type { InterBrokerCall, InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import type { DeleteRecordsTarget } from '@relevo/node/peers/calls/records';
import { DELETE_RECORDS_CALL } from '@relevo/node/peers/calls/records';
import type { PartitionSearchRange } from '@relevo/node/peers/calls/search';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import { withFailoverRetries } from '@relevo/services/core/failover-retries';
import type { RetryDeps } from '@relevo/services/core/failover-retries';
import type { PartitionOffsetService } from '@relevo/services/core/partition-offset-service';
import type { ProduceConsumeProxy } from '@relevo/services/relay/produce-consume-proxy';
import type { RecordPager } from './record-pager.ts';

const FOLLOWERS_TIMEOUT_MS = 5_000;

export interface TopicRecordsDeleterDeps extends RetryDeps {
  readonly nodeId: BrokerId;
  readonly access: AccessControl;
  readonly brokerCalls: InterBrokerCalls;
  readonly image: () => ClusterImage;
  readonly localOffsets: PartitionOffsetService;
  readonly pages: RecordPager;
  readonly relay: ProduceConsumeProxy;
}

export class TopicRecordsDeleter {
  readonly #deps: TopicRecordsDeleterDeps;
  readonly #atLeader: InterBrokerCall<{ caller: Caller; deletion: DeleteRecordsTarget }, number>;

  constructor(deps: TopicRecordsDeleterDeps) {
    this.#deps = deps;
    this.#atLeader = deps.brokerCalls.define(DELETE_RECORDS_CALL, async ({ caller, deletion }) => {
      const all = await deps.localOffsets.deleteRecords(caller, [deletion], FOLLOWERS_TIMEOUT_MS);
      const outcome = defined(all[0], 'an outcome');
      if (outcome.kind === 'refused') throw new ApiError(outcome.code, outcome.message);
      return outcome.logStartOffset;
    });
  }

  /** Deletes all records of `partitions` (default: all), and returns the deleted offset ranges. */
  async empty(
    caller: Caller,
    name: string,
    partitions?: readonly number[],
  ): Promise<PartitionSearchRange[]> {
    const { access, relay, pages, image, nodeId } = this.#deps;
    access.check(caller, 'deleteRecords', 'topic', name);
    const topic = await relay.producer.topic(name, []);
    // Look up all end offsets before deleting, so that a retried deletion does not remove records
    // that were written meanwhile. If any partition has no leader now, nothing is deleted.
    const ranges = await pages.ranges(topic, 'earliest', partitions, 'committed');
    const outcomes = await Promise.allSettled(
      ranges.map(({ partition, end: before }) =>
        withFailoverRetries(this.#deps, () => {
          const leader = partitionImage(image(), topic.id, partition)?.leader ?? NO_BROKER;
          const deletion = { topicId: topic.id, partition, before, leaderEpoch: -1 };
          return this.#atLeader(leader === NO_BROKER ? nodeId : leader, { caller, deletion });
        }),
      ),
    );
    const failure = outcomes.find((outcome) => outcome.status === 'rejected');
    if (failure === undefined) return ranges;
    const error: unknown = failure.reason;
    const done = ranges.filter((_, at) => outcomes[at]?.status === 'fulfilled');
    if (done.length === 0 || !(error instanceof ApiError)) throw error;
    const list = done.map(({ partition }) => partition).join(', ');
    throw new ApiError(error.code, `${error.message}; these partitions were emptied: ${list}`);
  }
}
