/**
 * Runs controller commands that visit all partitions, such as fencing a broker. They yield
 * regularly, because in a large cluster they would block the event loop long enough to trigger a
 * Raft election.
 */
import type { ClusterDefaults } from './commands.ts';
import { buildPartitionChangeRecord, electionRulesOf } from './leaders/elections.ts';
import type { BrokerLeaderEligibilityLookup, PartitionChange } from './leaders/elections.ts';
import { hasNeverHadLeader } from './image.ts';
import type { ClusterImage, PartitionImage } from './image.ts';
import type { MetadataRecord } from './records.ts';
import { topicSettings } from './settings/topic-config.ts';
import type { TopicSettings } from './settings/topic-config.ts';

/** A scan over all partitions pauses after each batch of this many topics and partitions, to let other work run. */
const SWEEP_SLICE = 4_000;

/** A pass over all partitions that pauses now and then, yielding all metadata records produced so far. */
export type PausableControllerPartitionPass<Result> = Generator<
  readonly MetadataRecord[],
  Result,
  void
>;

/** Defines how a pass over all partitions, such as for fencing a broker, changes each partition's ISR. */
export interface PartitionIsrChangeRule {
  readonly conditions: BrokerLeaderEligibilityLookup;
  /** Returns the changes to a partition's ISR and to the state of its replicas, or undefined to skip it. */
  readonly wanted: (
    partition: PartitionImage,
    settings: TopicSettings,
  ) => Pick<PartitionChange, 'isr' | 'lost' | 'offline'> | undefined;
}

/**
 * Appends the changes of all affected partitions to `records`, and returns that list. Skips partitions
 * that never had a leader: they have no records to lose, and get a leader later (`first-elections.ts`).
 */
export function* collectPartitionIsrChanges(
  image: ClusterImage,
  defaults: ClusterDefaults,
  { conditions, wanted }: PartitionIsrChangeRule,
  records: MetadataRecord[] = [],
): PausableControllerPartitionPass<MetadataRecord[]> {
  let visited = 0;
  for (const { id: topicId, config, partitions } of image.storedTopics.values()) {
    if (++visited % SWEEP_SLICE === 0) yield records;
    const rules = electionRulesOf(image, config, defaults.topic);
    const settings = topicSettings(config, defaults.topic);
    for (let partition = 0; partition < partitions.length; partition++) {
      const known = partitions[partition];
      if (known === undefined || hasNeverHadLeader(known)) continue;
      const want = wanted(known, settings);
      if (want === undefined) continue;
      if (++visited % SWEEP_SLICE === 0) yield records;
      const change = buildPartitionChangeRecord({
        topicId,
        partition,
        image: known,
        conditions,
        rules,
        ...want,
      });
      if (change !== undefined) records.push(change);
    }
  }
  return records;
}
