/** `relevo consume`: prints records on stdout. */
import { Command, Option } from 'commander';
import { RelevoError } from '@relevo/client';
import type { Consumer, Isolation, Relevo, Stall } from '@relevo/client';
import { gapText, noStartText, stoppedAtGapText } from '@relevo/domain/group-stops';
import { narrowRangesToLastRecords } from '../consume/last-records.ts';
import { printAndAcknowledgeJobs } from '../consume/jobs.ts';
import { NewestRecords } from '../consume/newest.ts';
import {
  openTransactionWarning,
  checkFromAndUntilFlags,
  fetchOffsetRangesToConsume,
  type OffsetRange,
  type ConsumeSelection,
} from '../consume/ranges.ts';
import {
  StdoutRecordPrinter,
  type UndecodedConsumedRecord,
} from '../consume/stdout-record-printer.ts';
import {
  commandAction,
  integerOptionParser,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { usageError } from '../exit-codes.ts';
import { parseLogPositionOption } from '../position.ts';
import {
  RecordDecoder,
  withSchemaDecodeOptions,
  type SchemaDecodeFlags,
} from '../record-decoder.ts';
import { compileRecordFormat } from '../record-format.ts';
import { schemaGuidAdder } from '../schema/exported-ids.ts';
import { ignoreErrorCode } from '../streams/application.ts';
import { printParsedTimeOption } from '../time.ts';
import { durationText, formatCountWithNoun } from '../units.ts';

const DEFAULT_FORMAT = '%v\\n';
/** The limit of --last. With several partitions, that many records stay in memory until all are read. */
const LAST_MAX = 100_000;
const FENCED = new Set<unknown>(['FENCED_MEMBER_EPOCH', 'UNKNOWN_MEMBER_ID', 'GROUP_ID_NOT_FOUND']);

interface ConsumeOptions extends SchemaDecodeFlags {
  readonly from?: string;
  readonly skipGaps?: boolean;
  readonly until?: string;
  readonly last?: number;
  readonly isolation?: Isolation;
  readonly partition?: readonly number[];
  readonly max?: number;
  readonly follow?: boolean;
  readonly group?: string;
  readonly temporary?: boolean;
  readonly share?: string;
  readonly format?: string;
}

export function consumeCommand(host: ProcessHost): Command {
  return withClusterConnectionOptions(
    withSchemaDecodeOptions(new Command('consume'))
      .description(
        'Read records up to the current end of the topic, or keep reading with --follow.',
      )
      .argument('<topic>', 'topic to read')
      .option(
        '--from <position>',
        'earliest, latest, an offset, a time (ISO 8601, or @ and ms since 1970) or an age (15m) (default: earliest)',
      )
      .addOption(
        new Option(
          '--until <position>',
          'stop before this offset, time or age; the same forms as --from',
        ).conflicts('follow'),
      )
      .addOption(
        new Option('--last <n>', 'only the newest n records of the topic, oldest first')
          .argParser(integerOptionParser(1, LAST_MAX))
          .conflicts('from'),
      )
      .option('-p, --partition <n>', 'read only this partition; may be repeated', partition)
      .option(
        '-n, --max <n>',
        'stop after this many records',
        integerOptionParser(0, Number.MAX_SAFE_INTEGER),
      )
      .option('-f, --follow', 'wait for new records until Ctrl-C')
      .addOption(
        new Option(
          '--group <group>',
          'read as a member of this consumer group, until Ctrl-C; starts at the committed offsets, and a new group needs --from',
        ).conflicts(['until', 'last', 'partition']),
      )
      .option(
        '--temporary',
        'with --group: let the brokers forget the group when it has long been stopped',
      )
      .option(
        '--skip-gaps',
        'with --group, go on if records were deleted before the group read them',
      )
      .addOption(
        new Option(
          '--isolation <level>',
          'read_committed (default) skips aborted transactions, and stops before open ones',
        ).choices(['read_committed', 'read_uncommitted']),
      )
      .addOption(
        new Option(
          '--share <queue>',
          'work on this queue until Ctrl-C: print each job and accept it',
        ).conflicts(['group', 'from', 'until', 'last', 'partition', 'isolation']),
      )
      .option(
        '--format <format>',
        `json, or text with %o offset %p partition %t topic %k key %v value %h headers %T time in ms ` +
          `%d date %K key size %S value size, and \\n \\t … (default: ${DEFAULT_FORMAT}; json with --json)`,
      )
      .action(commandAction(host, consume)),
  );
}

const number = integerOptionParser(0, 2 ** 31 - 1);
const partition = (text: string, earlier: readonly number[] = []): readonly number[] => [
  ...earlier,
  number(text),
];

async function consume(
  context: CommandContext,
  topic: string,
  options: ConsumeOptions,
): Promise<void> {
  const formatText = options.format ?? (context.out.json ? 'json' : DEFAULT_FORMAT);
  const format = compileRecordFormat(formatText, context.out);
  const nowMs = Date.now();
  const wanted: ConsumeSelection = {
    topic,
    partitions: options.partition,
    from: parseLogPositionOption(options.from ?? 'earliest', nowMs),
    until: parseLogPositionOption(options.until ?? 'latest', nowMs, '--until'),
    isolation: options.isolation ?? 'read_committed',
  };
  printParsedTimeOption(context.out, `--from ${options.from}`, wanted.from);
  printParsedTimeOption(context.out, `--until ${options.until}`, wanted.until);
  const isMember = options.group !== undefined || options.share !== undefined;
  const isEndless = isMember && options.max === undefined;
  const relevo = await (isEndless ? context.waitForCluster() : context.connect(context.signal));
  await checkFromAndUntilFlags(relevo.admin, wanted);
  const decoder = new RecordDecoder(context, options);
  const loadGuids = formatText === 'json' ? schemaGuidAdder(context) : undefined;
  const writer = new StdoutRecordPrinter(
    context.out,
    format,
    options.max ?? Infinity,
    decoder,
    loadGuids,
  );
  const read: ReadRanges = (ranges) => readRanges(context, relevo, ranges, wanted.isolation);
  let blocked: string | undefined;
  if (options.share !== undefined) {
    await printAndAcknowledgeJobs(context, relevo, { group: options.share, topic }, writer);
  } else if (options.group !== undefined) {
    const { group, from, skipGaps = false, temporary = false } = options;
    if (from === undefined) await refuseUnsaidStart(relevo, group, topic);
    await share(context, relevo, wanted, writer, { group, skipGaps, temporary }).catch(
      (error: unknown) => {
        if (!(error instanceof RelevoError) || error.gap === undefined) throw error;
        const { code, gap } = error;
        throw new RelevoError(code, stoppedAtGapText(group, gap, '--skip-gaps'), { gap });
      },
    );
  } else if (options.last !== undefined) {
    const ranges = await fetchOffsetRangesToConsume(relevo.admin, wanted);
    await writeNewest(context, read, ranges, writer, options.last);
    const rest: ConsumeSelection = { ...wanted, from: 'latest' };
    if (options.follow === true) await follow(context, relevo, rest, writer, ranges);
    else blocked = openTransactionWarning(ranges);
  } else if (options.follow === true) await follow(context, relevo, wanted, writer);
  else {
    const ranges = await fetchOffsetRangesToConsume(relevo.admin, wanted);
    await writeAll(read(ranges), writer);
    if (!writer.done) blocked = openTransactionWarning(ranges);
  }
  await writer.flush();
  // A signal is the normal end only of a command that waits for new records.
  if (!isMember && options.follow !== true) context.signal.throwIfAborted();
  if (blocked !== undefined && !context.signal.aborted) context.out.note(blocked);
  if (context.out.progressTerminal) context.out.note(formatCountWithNoun(writer.records, 'record'));
  decoder.finish();
}

type Batches = AsyncIterable<readonly UndecodedConsumedRecord[]>;
type ReadRanges = (ranges: readonly OffsetRange[]) => Batches;

async function writeAll(source: Batches, writer: StdoutRecordPrinter): Promise<void> {
  if (writer.done) return;
  for await (const records of source) {
    await writer.write(records);
    if (writer.done) return;
  }
}

/** Writes the newest `count` records of all ranges, oldest first. */
async function writeNewest(
  context: CommandContext,
  read: ReadRanges,
  ranges: readonly OffsetRange[],
  writer: StdoutRecordPrinter,
  count: number,
): Promise<void> {
  const last = read(await narrowRangesToLastRecords(ranges, count, read));
  if (ranges.length === 1) return writeAll(last, writer);
  const newest = new NewestRecords(count);
  for await (const records of last) newest.add(records, await writer.formatFor(records));
  // After an early stop, the collected records may not be the newest, so none are printed.
  if (context.signal.aborted) return;
  await writer.writeAll(newest.texts(), (text) => text);
}

/** Yields the records in the given offset ranges. Each partition's records come in offset order. */
async function* readRanges(
  context: CommandContext,
  relevo: Relevo,
  ranges: readonly OffsetRange[],
  isolation: Isolation,
): Batches {
  const partitions = ranges
    .filter(({ start, end }) => start < end)
    .map(({ topic, partition: one, start, end }) => ({
      topic,
      partition: one,
      from: { offset: start },
      until: end,
    }));
  if (partitions.length === 0 || context.signal.aborted) return;
  const consumer = relevo.consumer({
    partitions,
    isolation,
    includeCopies: true,
    onStalled: (stall) => context.out.note(stallText(stall)),
    signal: stopSignal(context),
  });
  yield* batches(context, consumer);
}

/** Prints records until the command is stopped. `after` has the offset ranges that were printed already. */
async function follow(
  context: CommandContext,
  relevo: Relevo,
  { topic, partitions, from, isolation }: ConsumeSelection,
  writer: StdoutRecordPrinter,
  after: readonly OffsetRange[] = [],
): Promise<void> {
  if (writer.done) return;
  const consumer = relevo.consumer({
    ...(partitions === undefined
      ? { topics: [topic] }
      : { partitions: partitions.map((one) => ({ topic, partition: one })) }),
    from,
    isolation,
    includeCopies: true,
    // Skip records that retention has deleted, unless the user asked for an exact offset.
    onOutOfRange: typeof from === 'object' && 'offset' in from ? 'error' : 'earliest',
    onGap: (gap) => context.out.note(gapText(gap)),
    onStalled: (stall) => context.out.note(stallText(stall)),
    signal: stopSignal(context),
  });
  for (const { partition: one, end } of after) {
    await consumer.seek({ topic, partition: one, offset: end });
  }
  await writeAll(batches(context, consumer), writer);
}

/** Throws if the group has no offsets, although the topic has records. */
async function refuseUnsaidStart({ admin }: Relevo, group: string, topic: string): Promise<void> {
  const described = await admin.describeGroup(group).catch(ignoreErrorCode('GROUP_ID_NOT_FOUND'));
  if (described?.partitions.some(({ offset }) => offset !== undefined)) return;
  const starts = await admin.listOffsets({ topic, at: 'earliest' });
  const ends = await admin.listOffsets({ topic, at: 'latest' });
  if (starts.some(({ offset }, at) => offset !== ends[at]?.offset))
    throw usageError(noStartText(group, topic, (start) => `--from ${start}`));
}

const COMMIT_EVERY_MS = 100;
const LOST = 'partitions were taken from this member; the group gets its last records again';

/** Consumes as a member of a consumer group. Only records that were written to stdout are committed. */
async function share(
  context: CommandContext,
  relevo: Relevo,
  { topic, from, isolation }: ConsumeSelection,
  writer: StdoutRecordPrinter,
  { skipGaps, ...member }: Readonly<{ group: string; temporary: boolean; skipGaps: boolean }>,
): Promise<void> {
  if (writer.done) return;
  // Fail now if the topic does not exist. The consumer would wait forever for a mistyped name.
  await relevo.admin.describeTopic(topic);
  const consumer = relevo.consumer({
    ...member,
    topics: [topic],
    from,
    isolation,
    autoCommitIntervalMs: COMMIT_EVERY_MS,
    onLost: () => context.out.note(LOST),
    ...(skipGaps && { onOutOfRange: 'earliest' }),
    onGap: (gap) => context.out.note(gapText(gap)),
    onStalled: (stall) => context.out.note(stallText(stall)),
    signal: stopSignal(context),
  });
  for await (const records of batches(context, consumer)) {
    const before = writer.records;
    await writer.write(records);
    await writer.flush();
    if (!(await context.out.written())) return;
    if (!writer.done) continue;
    // Only printed records are committed, so --max leaves the rest of the batch to the group.
    const last = records[writer.records - before - 1];
    if (last === undefined) return;
    const { partition: one, offset, leaderEpoch } = last;
    const printed = [{ topic, partition: one, offset: offset + 1, leaderEpoch }];
    // After a whole batch, the consumer's position is also past transaction markers.
    await consumer
      .commit(last === records.at(-1) ? undefined : printed)
      .catch((thrown: unknown) => {
        if (!isFenced(thrown)) throw thrown;
        context.out.note(LOST);
      });
    return;
  }
}

/** Whether the error says that the member was removed from its group. The consumer then rejoins by itself. */
const isFenced = (thrown: unknown): boolean =>
  thrown instanceof Error && 'code' in thrown && FENCED.has(thrown.code);

const stallText = ({ topic, partition: one, forMs, message }: Stall): string =>
  `${topic}-${one} could not be read for ${durationText(forMs)}: ${message}; still retrying`;

/** Aborted when the user stops the command or the reader of stdout is gone. */
const stopSignal = ({ signal, out }: CommandContext): AbortSignal =>
  AbortSignal.any([signal, out.gone]);

/** The consumer's batches, until the user stops the command or the reader of stdout is gone. */
async function* batches(
  { signal, out }: CommandContext,
  consumer: Pick<Consumer, 'batches'>,
): AsyncGenerator<readonly UndecodedConsumedRecord[], void, undefined> {
  try {
    yield* consumer.batches();
  } catch (thrown) {
    if (!signal.aborted && out.open) throw thrown;
  }
}
