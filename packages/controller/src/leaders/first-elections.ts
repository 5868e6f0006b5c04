/**
 * Elects the first leaders of large topics, a few hundred per log entry.
 *
 * A topic is created in one entry with all its partitions. But every partition with a leader costs
 * each broker a log, subscriptions and messages to clients. Thousands of them at once would delay
 * heartbeats and the acknowledgement of the first records. So the creating entry only has leaders
 * for the first partitions. The active controller elects the others in the order of their numbers,
 * and a new controller continues with the partitions that never had a leader. All other decisions
 * (fencing, unfencing, registration, settings) skip these partitions.
 */
import type {
  ClusterDefaults,
  ControllerDecision,
  ElectFirstLeaders,
  ElectFirstLeadersAnswer,
} from '../commands.ts';
import {
  buildPartitionChangeRecord,
  brokerLeaderEligibilityLookupOf,
  electionRulesOf,
} from './elections.ts';
import { hasNeverHadLeader } from '../image.ts';
import type { ClusterImage } from '../image.ts';
import type { PartitionChangeRecord } from '../parts/partitions.ts';

/** The default number of new partitions that get their first leader in one log entry. */
export const FIRST_ELECTIONS_PER_ENTRY = 250;

export function decideElectFirstLeaders(
  image: ClusterImage,
  _command: ElectFirstLeaders,
  defaults: ClusterDefaults,
): ControllerDecision<ElectFirstLeadersAnswer> {
  const conditions = brokerLeaderEligibilityLookupOf(image);
  const records: PartitionChangeRecord[] = [];
  for (const topic of image.storedTopics.values()) {
    if (!topic.partitions.some(hasNeverHadLeader)) continue;
    const rules = electionRulesOf(image, topic.config, defaults.topic);
    for (let partition = 0; partition < topic.partitions.length; partition++) {
      const known = topic.partitions[partition];
      if (known === undefined || !hasNeverHadLeader(known)) continue;
      // Skip a partition whose brokers are all down. It gets a leader once one of them serves.
      const live = known.isr.filter((id) => conditions(id) === 'eligible');
      if (live.length === 0) continue;
      if (records.length === defaults.firstElectionsPerEntry) {
        return { records, atomic: false, response: { isMore: true } };
      }
      const change = buildPartitionChangeRecord({
        topicId: topic.id,
        partition,
        image: known,
        isr: live,
        conditions,
        rules,
      });
      if (change !== undefined) records.push(change);
    }
  }
  return { records, atomic: false, response: { isMore: false } };
}
