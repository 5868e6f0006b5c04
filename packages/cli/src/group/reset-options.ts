/** Where `group reset-offsets` moves the offsets, and which. */
import type { ResetPosition, TopicPartitions } from '@relevo/client';
import { usageError } from '../exit-codes.ts';
import { parsePosition } from '../position.ts';

export interface Target {
  readonly to?: string;
  readonly shiftBy?: number;
  readonly byDuration?: string;
}

/** Exactly one of the options must be given. */
export function resetPosition({ to, shiftBy, byDuration }: Target, nowMs: number): ResetPosition {
  const given = [to, shiftBy, byDuration].filter((option) => option !== undefined);
  if (given.length !== 1) {
    throw usageError(
      'say where to move the offsets, with one of these: --to earliest, --to latest, --to OFFSET, --to TIME, ' +
        '--shift-by N, --by-duration 2h',
    );
  }
  if (shiftBy !== undefined) return { shiftBy };
  if (byDuration !== undefined) return { timestamp: nowMs - durationMs(byDuration) };
  return parsePosition(to ?? '', nowMs, '--to');
}

const UNITS_MS: readonly (readonly [name: string, ms: number])[] = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1000],
];

/** `90s`, `15m`, `2h`, `1d`, or ISO 8601 as Kafka's tool takes it: `P1DT2H`. */
function durationMs(text: string): number {
  const short = /^(\d+)([smhd])$/.exec(text);
  const iso = /^P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)S)?)?$/.exec(text);
  const amounts =
    short === null ? iso?.slice(1) : UNITS_MS.map(([name]) => (name === short[2] ? short[1] : '0'));
  if (amounts === undefined || amounts.every((amount) => amount === undefined)) {
    throw usageError(`--by-duration ${text}: use 90s, 15m, 2h, 1d or PT2H`);
  }
  return UNITS_MS.reduce((sum, [, ms], at) => sum + Number(amounts[at] ?? 0) * ms, 0);
}

/** `orders` or `orders:0,3`. */
export function topicPartitions(text: string): TopicPartitions {
  const [, topic = '', numbers] = /^([^:]+)(?::(\d{1,9}(?:,\d{1,9})*))?$/.exec(text) ?? [];
  if (topic === '') throw usageError(`--topic ${text}: use TOPIC or TOPIC:PARTITION,…`);
  if (numbers === undefined) return { topic };
  return { topic, partitions: numbers.split(',').map(Number) };
}
