/** Options and output of `group reset-offsets` and `queue reset`. */
import { Option, type Command } from 'commander';
import type { OffsetReset, ResetOffset, ResetPosition, TopicPartitions } from '@relevo/client';
import { integerOptionParser } from '../context.ts';
import { EXIT_CODES, type ExitCode } from '../exit-codes.ts';
import { formatTable, type CliOutput } from '../cli-output.ts';
import { refuseTimeAsOffsetInPositionOption } from '../position.ts';
import { withErrorMessage } from '../steps.ts';
import { printParsedTimeOption } from '../time.ts';
import { parseTopicPartitions, type OffsetResetTargetFlags } from './reset-options.ts';

const OFFSET_MAX = Number.MAX_SAFE_INTEGER;

export interface OffsetResetFlags extends OffsetResetTargetFlags {
  readonly topic?: readonly TopicPartitions[];
  readonly execute?: boolean;
}

export const withOffsetResetOptions = (command: Command): Command =>
  command
    .option(
      '--to <position>',
      'earliest, latest, an offset, a time (ISO 8601, or @ and ms since 1970) or an age (15m)',
    )
    .option(
      '--shift-by <n>',
      'move by n records; negative: back',
      integerOptionParser(-OFFSET_MAX, OFFSET_MAX),
    )
    .option(
      '--by-duration <duration>',
      'move to the records written this long ago: 90s, 15m, 2h, 1d',
    )
    .addOption(topicOption())
    .option('--execute', 'move the offsets');

export const topicOption = (): Option =>
  new Option(
    '--topic <topic>',
    'only the offsets of this topic, or of some partitions: orders:0,3; may be repeated',
  ).argParser((text, earlier: readonly TopicPartitions[] | undefined) => [
    ...(earlier ?? []),
    parseTopicPartitions(text),
  ]);

export const printParsedOffsetResetTime = (
  out: CliOutput,
  { to, byDuration }: OffsetResetTargetFlags,
  position: ResetPosition,
): void =>
  printParsedTimeOption(
    out,
    to === undefined ? `--by-duration ${byDuration}` : `--to ${to}`,
    position,
  );

/** Resets the offsets of a group or queue with `reset`, unless a dry run shows a mistaken time or a partial change. */
export async function resetOffsetsAfterDryRun(
  request: OffsetReset,
  reset: (request: OffsetReset) => Promise<readonly ResetOffset[]>,
): Promise<readonly ResetOffset[]> {
  const { to, execute } = request;
  const plan = (): Promise<readonly ResetOffset[]> => reset({ ...request, execute: false });
  await refuseTimeAsOffsetInPositionOption('--to', to, async () =>
    plannedResetOffsets(await plan()),
  );
  // The SDK shifts the partitions that it can. All other resets are atomic.
  if (execute === true && typeof to === 'object' && 'shiftBy' in to) {
    const refusal = firstOffsetResetError(await plan());
    if (refusal !== undefined)
      throw withErrorMessage(refusal, (message) => `${message}; nothing was changed`);
  }
  return reset(request);
}

/** The planned offsets of a reset. Where the wanted offset is past the end of the log, the plan has that end. */
export const plannedResetOffsets = (plan: readonly ResetOffset[]): number[] =>
  plan.map(({ after = Infinity }) => after);

/** The error of the first partition whose offset cannot be moved. */
export const firstOffsetResetError = (plan: readonly ResetOffset[]): Error | undefined =>
  plan.find(({ error }) => error !== undefined)?.error;

export interface GroupOffsetResetResult {
  readonly group: string;
  readonly offsets: readonly ResetOffset[];
}

export function printOffsetResets(
  out: CliOutput,
  resets: readonly GroupOffsetResetResult[],
  execute: boolean,
): ExitCode {
  const all = resets.flatMap(({ group, offsets }) =>
    offsets.map((offset) => ({ group, ...offset })),
  );
  const failed = all.filter(({ error }) => error !== undefined);
  const json = all.map(({ error, before = null, after = null, ...offset }) => ({
    ...offset,
    before,
    after,
    error: error === undefined ? null : { code: error.code, message: error.message },
  }));
  out.result({ executed: execute, offsets: json }, () => {
    if (all.length === 0) return 'no committed offsets; name a topic with --topic to set some';
    const rows = all.map(({ group, topic, partition, before, after, error, note }) => [
      ...[group, topic, partition, before, after],
      before === undefined || after === undefined ? undefined : after - before,
      error === undefined ? note : out.style.red(error.message),
    ]);
    return formatTable(
      ['group', 'topic', 'partition', 'before', 'after', 'change', ''],
      rows,
      out.style,
    );
  });
  if (all.length > 0 && !execute && !out.json) {
    out.note('nothing was changed; add --execute to move the offsets');
  }
  return failed.length === 0 ? EXIT_CODES.ok : EXIT_CODES.failed;
}
