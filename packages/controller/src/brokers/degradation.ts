/**
 * Marks a slow broker as degraded, which moves its leaderships to other brokers, or clears that
 * mark. The slow broker stays in the ISRs until it has learned that it no longer leads. Otherwise
 * the new leaders could commit records without it, while it still answers clients as the leader,
 * with outdated end offsets (invariant P7).
 */
import { registeredBroker } from './broker-removal.ts';
import { atomicControllerDecisionOf } from '../commands.ts';
import type {
  ClusterDefaults,
  ControllerDecision,
  DegradeBroker,
  EmptyAnswer,
} from '../commands.ts';
import { brokerLeaderEligibilityLookupOf } from '../leaders/elections.ts';
import type { BrokerImage, ClusterImage } from '../image.ts';
import type { BrokerDegradationDetails } from '../parts/brokers.ts';
import type { MetadataRecord } from '../records.ts';
import { replayMetadataRecords } from '../replay.ts';
import { collectPartitionIsrChanges } from '../sweep.ts';
import type { PausableControllerPartitionPass, PartitionIsrChangeRule } from '../sweep.ts';

export const DEGRADED_BY_OPERATOR: BrokerDegradationDetails = {
  cause: 'operator',
  reason: 'an operator asked for it',
  usualMs: 0,
  probationMs: 0,
};

export function* decideDegradation(
  image: ClusterImage,
  { brokerId, degradation, isAutomatic }: DegradeBroker,
  defaults: ClusterDefaults,
): PausableControllerPartitionPass<ControllerDecision<EmptyAnswer>> {
  const present = registeredBroker(image, brokerId).degradation;
  if (present?.cause === degradation?.cause) return atomicControllerDecisionOf([]);
  if (isAutomatic && present?.cause === 'operator') return atomicControllerDecisionOf([]);
  const isAnother = degradation !== undefined && degradedBrokers(image).length > 0;
  if (isAutomatic && isAnother) return atomicControllerDecisionOf([]);
  const records: MetadataRecord[] = [{ kind: 'brokerDegradation', brokerId, degradation }];
  const after = replayMetadataRecords(image, records, image).image;
  const wanted: PartitionIsrChangeRule['wanted'] = ({ leader, isr }) =>
    after.brokers.get(leader)?.degradation && { isr };
  yield* collectPartitionIsrChanges(
    after,
    defaults,
    { conditions: brokerLeaderEligibilityLookupOf(after), wanted },
    records,
  );
  return { records, atomic: false, response: {} };
}

export const degradedBrokers = ({ brokers }: ClusterImage): BrokerImage[] =>
  [...brokers.values()].filter(({ degradation }) => degradation !== undefined);

/** Says why a broker is degraded, and what ends that. Empty if it is not degraded. */
export function describeDegradation({ id, degradation }: BrokerImage): string {
  if (degradation === undefined) return '';
  const end =
    degradation.cause === 'operator'
      ? `"relevo cluster degrade ${id} --end" ends that`
      : `it returns once it has been well for ${degradation.probationMs / 1000} s`;
  return `${degradation.reason}; ${end}`;
}
