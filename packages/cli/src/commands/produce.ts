/** `relevo produce`: writes each line of a file or of stdin as a record. */
import { createReadStream } from 'node:fs';
import { open, stat } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import { timestampLooksLikeSeconds } from '@relevo/http-api/time';
import { Command, Option } from 'commander';
import { RelevoError } from '@relevo/client';
import type { Delivery, Producer } from '@relevo/client';
import { errorMessageOf } from '@relevo/base/errors';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { REPLACED_JOB_STATES, type ReplacedJobState } from '@relevo/domain/record-ids';
import {
  commandAction,
  integerOptionParser,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { unescapeBytes } from '../escapes.ts';
import { CommandError, EXIT_CODES, asError, usageError, type ExitCode } from '../exit-codes.ts';
import { JsonItems } from '../json-items.ts';
import { InputLines, type InputSplitter, type StdinTextOrBinaryMode } from '../input-lines.ts';
import { indexOfBytes } from '../lines.ts';
import type { CliOutput } from '../cli-output.ts';
import { expandHomeInPathOption } from '../path-option.ts';
import {
  encodeLineWithSchemas,
  loadSchemaEncoders,
  withSchemaEncodeOptions,
} from '../record-encoder.ts';
import type { SchemaEncodeFlags, RecordSchemaEncoders } from '../record-encoder.ts';
import { parseRecordJson } from '../record-json.ts';
import { parseDeliverAt } from '../position.ts';
import { ProgressTicker } from '../progress.ts';
import { quantityOptionParser } from '../quantity-options.ts';
import { ImportedSchemaIds } from '../schema/exported-ids.ts';
import { WriteReceiptPrinter } from '../write-receipt-printer.ts';
import { printParsedTimeOption } from '../time.ts';
import { bytesText, formatCount, durationText, formatCountWithNoun } from '../units.ts';

const PROGRESS_EVERY_MS = 250;
const READ_CHUNK_BYTES = 256 * 1024;
/** In an input file up to this size, all lines are validated before the first record is sent. */
const CHECKED_BYTES_MAX = 32 * 1024 * 1024;
/** After Ctrl-C, how long the command still waits for pending records to be acknowledged. */
const STOPPED_WAIT_MS = 2_000;

const COMPRESSIONS = ['none', 'gzip', 'snappy', 'lz4', 'zstd'] as const;
type Compression = (typeof COMPRESSIONS)[number];
const ACKS = ['all', 'leader', 'none'] as const;
type Acks = (typeof ACKS)[number];

interface ProduceOptions extends SchemaEncodeFlags {
  readonly file?: string;
  readonly format: 'lines' | 'json';
  readonly input?: 'text' | 'binary';
  readonly keySeparator?: string;
  readonly samePartitions?: boolean;
  readonly sameSchemas?: boolean;
  readonly partition?: number;
  readonly header: readonly (readonly [string, string])[];
  readonly compression: Compression;
  readonly acks: Acks;
  readonly linger?: number;
  readonly deliverAt?: string;
  readonly id?: string;
  readonly jobId?: string;
  readonly replaceIn?: string;
  readonly receipts?: boolean;
}

export function produceCommand(host: ProcessHost): Command {
  return withClusterConnectionOptions(
    withSchemaEncodeOptions(new Command('produce'))
      .description(
        'Write each line of a file or of stdin as a record. The LF at the end of a line is removed; ' +
          'all other bytes are kept, unless the input is text (see --input). With --format json, each line is a record as "consume --json" prints it. ' +
          'With --encode or --format json, the input may also be one JSON array.',
      )
      .argument('<topic>', 'topic to write to')
      .option('-f, --file <file>', 'read this file instead of stdin')
      .addOption(
        new Option(
          '--format <format>',
          'lines; or json: keys, values (null: a tombstone), headers and timestamps from JSON lines',
        )
          .choices(['lines', 'json'])
          .default('lines'),
      )
      .addOption(
        new Option(
          '--input <kind>',
          'text: UTF-8 or UTF-16; a byte order mark and the CR of CRLF are removed. binary: byte for byte ' +
            '(default: text with a byte order mark, -K, --encode or --format json)',
        ).choices(['text', 'binary']),
      )
      .option('-K, --key-separator <text>', 'text between key and value (\\t, \\x00 … work)')
      .option(
        '-p, --partition <n>',
        'write to this partition only',
        integerOptionParser(0, 2 ** 31 - 1),
      )
      .option('--same-partitions', 'with --format json: write to the partitions given in the input')
      .option(
        '--same-schemas',
        'with --format json: trust that schema ids in the input mean the same in this cluster',
      )
      .option('-H, --header <key=value>', 'header for every record; may be repeated', header, [])
      .option(
        '--deliver-at <when>',
        'queues deliver the records after a delay (15m), or at a time (ISO 8601, or @ and ms since 1970)',
      )
      .addOption(
        new Option('--compression <codec>', 'compression of batches')
          .choices(COMPRESSIONS)
          .default('none'),
      )
      .addOption(
        new Option('--acks <who>', 'acknowledgements that a write waits for')
          .choices(ACKS)
          .default('all'),
      )
      .option(
        '--linger <ms>',
        'how long a batch waits for more records (default: until earlier ones are acknowledged, at most 15; 5 with --acks none)',
        quantityOptionParser(0, 60_000, 'ms'),
      )
      .option(
        '--id <id>',
        'write nothing twice if the command is repeated within an hour; line 1 gets this id, line 2 ID#2, and so on',
      )
      .addOption(
        new Option(
          '--job-id <name>',
          'name the job, and add none while one has that name; line 2 gets NAME#2, and so on',
        ).conflicts('id'),
      )
      .option('--replace-in <queue>', 'with --job-id: cancel the job with that name in this queue')
      .option('--receipts', 'print a token for each acknowledged record, for "verify receipt"')
      .action(commandAction(host, produce)),
  );
}

function header(
  text: string,
  earlier: readonly (readonly [string, string])[],
): readonly (readonly [string, string])[] {
  const at = text.indexOf('=');
  if (at <= 0) throw usageError(`--header ${text}: use KEY=VALUE`);
  return [...earlier, [text.slice(0, at), text.slice(at + 1)]];
}

interface KeyAndValue {
  readonly key?: Uint8Array;
  readonly value: Uint8Array;
}

/** Splits a line into key and value at the first separator. */
export function splitKeyAndValue(
  line: Uint8Array,
  separator: Uint8Array | undefined,
  lineNumber: number,
): KeyAndValue {
  if (separator === undefined) return { value: line };
  const at = indexOfBytes(line, separator);
  if (at < 0) {
    throw new CommandError(
      `line ${lineNumber} has no key separator; with --key-separator, every line needs a key and the ` +
        'separator',
    );
  }
  return { key: line.subarray(0, at), value: line.subarray(at + separator.length) };
}

async function produce(
  context: CommandContext,
  topic: string,
  given: ProduceOptions,
): Promise<ExitCode> {
  const encoders = await loadSchemaEncoders(context, topic, given);
  const options = {
    ...(encoders.size > 0 && { input: 'text' as const }),
    ...given,
    file: expandHomeInPathOption(given.file ?? '-', context.host.env),
  };
  const schemaIds = new ImportedSchemaIds(context, topic);
  const parse = recordParser(topic, options, encoders, schemaIds);
  const recordOf = delayed(context.out, withIds(parse, options), options.deliverAt);
  const receipts = options.receipts === true ? new WriteReceiptPrinter(context.out) : undefined;
  if (receipts && options.acks === 'none')
    throw usageError('--receipts needs --acks all or leader');
  const splitterOf = (): InputSplitter => {
    const isJson = options.format === 'json' || encoders.has('value');
    const lines = new InputLines(expectedOf(options), { refusesCr: !isJson });
    return isJson && options.keySeparator === undefined ? new JsonItems(lines, parse) : lines;
  };
  if (!isStdin(options.file)) await checkFile(options.file, splitterOf(), parse, schemaIds);
  // The password prompt must come before the prompt for records.
  await context.security();
  const input = await openInput(context, options.file);
  let halted = false;
  // Stops reading when the user stops the command or a record fails, even if stdin is idle.
  const halt = (): void => {
    halted = true;
    input.destroy();
  };
  context.signal.addEventListener('abort', halt, { once: true });
  if (context.signal.aborted) halt();
  if (receipts) context.out.gone.addEventListener('abort', halt, { once: true });
  const relevo = await context.connect(context.signal);
  // A producer waits for a missing topic to be created. If the name is a typo, fail now.
  await relevo.admin.describeTopic(topic);
  const tally = new ProduceTally(halt);
  const producer = relevo.producer({
    acks: options.acks,
    compression: options.compression,
    ...(options.linger !== undefined && { lingerMs: options.linger }),
    // The client's size limit is raised to the maximum, so that only the topic's limit applies.
    maxRecordBytes: BATCH_BYTES_MAX,
    receiptTokens: receipts !== undefined,
    onDelivery: (delivery) => {
      tally.settle(delivery);
      receipts?.print(delivery);
    },
  });
  // Hide the progress line if the terminal also shows typed input or the output of --receipts.
  const isTyped = input === context.host.stdin && context.host.stdin.isTTY === true;
  const showsProgress = !isTyped && !(receipts && context.host.stdout.isTTY === true);
  const progress = new ProgressTicker(PROGRESS_EVERY_MS, (ms) => {
    if (showsProgress) context.out.progress(tally.progressText(ms));
  }).start();
  const splitter = splitterOf();
  let unread: Error | null = null;
  const send = (line: Uint8Array): boolean | Promise<boolean> => {
    tally.bytes += line.length;
    const record = recordOf(line, splitter.lines);
    if (record === undefined) return true;
    if (!schemaIds.hasUnchecked) return enqueue(producer, record, splitter);
    return schemaIds.check().then(() => enqueue(producer, record, splitter));
  };
  // Soon after Ctrl-C, force the producer to close, so that pending sends cannot block the exit.
  let closing: NodeJS.Timeout | undefined;
  const closeSoon = (): void => {
    closing = setTimeout(() => void producer.close({ timeoutMs: 0 }), STOPPED_WAIT_MS);
  };
  context.signal.addEventListener('abort', closeSoon, { once: true });
  if (context.signal.aborted) closeSoon();
  try {
    const drained = (): Promise<void> => producer.drained();
    await sendLines(input, splitter, { send, drained, receipts, isHalted: () => halted }).catch(
      (thrown: unknown) => {
        // Report read errors, but not the error caused by closing the input on purpose in `halt`.
        if (thrown === input.errored) unread = input.errored;
        else if (!halted || thrown instanceof CommandError) tally.error ??= asError(thrown);
      },
    );
    await producer.flush();
  } finally {
    progress.stop();
    if (showsProgress) context.out.progressDone();
    await producer.close();
    clearTimeout(closing);
    context.signal.removeEventListener('abort', closeSoon);
  }
  if (unread !== null) tally.error ??= readFailure(options.file, unread, splitter, tally);
  tally.error ??= await receipts?.failure();
  return report(context, { ...options, topic }, tally, progress.elapsedMs);
}

type InputRecord = Parameters<Producer['enqueue']>[0];
type RecordParser = (line: Uint8Array, lineNumber: number) => InputRecord | undefined;

/** Wraps a record parser, so that each record gets an id or a name, made from the option and its line number. */
function withIds(parse: RecordParser, { id, jobId, replaceIn }: ProduceOptions): RecordParser {
  if (replaceIn !== undefined && jobId === undefined)
    throw usageError('--replace-in needs --job-id');
  const given = jobId ?? id;
  if (given === undefined) return parse;
  if (given === '') throw usageError(`${id === '' ? '--id' : '--job-id'} must not be empty`);
  return (line, lineNumber) => {
    const record = parse(line, lineNumber);
    const own = lineNumber === 1 ? given : `${given}#${lineNumber}`;
    if (jobId === undefined) return record && { ...record, id: own };
    return record && { ...record, jobId: own, ...(replaceIn !== undefined && { replaceIn }) };
  };
}

/** Wraps a record parser, so that each record gets the delivery time given with --deliver-at. */
function delayed(out: CliOutput, parse: RecordParser, when: string | undefined): RecordParser {
  if (when === undefined) return parse;
  const timeOf = parseDeliverAt(when, Date.now());
  printParsedTimeOption(out, `--deliver-at ${when}`, { timestamp: timeOf(Date.now()) });
  return (line, lineNumber) => {
    const record = parse(line, lineNumber);
    const timestamp = Date.now();
    return record && { timestamp, ...record, deliverAt: timeOf(timestamp) };
  };
}

/** Returns a function that parses an input line into a record. It gives undefined for a skipped blank line. */
function recordParser(
  topic: string,
  options: ProduceOptions,
  encoders: RecordSchemaEncoders,
  schemaIds: ImportedSchemaIds,
): RecordParser {
  const { partition, header: added } = options;
  const separator = separatorOf(options.keySeparator);
  if (options.format === 'lines') {
    if (options.samePartitions === true) throw usageError('--same-partitions needs --format json');
    if (encoders.has('key') && separator === undefined)
      throw usageError('keys to encode need --key-separator or --format json');
    const common = { topic, headers: added, ...(partition !== undefined && { partition }) };
    return (line, lineNumber) =>
      (
        separator === undefined
          ? encoders.size > 0 && isBlank(line)
          : isBlank(line) && indexOfBytes(line, separator) < 0
      )
        ? undefined
        : encodeLineWithSchemas(
            { ...common, ...splitKeyAndValue(line, separator, lineNumber) },
            encoders,
            lineNumber,
          );
  }
  if (separator !== undefined) {
    throw usageError('--key-separator cannot be used with --format json, where "key" is a field');
  }
  const toEncode = [...encoders.keys()];
  return (line, lineNumber) => {
    const given = parseRecordJson(line, lineNumber, toEncode);
    if (given === undefined) return undefined;
    if (options.sameSchemas !== true) schemaIds.add(given, lineNumber);
    const record = encodeLineWithSchemas(given, encoders, lineNumber);
    // The parser has refused a timestamp in seconds, so a time in January 1970 is meant.
    const { timestamp: ms } = record;
    const timestamp = ms !== undefined && timestampLooksLikeSeconds(ms) ? new Date(ms) : ms;
    const to = options.samePartitions === true ? record.partition : partition;
    return {
      topic,
      key: record.key,
      value: record.value,
      headers: [...record.headers, ...added],
      ...(timestamp !== undefined && { timestamp }),
      ...(to !== undefined && { partition: to }),
    };
  };
}

const isBlank = (line: Uint8Array): boolean =>
  line.every((byte) => byte === 0x20 || byte === 0x09 || byte === 0x0d);

const expectedOf = ({ input, format, keySeparator }: ProduceOptions): StdinTextOrBinaryMode =>
  input ?? (format === 'json' || keySeparator !== undefined ? 'text' : 'either');

/** Parses a small file up front, so that nothing is sent if a line is invalid. I/O errors are ignored here. */
async function checkFile(
  file: string,
  lines: InputSplitter,
  parse: RecordParser,
  schemaIds: ImportedSchemaIds,
): Promise<void> {
  try {
    const found = await stat(file);
    if (!found.isFile() || found.size > CHECKED_BYTES_MAX) return;
    for await (const chunk of createReadStream(file, { highWaterMark: READ_CHUNK_BYTES })) {
      for (const line of lines.push(chunk)) parse(line, lines.lines);
    }
    for (const line of lines.end()) parse(line, lines.lines);
    await schemaIds.check();
  } catch (thrown) {
    if (thrown instanceof CommandError)
      throw new CommandError(`${thrown.message}; no records were sent`);
    if (thrown instanceof RelevoError) throw thrown;
  }
}

function separatorOf(text: string | undefined): Uint8Array | undefined {
  if (text === undefined) return undefined;
  const separator = unescapeBytes(text);
  if (separator.length === 0) throw usageError('--key-separator must not be empty');
  return separator;
}

interface Sink {
  /** Sends one line. If it returns false, wait for `drained` before sending more. */
  readonly send: (line: Uint8Array) => boolean | Promise<boolean>;
  readonly drained: () => Promise<void>;
  readonly receipts: WriteReceiptPrinter | undefined;
  /** Whether reading should stop, because the user has interrupted or a record has failed. */
  readonly isHalted: () => boolean;
}

/** Sends every line of `input`, as fast as the sink accepts them. */
async function sendLines(input: Readable, splitter: InputSplitter, sink: Sink): Promise<void> {
  for await (const chunk of input) {
    for (const line of splitter.push(chunk)) {
      const hasRoom = sink.send(line);
      if (hasRoom !== true && !(await hasRoom)) await sink.drained();
      if (sink.isHalted()) return;
    }
    await sink.receipts?.ready;
  }
  for (const line of splitter.end()) {
    if (!(await sink.send(line))) await sink.drained();
    if (sink.isHalted()) return;
  }
}

/** Adds the line number to the error when a record is rejected. */
function enqueue(producer: Producer, record: InputRecord, { lines }: InputSplitter): boolean {
  try {
    return producer.enqueue(record);
  } catch (thrown) {
    throw new CommandError(`line ${lines}: ${errorMessageOf(thrown)}`, EXIT_CODES.failed, {
      cause: thrown,
    });
  }
}

async function openInput(
  { host, out }: CommandContext,
  file: string | undefined,
): Promise<Readable> {
  if (!isStdin(file)) {
    try {
      const handle = await open(file);
      if (!(await handle.stat()).isDirectory()) {
        return handle.createReadStream({ highWaterMark: READ_CHUNK_BYTES });
      }
      await handle.close();
    } catch (thrown) {
      throw unopened(file, errorMessageOf(thrown), thrown);
    }
    throw unopened(file, 'it is a directory');
  }
  if (host.stdin.isTTY === true) out.note('enter one record per line; Ctrl-D to finish');
  return host.stdin;
}

const isStdin = (file: string | undefined): file is undefined | '-' =>
  file === undefined || file === '-';

const unopened = (file: string, why: string, cause?: unknown): CommandError =>
  new CommandError(
    `cannot read ${file}: ${why}; no records were sent; check --file`,
    EXIT_CODES.failed,
    {
      cause,
    },
  );

/** Returns the error for input that could not be read to its end. It says how much was sent. */
function readFailure(
  file: string | undefined,
  cause: Error,
  { lines }: InputSplitter,
  { records }: ProduceTally,
): CommandError {
  const what = isStdin(file) ? 'stdin' : file;
  return new CommandError(
    `cannot read ${what} after line ${lines}: ${cause.message}; ${formatCountWithNoun(records, 'record')} ` +
      `acknowledged; fix the input, then continue after line ${lines}`,
    EXIT_CODES.failed,
    { cause },
  );
}

function report(
  context: CommandContext,
  { topic, receipts, id, jobId, replaceIn }: ProduceOptions & { readonly topic: string },
  tally: ProduceTally,
  elapsedMs: number,
): ExitCode {
  const { records, repeats, cancelled, replaced, failures, error } = tally;
  const rate = records / (elapsedMs / 1000);
  const result = {
    topic,
    records,
    ...((id ?? jobId) !== undefined && { repeats }),
    ...(cancelled > 0 && { cancelled }),
    ...(replaceIn !== undefined && { replaced }),
    failed: failures,
    elapsedMs: Math.round(elapsedMs),
    recordsPerS: rate,
    partitions: tally.partitions(),
  };
  const summary =
    `${formatCountWithNoun(records, 'record')} written to ${topic} in ${durationText(elapsedMs)}, ` +
    `${formatCount(rate)} records/s` +
    (repeats === 0 ? '' : `; ${formatCountWithNoun(repeats, 'repeat')} left out`) +
    (cancelled === 0 ? '' : `, ${formatCount(cancelled)} of a cancelled job`) +
    REPLACED_JOB_STATES.filter((state) => replaced[state] > 0)
      .map((state) => `; replaced ${formatCountWithNoun(replaced[state], `${state} job`)}`)
      .join('');
  // With --receipts, the summary goes to stderr, so that stdout has only receipts.
  if (receipts === true) context.out.note(context.out.json ? JSON.stringify(result) : summary);
  else context.out.result(result, () => summary);
  if (context.signal.aborted && error !== undefined && 'code' in error && error.code === 'CLOSED') {
    const message = `stopped; ${formatCountWithNoun(failures, 'record')} ${failures === 1 ? 'was' : 'were'} not acknowledged and may or may not have been written`;
    throw new CommandError(message, EXIT_CODES.failed, { cause: error });
  }
  if (error !== undefined) {
    if (failures > 0)
      context.out.note(`${formatCountWithNoun(failures, 'record')} failed; the first error:`);
    throw error;
  }
  if (!context.signal.aborted) return EXIT_CODES.ok;
  context.out.note('stopped before the end of the input');
  return EXIT_CODES.failed;
}

/** Counts acknowledged and failed records. */
class ProduceTally {
  /** The number of acknowledged records. */
  records = 0;
  /** The number of records that an earlier send with the same id has written. `records` leaves them out. */
  repeats = 0;
  /** The number of repeats whose id belongs to a cancelled job. */
  cancelled = 0;
  readonly replaced: Record<ReplacedJobState, number> = { waiting: 0, started: 0, finished: 0 };
  failures = 0;
  error: Error | undefined;
  /** The total size of the input lines that were read so far. */
  bytes = 0;
  readonly #onFailure: () => void;
  readonly #partitions = new Map<number, { first: number; last: number; records: number }>();

  constructor(onFailure: () => void) {
    this.#onFailure = onFailure;
  }

  settle(delivery: Delivery): void {
    if (delivery.error !== undefined) {
      this.failures += delivery.recordCount;
      this.error ??= delivery.error;
      this.#onFailure();
      return;
    }
    if (delivery.replaced !== undefined) this.replaced[delivery.replaced]++;
    if (delivery.isCancelled === true) this.cancelled++;
    if (delivery.isRepeat === true) {
      this.repeats++;
      return;
    }
    const { partition, recordCount, baseOffset } = delivery;
    this.records += recordCount;
    const known = this.#partitions.get(partition);
    const last = baseOffset + recordCount - 1;
    if (known === undefined) {
      this.#partitions.set(partition, { first: baseOffset, last, records: recordCount });
    } else {
      known.first = Math.min(known.first, baseOffset);
      known.last = Math.max(known.last, last);
      known.records += recordCount;
    }
  }

  /** Lists, for each partition, the number of records that this command wrote and their first and last offset. */
  partitions(): readonly object[] {
    return [...this.#partitions]
      .toSorted(([a], [b]) => a - b)
      .map(([partition, { first, last, records }]) => ({ partition, first, last, records }));
  }

  progressText(elapsedMs: number): string {
    const rate = this.records / (elapsedMs / 1000);
    return (
      `${bytesText(this.bytes)} read, ${formatCountWithNoun(this.records, 'record')} acknowledged, ` +
      `${formatCount(rate)} records/s`
    );
  }
}
