/** A command that lists or sums prints what it has learned, and then fails if a part is missing because brokers are down. */
import { totalLag } from '@relevo/domain/group-lag';
import type { DescribedGroup } from '@relevo/client';
import { CommandError } from './exit-codes.ts';
import { formatCountWithNoun } from './units.ts';

/** Throws if there are gaps. Each gap says what is missing from an answer. */
export function checkNoAnswerMissing(gaps: readonly string[]): void {
  if (gaps.length > 0)
    throw new CommandError(`the answer is incomplete: ${gaps.join(', ')}; try again later`);
}

/** Returns the text for an empty list, such as "no groups yet", unless gaps make that uncertain. */
export const emptyOrIncompleteListText = (text: string, gaps: readonly string[]): string =>
  gaps.length === 0 ? text : '';

/** The gaps of a list that several brokers contribute to. The id -1 stands for a part that no broker coordinates. */
export const missingBrokerAnswers = (missingBrokers: readonly number[]): string[] =>
  missingBrokers.map((id) =>
    id < 0 ? 'some names have no coordinator' : `broker ${id} did not answer`,
  );

/** The gaps in the lag of queues and MQTT clients. */
export const missingQueueAndMqttLagAnswers = (
  partitions: readonly { readonly lag?: number | undefined }[],
): string[] => leaderGaps(partitions.filter(({ lag }) => lag === undefined).length);

/** The gaps in the lag of consumer groups. A partition without a committed offset is no gap. */
export const missingGroupLagAnswers = (groups: readonly (DescribedGroup | undefined)[]): string[] =>
  leaderGaps(totalLag(groups.flatMap((group) => group?.partitions ?? [])).unavailablePartitions);

const leaderGaps = (partitions: number): string[] =>
  partitions === 0
    ? []
    : [`no leader answered for ${formatCountWithNoun(partitions, 'partition')}`];
