/**
 * `relevo log dump` and `relevo log verify` read a data directory while no broker runs on it.
 * `relevo log accept-loss` makes a log usable again after a failed write, accepting that records may be lost.
 */
import { existsSync } from 'node:fs';
import { basename, dirname, relative, resolve, sep } from 'node:path';
import { Command } from 'commander';
import { errorMessageOf } from '@relevo/base/errors';
import { DiskError } from '@relevo/base/ports';
import type { Disk } from '@relevo/base/ports';
import { readAbortedTransactionEntries } from '@relevo/log/producers/aborted-files';
import { acceptLogDataLoss } from '@relevo/log/tools/accept-loss';
import type { AcceptedLogDataLoss } from '@relevo/log/tools/accept-loss';
import { PartitionDirectoryNamer } from '@relevo/log/files/partition-directory-namer';
import {
  DURABLE_LOGS_FILE,
  lostLogs,
  readDurableLogEntry,
} from '@relevo/log/directory/durable-log-registry';
import { overlayJournalOnDisk } from '@relevo/log/tools/journal-view';
import type { JournalOverlaidDisk } from '@relevo/log/tools/journal-view';
import {
  CLEAN_SHUTDOWN_FILE,
  LOG_SUFFIX,
  META_PROPERTIES_FILE,
  QUORUM_DIRECTORY,
  RECOVERY_POINTS_FILE,
  offsetFileName,
  parsePartitionName,
} from '@relevo/log/files/file-names';
import { formatOffsetRangeList } from '@relevo/log/repair/offset-ranges';
import { partitionOfDirectory, isPartitionDirectory } from '@relevo/log/files/partition-directory';
import { LogError } from '@relevo/log/files/log-error';
import { decodeTransactionMarkerAt } from '@relevo/log/segment/markers';
import type { TransactionMarker } from '@relevo/log/segment/markers';
import {
  requiredOffsetRangeOf,
  recordedLogFailure,
  verificationReportForMissingLog,
  listSegmentBaseOffsets,
  readSegmentFileBatches,
  verifyLog,
} from '@relevo/log/tools/verify-log';
import type {
  LogVerificationFinding,
  LogVerificationReport,
  SegmentFileBatch,
} from '@relevo/log/tools/verify-log';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import { decompressRecords } from '@relevo/record/records';
import { MetadataBatchCodec } from '@relevo/rpc/gen/cluster/metadata-records';
import { SystemClock } from '@relevo/runtime/clock';
import { compressionCodecs } from '@relevo/runtime/compression';
import { crc32c } from '@relevo/runtime/crc32c';
import { systemDisk } from '@relevo/runtime/windows-disk';
import { dryRunStart } from '@relevo/server/start-dry-run';
import {
  commandAction,
  integerOptionParser,
  withClusterConnectionOptions,
  withOutputOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { CommandError, EXIT_CODES, type ExitCode } from '../exit-codes.ts';
import { formatTable } from '../cli-output.ts';
import { refuseTimeAsOffset } from '../position.ts';
import { printLogDirs } from './log-dirs.ts';
import { recordJson } from '../record-json.ts';
import { bytesText, formatCount, formatCountWithNoun } from '../units.ts';

/** How many directory levels are searched for logs. */
const DEPTH_MAX = 3;

/** Paths of a `Disk` have slashes, also on Windows. */
const diskPath = (path: string): string => resolve(path).replaceAll(sep, '/');
const join = (directory: string, name: string): string => `${directory.replace(/\/$/, '')}/${name}`;

export function logCommand(host: ProcessHost): Command {
  const log = new Command('log').description(
    'Inspect or repair the logs of a data directory while no broker runs on it; "dirs" asks running brokers.',
  );
  withOutputOptions(
    log
      .command('dump <dir>')
      .description('show the batches of a log, or of all logs in a data directory')
      .option('-r, --records', 'show the records too')
      .option('--aborted', 'show the index of aborted transactions instead of the batches')
      .option(
        '--from <offset>',
        'start at this offset',
        integerOptionParser(0, Number.MAX_SAFE_INTEGER),
        0,
      )
      .option('-n, --max <n>', 'at most this many batches per log', integerOptionParser(1, 2 ** 31))
      .action(commandAction(host, dump)),
  );
  withOutputOptions(
    log
      .command('verify <dir>')
      .description('check every checksum, offset, index and epoch; exit code 1 if there is damage')
      .action(commandAction(host, verify)),
  );
  withClusterConnectionOptions(
    log
      .command('dirs [topic...]')
      .description('show the sizes of the logs on each running broker, largest first')
      .action(commandAction(host, printLogDirs)),
  );
  withOutputOptions(
    log
      .command('accept-loss <dir> <log...>')
      .description(
        'make offline logs usable again; everything from the first damaged record on is deleted. ' +
          'Only if no other replica has the records',
      )
      .action(commandAction(host, accept)),
  );
  return log;
}

// ------------------------------------------------------------------------------------ accept-loss

/** Runs `log accept-loss`, which makes offline logs usable again. It fails if any named log is not offline. */
async function accept(
  context: CommandContext,
  directory: string,
  logs: readonly string[],
): Promise<ExitCode> {
  const disk = systemDisk();
  const root = diskPath(directory);
  if (!existsSync(root)) throw new CommandError(`${directory} does not exist`);
  const done: AcceptedLogDataLoss[] = [];
  let lock: { release(): void } | undefined;
  try {
    lock = disk.lock(root);
    done.push(...acceptLogDataLoss(disk, root, logs));
  } catch (error) {
    if (!(error instanceof LogError || error instanceof DiskError)) throw error;
    throw new CommandError(error.message);
  } finally {
    lock?.release();
  }
  const accepted = done.map((log) => {
    const { brokenAt, records } = reportOn({ path: log.directory, disk, lacksEntries: false });
    return { ...log, records, ...(brokenAt !== undefined && { brokenAt }) };
  });
  context.out.result({ accepted }, () => {
    const lines = accepted.map((log) => `${log.name}: loss accepted. ${nextStartText(log)}`);
    const isDeleting = accepted.some(({ brokenAt }) => brokenAt !== undefined);
    if (isDeleting) lines.push(`to keep a copy of these records, back up ${directory} now`);
    return lines.join('\n');
  });
  return EXIT_CODES.ok;
}

/** Tells the user, after `log accept-loss`, what the broker will do with the log when it next starts. */
function nextStartText({
  brokenAt,
  records,
}: Pick<LogVerificationReport, 'brokenAt' | 'records'>): string {
  if (brokenAt !== undefined) {
    return `At its next start, the broker deletes ALL records from offset ${brokenAt} on: the log is damaged there`;
  }
  return records === 0
    ? 'No records are left. The broker continues with an empty log'
    : 'All batches in it are intact. The broker opens it at its next start';
}

// ---------------------------------------------------------------------------------------- finding

interface FoundLog {
  /**
   * The log's directory. Read it through `disk`: a new log may have no real directory yet, because
   * its records are still only in the broker's shared write-ahead journal.
   */
  readonly path: string;
  readonly disk: Disk;
  readonly lacksEntries: boolean;
}

interface Found {
  readonly logs: readonly FoundLog[];
  /** Reports on the partition logs that are missing from their data directory. */
  readonly lost: readonly LogVerificationReport[];
  /** The data directories at or below the given one. */
  readonly roots: readonly string[];
}

/** The logs in `directory`: the directory itself, or those below it. */
function findLogs(nodeDisk: Disk, directory: string): Found {
  const found: FoundLog[] = [];
  const lost: LogVerificationReport[] = [];
  const roots: string[] = [];
  const look = (path: string, depth: number, around: JournalOverlaidDisk): void => {
    const entries = around.disk.list(path);
    const name = basename(path);
    const isNamedSo = name === QUORUM_DIRECTORY || isPartitionDirectory(name);
    // Check the contents too: a data directory such as `broker-1` is named like a partition's
    // directory.
    if (
      isNamedSo &&
      (listSegmentBaseOffsets(around.disk, path).length > 0 || entries.some(isMetadata))
    ) {
      found.push({ path, disk: around.disk, lacksEntries: around.damaged.has(path) });
      return;
    }
    const view = overlayJournalOnDisk(around.disk, path);
    if (entries.some(isKeptForAllLogs)) {
      roots.push(path);
      lost.push(
        ...lostLogs(view.disk, path).map((each) => verificationReportForMissingLog(path, each)),
      );
    }
    if (depth === DEPTH_MAX) return;
    for (const entry of view.disk.list(path)) {
      if (entry.directory) look(join(path, entry.name), depth + 1, view);
    }
  };
  try {
    const root = directoryMeant(nodeDisk, diskPath(directory));
    const around = viewAround(nodeDisk, root);
    if (!around.disk.exists(root)) throw new CommandError(`${directory} does not exist`);
    look(root, 0, around);
  } catch (error) {
    if (error instanceof CommandError) throw error;
    throw new CommandError(`cannot read the logs in ${directory}: ${errorMessageOf(error)}`);
  }
  if (found.length + lost.length + roots.length > 0) return { logs: found, lost, roots };
  throw new CommandError(
    `there is no log in ${directory}; give a data directory, or one partition such as data/orders-0`,
  );
}

/**
 * Resolves a path such as `data/orders-0` to the partition's actual directory. That directory can
 * have another name, for example if the topics `orders` and `Orders` both exist.
 */
function directoryMeant(disk: Disk, path: string): string {
  const [root, log] = [dirname(path), parsePartitionName(basename(path))];
  if (log === undefined || !disk.exists(join(root, META_PROPERTIES_FILE))) return path;
  const journalBacked = overlayJournalOnDisk(disk, root).disk;
  return join(root, new PartitionDirectoryNamer(journalBacked, root).of(log));
}

/**
 * If `path` is a partition's directory, returns a view of the disk in which logs also contain the
 * records that are still only in the broker's shared write-ahead journal.
 */
function viewAround(disk: Disk, path: string): JournalOverlaidDisk {
  const isLog = isPartitionDirectory(basename(path)) && disk.exists(dirname(path));
  return isLog ? overlayJournalOnDisk(disk, dirname(path)) : { disk, damaged: new Set() };
}

const isKeptForAllLogs = ({ name }: { readonly name: string }): boolean =>
  [META_PROPERTIES_FILE, DURABLE_LOGS_FILE, RECOVERY_POINTS_FILE, 'incarnations'].includes(name);

const isMetadata = ({ name }: { readonly name: string }): boolean => name === 'partition.metadata';

// ----------------------------------------------------------------------------------------- verify

async function verify(context: CommandContext, directory: string): Promise<ExitCode> {
  const { out } = context;
  const { logs, lost, roots } = findLogs(systemDisk(), directory);
  warnOfBroker(context, logs);
  const checked: LogVerificationReport[] = [...lost];
  for (const { path, disk, lacksEntries } of logs) {
    out.progress(
      `${checked.length - lost.length} of ${formatCountWithNoun(logs.length, 'log')}: ${path}`,
    );
    checked.push(reportOn({ path, disk, lacksEntries }));
    // Lets Ctrl-C be handled.
    await new Promise((turn) => setImmediate(turn));
    context.signal.throwIfAborted();
  }
  const { reports, findings } = await withStartFindings(checked, roots);
  out.progressDone();
  const damages = damagesIn(reports, findings);
  out.result({ damages, logs: reports, findings }, () => verifyText(reports, findings, directory));
  return damages === 0 ? EXIT_CODES.ok : EXIT_CODES.failed;
}

/**
 * Simulates a broker start, and adds the problems found to the reports of the affected logs.
 * Problems that belong to no particular log are returned as `findings`.
 */
async function withStartFindings(
  checked: readonly LogVerificationReport[],
  roots: readonly string[],
): Promise<{
  readonly reports: LogVerificationReport[];
  readonly findings: LogVerificationFinding[];
}> {
  const deps = { disk: systemDisk(), crc32c, clock: new SystemClock() };
  const reports = new Map(checked.map((report) => [report.directory, report]));
  const isIntact = (path: string): boolean => reports.get(path)?.damages === 0;
  const parents = checked.map(({ directory }) => dirname(directory));
  const around = parents.filter((path) => existsSync(join(path, META_PROPERTIES_FILE)));
  const findings: LogVerificationFinding[] = [];
  for (const root of new Set([...roots, ...around])) {
    for (const finding of await dryRunStart(root, isIntact, deps)) {
      const report = reports.get(finding.path);
      if (report?.damages === 0) {
        reports.set(finding.path, {
          ...report,
          damages: 1,
          findings: [...report.findings, finding],
        });
      } else if (report === undefined && roots.includes(root)) findings.push(finding);
    }
  }
  return { reports: [...reports.values()], findings };
}

const damagesIn = (
  reports: readonly LogVerificationReport[],
  findings: readonly LogVerificationFinding[],
): number =>
  reports.reduce((sum, report) => sum + report.damages, 0) +
  findings.filter(({ severity }) => severity === 'damage').length;

const reportOn = ({ path, disk, lacksEntries }: FoundLog): LogVerificationReport =>
  verifyLog(
    {
      directory: path,
      known: requiredOffsetRangeOf(disk, path),
      noted: readDurableLogEntry(disk, path),
      failure: recordedLogFailure(disk, path),
      lacksEntries,
      cleanShutdown: existsSync(join(dirname(path), CLEAN_SHUTDOWN_FILE)),
    },
    { disk, crc32c },
  );

/** Warns if a broker may be running on these logs, because a batch that it is still writing looks corrupt. */
function warnOfBroker({ out }: CommandContext, logs: readonly FoundLog[]): void {
  const locked = logs
    .map(({ path }) => join(dirname(path), '.lock'))
    .find((path) => existsSync(path));
  if (locked === undefined) return;
  out.note(`${locked} exists: if a broker runs on this directory, stop it first`);
}

function verifyText(
  reports: readonly LogVerificationReport[],
  ofDirectories: readonly LogVerificationFinding[],
  directory: string,
): string {
  const rows = reports.map((report) => [
    nameIn(directory, report.directory),
    `${report.startOffset} to ${report.endOffset}`,
    report.segments,
    formatCount(report.batches),
    formatCount(report.records),
    bytesText(report.bytes),
    report.latestEpoch,
    stateOf(report),
  ]);
  const head = ['log', 'offsets', 'segments', 'batches', 'records', 'size', 'epoch', 'state'];
  const findings = reports.flatMap((report) => [
    ...report.findings.map(findingText),
    ...moreText(report),
    ...(report.unreadable.length > 0
      ? [
          `${nameIn(directory, report.directory)}: offsets ${formatOffsetRangeList(report.unreadable)} cannot be read`,
        ]
      : []),
  ]);
  findings.push(...ofDirectories.map(findingText));
  const accepted = reports
    .filter(({ isLossAccepted }) => isLossAccepted)
    .map((report) => {
      const name = nameIn(directory, report.directory);
      return `${name}: the loss was accepted. ${nextStartText(report)}`;
    });
  const others = reports.filter(({ isLossAccepted }) => !isLossAccepted);
  const damages = damagesIn(others, ofDirectories);
  if (others.length + damages === 0)
    return [formatTable(head, rows), ...findings, ...accepted].join('\n');
  const damaged = [
    ...others.filter((report) => report.damages > 0).map((report) => report.directory),
    ...ofDirectories.filter(({ severity }) => severity === 'damage').map(({ path }) => path),
  ];
  const verdict =
    damages === 0
      ? `${formatCountWithNoun(others.length, 'log')} ok`
      : `${formatCountWithNoun(damages, 'error')} found; ${[...new Set(damaged.map(adviceFor))].join('. Also: ')}`;
  return [formatTable(head, rows), ...findings, ...accepted, verdict].join('\n');
}

function adviceFor(path: string): string {
  if (basename(path) === QUORUM_DIRECTORY) {
    return (
      'start the broker: it copies the quorum log from the other voters. The only voter of a cluster does not ' +
      'start: restore its data directory, or start it once with --force-new-cluster'
    );
  }
  if (!isPartitionDirectory(basename(path)) || existsSync(join(path, 'incarnations'))) {
    return 'restore the files of the data directory, or start the broker: its log says what to do';
  }
  return (
    'start the broker: it repairs or copies a damaged log from another in-sync replica. If there is none, the ' +
    'partition stays offline and nothing more is lost. Then restore the directory, for example from a backup, ' +
    'or accept that records are lost with relevo log accept-loss'
  );
}

function stateOf({ damages, isLossAccepted }: LogVerificationReport): string {
  if (damages === 0) return 'ok';
  return isLossAccepted ? 'loss accepted' : formatCountWithNoun(damages, 'error');
}

const findingText = ({ severity, path, position, message }: LogVerificationFinding): string =>
  `${severity}: ${path}${position === undefined ? '' : ` at byte ${position}`}: ${message}`;

function moreText(report: LogVerificationReport): string[] {
  const listed = report.findings.filter(({ severity }) => severity === 'damage').length;
  const more = report.damages - listed;
  return more > 0 ? [`damage: ${report.directory}: and ${formatCount(more)} more`] : [];
}

const nameIn = (directory: string, path: string): string =>
  relative(resolve(directory), path).replace(/^\.\.[\\/]/, '') || basename(path);

// ------------------------------------------------------------------------------------------- dump

interface DumpOptions {
  readonly records?: boolean;
  readonly aborted?: boolean;
  readonly from: number;
  readonly max?: number;
}

async function dump(
  context: CommandContext,
  directory: string,
  options: DumpOptions,
): Promise<ExitCode> {
  const { out } = context;
  const { logs } = findLogs(systemDisk(), directory);
  await refuseTimeAsOffset(
    options.from,
    // It is enough to know which logs reach that offset.
    () =>
      logs.map(({ path, disk }) =>
        batchesOf(disk, path, options.from).next().done ? 0 : Infinity,
      ),
    () => '--from takes no time here: leave it out to see the times of all batches',
  );
  let damages = 0;
  for (const { path, disk } of logs) {
    const log = nameIn(directory, path);
    if (!out.json) out.line(`log ${log}`);
    if (options.aborted === true) {
      showAborted(context, log, readAbortedTransactionEntries(disk, path), options);
      continue;
    }
    let left = options.max ?? Infinity;
    for (const item of batchesOf(disk, path, options.from)) {
      if (left === 0 || !out.open) break;
      context.signal.throwIfAborted();
      left--;
      if ('header' in item) {
        const records = options.records === true ? await recordsOf(disk, path, item) : undefined;
        showBatch(context, log, item, records);
      } else showEnd(context, log, item);
      if ('header' in item ? item.error !== undefined : true) damages++;
    }
  }
  return damages === 0 ? EXIT_CODES.ok : EXIT_CODES.failed;
}

function showAborted(
  { out }: CommandContext,
  log: string,
  entries: ReturnType<typeof readAbortedTransactionEntries>,
  { from, max = Infinity }: DumpOptions,
): void {
  let left = max;
  for (const entry of entries) {
    const { file, producerId, firstOffset, lastOffset, lastStableOffset } = entry;
    if (lastOffset < from) continue;
    if (left-- === 0 || !out.open) return;
    const text =
      `offsets ${firstOffset} to ${lastOffset}  producer ${producerId}  aborted  ` +
      `last stable offset ${lastStableOffset}  in ${file}`;
    out.line(out.json ? JSON.stringify({ log, ...entry }) : text);
  }
}

const markerIn = ({ header, bytes, error }: SegmentFileBatch): TransactionMarker | undefined =>
  error === undefined ? decodeTransactionMarkerAt(header, bytes) : undefined;

interface BadEnd {
  readonly path: string;
  readonly position: number;
  readonly message: string;
}

/** Yields a log's batches from the offset `from` on, and a `BadEnd` for each segment with an unreadable tail. */
function* batchesOf(disk: Disk, path: string, from: number): Generator<SegmentFileBatch | BadEnd> {
  const bases = listSegmentBaseOffsets(disk, path);
  const first = Math.max(
    0,
    bases.findLastIndex((base) => base <= from),
  );
  for (const base of bases.slice(first)) {
    const file = disk.open(`${path}/${offsetFileName(base, LOG_SUFFIX)}`, 'readOnly');
    try {
      const batches = readSegmentFileBatches(file, crc32c);
      let next = batches.next();
      for (; next.done !== true; next = batches.next()) {
        if (next.value.header.nextOffset > from) yield next.value;
      }
      const { position, error } = next.value;
      if (error !== undefined) yield { path: file.path, position, message: error.message };
    } finally {
      file.close();
    }
  }
}

type JsonRecord = Readonly<Record<string, unknown>>;

/** Prints one batch for `log dump`, with its `records` if they were asked for. */
function showBatch(
  { out }: CommandContext,
  log: string,
  batch: SegmentFileBatch,
  records: readonly JsonRecord[] | undefined,
): void {
  const { header, error } = batch;
  if (out.json) {
    out.line(JSON.stringify({ ...batchJson(log, batch), ...(records && { records }) }));
    return;
  }
  const producer =
    header.producerId < 0
      ? ''
      : `  producer ${header.producerId}/${header.producerEpoch} sequence ${header.baseSequence}`;
  const marker = markerIn(batch);
  const kinds = [
    header.isControl ? 'control' : '',
    header.isTransactional ? 'transactional' : '',
    marker === undefined ? '' : `${marker.result} (coordinator epoch ${marker.coordinatorEpoch})`,
    header.compression === 'none' ? '' : header.compression,
  ].filter((kind) => kind !== '');
  out.line(
    `offsets ${header.baseOffset} to ${header.lastOffset}  ${formatCountWithNoun(header.recordCount, 'record')}  ` +
      `epoch ${header.partitionLeaderEpoch}  time ${header.maxTimestamp}` +
      `${producer}${kinds.map((kind) => `  ${kind}`).join('')}  ` +
      `${header.sizeInBytes} bytes at ${batch.position} of ${basename(batch.path)}  ` +
      (error === undefined ? 'crc ok' : `DAMAGED: ${error.message}`),
  );
  for (const record of records ?? []) out.line(`  ${JSON.stringify(record)}`);
}

const batchJson = (log: string, batch: SegmentFileBatch): Readonly<Record<string, unknown>> => {
  const { header, error } = batch;
  return {
    log,
    file: basename(batch.path),
    position: batch.position,
    sizeBytes: header.sizeInBytes,
    baseOffset: header.baseOffset,
    lastOffset: header.lastOffset,
    recordCount: header.recordCount,
    leaderEpoch: header.partitionLeaderEpoch,
    baseTimestampMs: header.baseTimestamp,
    maxTimestampMs: header.maxTimestamp,
    timestampType: header.timestampType,
    compression: header.compression,
    producerId: header.producerId,
    producerEpoch: header.producerEpoch,
    baseSequence: header.baseSequence,
    isTransactional: header.isTransactional,
    isControl: header.isControl,
    marker: markerIn(batch),
    crc: header.crc,
    error: error?.message ?? null,
  };
};

/** The records of a batch; none if it is damaged. */
async function recordsOf(
  disk: Disk,
  path: string,
  { bytes, error }: SegmentFileBatch,
): Promise<JsonRecord[]> {
  if (error !== undefined) return [];
  const name = basename(path);
  const found = partitionOfDirectory(disk, dirname(path), name);
  const { topic, partition } = found ?? { topic: name, partition: 0 };
  const records = await decompressRecords(bytes, 0, compressionCodecs, DECOMPRESSED_BYTES_MAX);
  // In the metadata log, a key that starts with 0 marks the controller's records.
  for (const { key, value } of name === QUORUM_DIRECTORY ? records : [])
    if (key?.[0] === 0 && value !== null) maskMirrors(value);
  return records.map(({ offset, timestamp, key, value, headers }) =>
    recordJson({ topic, partition, offset, timestamp, key, value, headers }),
  );
}

/** Overwrites the mirror definitions in a metadata log entry with zeros, in place, as they contain credentials. */
function maskMirrors(entry: Uint8Array): void {
  for (const { record } of MetadataBatchCodec.decode(entry).records)
    if (record.case === 'mirrorEntry') record.value.definition.fill(0);
}

function showEnd({ out }: CommandContext, log: string, end: BadEnd): void {
  const { path, position, message } = end;
  if (out.json) out.line(JSON.stringify({ log, file: basename(path), position, error: message }));
  else out.line(`${basename(path)} has no valid batch from byte ${position} on: ${message}`);
}
