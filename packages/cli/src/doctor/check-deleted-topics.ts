/** Reports the deleted topics that still use space. The other checks do not see them. */
import { shellArguments } from '@relevo/base/shell-words';
import { formatCountWithNoun } from '../units.ts';
import type { DoctorClusterFacts } from './facts.ts';
import { problemFinding, okFinding, type DoctorFinding } from './findings.ts';

export function diagnoseDeletedTopics({ given }: DoctorClusterFacts): DoctorFinding[] {
  const topics = given.find(({ deletedTopics }) => deletedTopics)?.deletedTopics ?? [];
  if (topics.length === 0) return [];
  const kept = `${formatCountWithNoun(topics.length, 'deleted topic')} can be restored`;
  const offline = topics.find(({ offlinePartitions }) => offlinePartitions > 0);
  if (offline === undefined)
    return [okFinding('deleted-topics', 'cluster', `${kept}: relevo topic list --deleted`)];
  const { topic, topicId, offlinePartitions } = offline;
  const found = `${kept}, but ${topic} has ${formatCountWithNoun(offlinePartitions, 'partition')} without a leader, for which transactions and decommissions may wait`;
  const change = `start its brokers, or erase it: relevo topic purge --id=${topicId} ${shellArguments(topic)}`;
  return [problemFinding('warn', 'deleted-topics', 'cluster', { found, change })];
}
