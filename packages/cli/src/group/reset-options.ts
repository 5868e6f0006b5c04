/** Parses the options of `group reset-offsets` that select the partitions and their new offsets. */
import type { ResetPosition, TopicPartitions } from '@relevo/client';
import { usageError } from '../exit-codes.ts';
import { parseLogPositionOption } from '../position.ts';
import { parseDurationOption } from '../quantity-options.ts';

export interface OffsetResetTargetFlags {
  readonly to?: string;
  readonly shiftBy?: number;
  readonly byDuration?: string;
}

/** Returns where to reset offsets to. Exactly one of --to, --shift-by and --by-duration must be given. */
export function parseOffsetResetPosition(
  { to, shiftBy, byDuration }: OffsetResetTargetFlags,
  nowMs: number,
): ResetPosition {
  const given = [to, shiftBy, byDuration].filter((option) => option !== undefined);
  if (given.length !== 1) {
    throw usageError(
      'say where to move the offsets, with one of these: --to earliest, --to latest, --to OFFSET, --to TIME, ' +
        '--shift-by N, --by-duration 2h',
    );
  }
  if (shiftBy !== undefined) return { shiftBy };
  if (byDuration !== undefined)
    return { timestamp: nowMs - parseDurationOption(byDuration, '--by-duration') };
  return parseLogPositionOption(to ?? '', nowMs, '--to');
}

/** Parses a value of --topic, such as `orders` or `orders:0,3`. */
export function parseTopicPartitions(text: string): TopicPartitions {
  const [, topic = '', numbers] = /^([^:]+)(?::(\d{1,9}(?:,\d{1,9})*))?$/.exec(text) ?? [];
  if (topic === '') throw usageError(`--topic ${text}: use TOPIC or TOPIC:PARTITION,…`);
  if (numbers === undefined) return { topic };
  return { topic, partitions: numbers.split(',').map(Number) };
}
