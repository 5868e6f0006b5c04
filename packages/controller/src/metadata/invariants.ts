/**
 * Checks all invariants of the cluster metadata, for tests and the simulator. A real node checks
 * only the cheap ones, while it applies the metadata log.
 */
import { NO_BROKER } from '@relevo/base/ids';
import type { ClusterImage, PartitionImage, LiveOrSoftDeletedTopic } from '../image.ts';
import { hasNeverHadLeader } from '../image.ts';
import { validateReplicaAssignment } from '../parts/assignment.ts';
import { topicLabelOf } from './topic-image.ts';

/** Checks the invariants of an image, and returns one sentence per violation. */
export function metadataViolationsOf(image: ClusterImage): string[] {
  const found: string[] = [];
  const incarnations = new Set<number>();
  for (const broker of image.brokers.values()) {
    if (broker.epoch >= image.nextBrokerEpoch) {
      found.push(`broker ${broker.id} has an epoch that was not assigned`);
    }
    if (incarnations.has(broker.epoch)) found.push(`two brokers have epoch ${broker.epoch}`);
    incarnations.add(broker.epoch);
  }
  for (const id of image.decommissioning) {
    if (!image.brokers.has(id)) found.push(`broker ${id} is decommissioned but not registered`);
  }
  if (image.topicsById.size !== image.topicsByName.size) found.push('topic names are not unique');
  for (const topic of image.storedTopics.values()) {
    if (image.deletedTopics.has(topic.id))
      found.push(`${topicLabelOf(topic)} has the id of a deleted topic`);
    if (image.topicsByStorageName.get(topic.storageName) !== topic)
      found.push(`${topicLabelOf(topic)} is not found by its storage name`);
    if (topic.deletion === undefined && image.topicsByName.get(topic.name) !== topic)
      found.push(`${topic.name} is not found by its name`);
    topic.partitions.forEach((partition, number) => {
      for (const violation of partitionViolations(image, partition)) {
        found.push(`${topicLabelOf(topic)}-${number} ${violation}: ${JSON.stringify(partition)}`);
      }
    });
  }
  return found;
}

function partitionViolations(image: ClusterImage, partition: PartitionImage): string[] {
  const { leader, isr, elr, offline, replicas } = partition;
  const found: string[] = [];
  if (!replicas.every((id) => image.brokers.has(id)))
    found.push('has a replica on a broker that is not registered');
  if (new Set(isr).size !== isr.length) found.push('has a duplicate in-sync replica');
  if (!isr.every((member) => replicas.includes(member)))
    found.push('has an in-sync broker that is not a replica');
  if (leader !== NO_BROKER && !isr.includes(leader)) found.push('has a leader that is not in sync');
  if (leader !== NO_BROKER && image.brokers.get(leader)?.fenced !== false) {
    found.push('has a fenced leader');
  }
  if (!elr.every((member) => replicas.includes(member)))
    found.push('has an eligible leader that is not a replica');
  if (elr.some((member) => isr.includes(member)))
    found.push('has a replica that is both in sync and an eligible leader');
  if (new Set(offline).size !== offline.length) found.push('has a duplicate offline replica');
  if (offline.includes(leader)) found.push('has an offline leader');
  if (!offline.every((member) => replicas.includes(member)))
    found.push('has an offline broker that is not a replica');
  const problem = validateReplicaAssignment(partition);
  if (problem !== undefined) found.push(`is invalid (${problem})`);
  if (partition.uncleanEpoch > partition.leaderEpoch)
    found.push('has an unclean epoch above its leader epoch');
  return found;
}

/** Compares the cluster metadata at two times, and lists forbidden changes, such as an epoch that decreased. */
export function metadataRegressionsOf(before: ClusterImage, after: ClusterImage): string[] {
  const found: string[] = [];
  if (after.nextBrokerEpoch < before.nextBrokerEpoch) found.push('the next broker epoch decreased');
  if (after.nextProducerId < before.nextProducerId) found.push('the next producer id decreased');
  for (const broker of before.brokers.values()) {
    const now = after.brokers.get(broker.id);
    if (now !== undefined && now.epoch < broker.epoch)
      found.push(`the epoch of broker ${broker.id} decreased`);
  }
  for (const topic of before.storedTopics.values()) {
    const isGone = !after.storedTopics.has(topic.id);
    if (isGone && !after.deletedTopics.has(topic.id))
      found.push(`${topicLabelOf(topic)} is missing but not listed as deleted`);
    const now = after.storedTopics.get(topic.id);
    if (now !== undefined) found.push(...topicRegressions(topic, now));
  }
  return found;
}

function topicRegressions(before: LiveOrSoftDeletedTopic, after: LiveOrSoftDeletedTopic): string[] {
  const found: string[] = [];
  if (after.partitions.length < before.partitions.length)
    found.push(`${topicLabelOf(before)} has fewer partitions`);
  before.partitions.forEach((was, number) => {
    const now = after.partitions[number];
    if (now === undefined || now === was) return;
    const name = `${topicLabelOf(before)}-${number}`;
    if (now.leaderEpoch < was.leaderEpoch) found.push(`${name}: the leader epoch decreased`);
    if (now.partitionEpoch < was.partitionEpoch)
      found.push(`${name}: the partition epoch decreased`);
    if (now.leader !== was.leader && now.leaderEpoch === was.leaderEpoch) {
      found.push(`${name}: another leader with the same epoch`);
    }
    const removes = was.replicas.some((id) => !now.replicas.includes(id));
    if (removes && now.leaderEpoch === was.leaderEpoch && !hasNeverHadLeader(now))
      found.push(`${name}: a replica was removed within a leader epoch`);
  });
  return found;
}
