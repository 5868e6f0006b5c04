/** Helpers for the tests of this package: batches, disks and logs. */
import { brokerId, uuid } from '@relevo/base/ids';
import type { LeaderEpoch, Offset, ProducerEpoch, ProducerId } from '@relevo/base/ids';
import { utf8Encode } from '@relevo/base/bytes';
import type { Disk, LogFields, Logger } from '@relevo/base/ports';
import type { CompactionPassOutcome } from '#compiled/compaction/compaction-pass';
import { LogDirectory, type LogDirectoryOptions } from '#compiled/directory/log-directory';
import { DEFAULT_LOG_CONFIG } from '#compiled/files/log-config';
import type { LogConfig } from '#compiled/files/log-config';
import { LogError } from '#compiled/files/log-error';
import { PartitionLog } from '#compiled/partition/partition-log';
import type { PartitionLogDeps, PartitionLogOptions } from '#compiled/segment/log-types';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { offsetAfterBatchAt, batchSizeAt } from '@relevo/record/batch-header';
import { encodeControlBatch } from '@relevo/record/control-batch';
import { crc32c } from '@relevo/record/crc32c';
import { decodeRecords } from '@relevo/record/records';
import { Prng } from '@relevo/simulation/prng';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import { SimulatedDisk } from '@relevo/simulation/simulated-disk';

export const TOPIC_ID = uuid('AAAAAAAAAAAAAAAAAAAAAA');
export const OTHER_TOPIC_ID = uuid('BBBBBBBBBBBBBBBBBBBBBB');
export const DIRECTORY_ID = uuid('DDDDDDDDDDDDDDDDDDDDDD');
export const DIRECTORY = '/data/orders-0';
export const NOW_MS = 1_700_000_000_000;

export const at = (value: number): Offset => value as Offset;
export const epoch = (value: number): LeaderEpoch => value as LeaderEpoch;

export interface BatchSpec {
  readonly values?: readonly (string | Uint8Array | null)[];
  /** Default: none. */
  readonly keys?: readonly string[];
  readonly count?: number;
  readonly valueBytes?: number;
  readonly timestampMs?: number;
  readonly timestamps?: readonly number[];
  readonly producer?: number;
  readonly producerEpoch?: number;
  readonly sequence?: number;
  readonly isTransactional?: boolean;
  readonly baseOffset?: number;
  readonly leaderEpoch?: number;
}

let salt = 0;

/** Bytes without zeros, different in each call. */
export function value(bytes: number): Uint8Array {
  salt++;
  return Uint8Array.from({ length: bytes }, (_, index) => 1 + ((salt * 31 + index * 7) % 255));
}

export function batch(spec: BatchSpec = {}): Uint8Array {
  const values =
    spec.values ?? Array.from({ length: spec.count ?? 1 }, () => value(spec.valueBytes ?? 20));
  const builder = new BatchBuilder();
  for (const [index, content] of values.entries()) {
    const time = spec.timestamps?.[index] ?? spec.timestampMs ?? NOW_MS;
    builder.append(spec.keys?.[index] ?? null, content, NO_HEADERS, time);
  }
  return builder.build(
    {
      ...(spec.baseOffset === undefined ? {} : { baseOffset: at(spec.baseOffset) }),
      ...(spec.leaderEpoch === undefined ? {} : { leaderEpoch: epoch(spec.leaderEpoch) }),
      ...(spec.producer === undefined
        ? {}
        : {
            producerId: spec.producer as ProducerId,
            producerEpoch: (spec.producerEpoch ?? 0) as ProducerEpoch,
            baseSequence: spec.sequence ?? 0,
            isTransactional: spec.isTransactional ?? false,
          }),
    },
    crc32c,
  );
}

export interface LogLine {
  readonly level: string;
  readonly event: string;
  readonly fields: LogFields;
}

export function recordingLogger(lines: LogLine[] = []): Logger & { readonly lines: LogLine[] } {
  const write =
    (level: string) =>
    (event: string, fields: LogFields = {}): void => {
      lines.push({ level, event, fields });
    };
  return {
    lines,
    debug: write('debug'),
    info: write('info'),
    warn: write('warn'),
    error: write('error'),
    child: () => recordingLogger(lines),
  };
}

export const newDisk = (seed: string | number = 1): SimulatedDisk => {
  const disk = new SimulatedDisk({ prng: new Prng(seed) });
  disk.port().makeDirectory('/data');
  disk.port().syncDirectoryNow('/');
  return disk;
};

export const config = (changes: Partial<LogConfig> = {}): LogConfig => ({
  ...DEFAULT_LOG_CONFIG,
  ...changes,
});

/** Opens a log. By default as after a crash, with nothing known to be synced. */
export function openLog(
  disk: SimulatedDisk | Disk,
  options: Partial<PartitionLogOptions> = {},
  deps: Partial<PartitionLogDeps> = {},
): PartitionLog {
  const port = disk instanceof SimulatedDisk ? disk.port() : disk;
  return PartitionLog.open(
    {
      directory: DIRECTORY,
      topicId: TOPIC_ID,
      config: config(),
      cleanShutdown: false,
      nowMs: NOW_MS,
      ...options,
    },
    { disk: port, crc32c, logger: recordingLogger(), ...deps },
  );
}

/** Opens `/data`. By default without a journal, so that tests can manipulate the logs' own files. */
export function openDirectory(
  disk: SimulatedDisk | Disk,
  changes: Partial<LogDirectoryOptions> = {},
  logger: Logger = recordingLogger(),
): LogDirectory {
  const port = disk instanceof SimulatedDisk ? disk.port() : disk;
  const owner = { brokerId: brokerId(1), clusterId: 'one', newDirectoryId: () => DIRECTORY_ID };
  return LogDirectory.open(
    { root: '/data', ...owner, journalBackedBytesMax: 0, ...changes },
    { disk: port, crc32c, logger, clock: { monotonicMs: () => 0 } },
  );
}

/** All batches of a log from `from` on, in reads of `maxBytes`. */
export async function readAll(
  log: PartitionLog,
  from: number = log.localLogStartOffset,
  maxBytes = 2 ** 20,
  upTo: Offset = log.logEndOffset,
): Promise<Uint8Array[]> {
  const batches: Uint8Array[] = [];
  let next = at(from);
  while (next < upTo) {
    const slice = await log.read(next, maxBytes, upTo, true);
    if (slice.length === 0) break;
    for (let place = 0; place < slice.length;) {
      const size = batchSizeAt(slice, place);
      batches.push(slice.subarray(place, place + size));
      next = offsetAfterBatchAt(slice, place);
      place += size;
    }
  }
  return batches;
}

/** The values in a log, as text, by offset. */
export async function readValues(log: PartitionLog, from?: number): Promise<Map<number, string>> {
  const values = new Map<number, string>();
  for (const bytes of await readAll(log, from)) {
    for (const record of decodeRecords(bytes)) {
      values.set(record.offset, new TextDecoder().decode(record.value ?? utf8Encode('null')));
    }
  }
  return values;
}

/** Appends one batch per value and returns their offsets. */
export const appendValues = (log: PartitionLog, values: readonly string[], leader = 0): number[] =>
  values.map((text) => {
    const result = log.appendAsLeader(batch({ values: [text] }), epoch(leader), NOW_MS);
    return result.baseOffset;
  });

/** Everything is synced, and would count as such after a crash. */
export async function settle(log: PartitionLog): Promise<void> {
  await log.sync();
  await log.advanceRecoveryPoint(log.logEndOffset);
  log.checkpoint().written();
}

interface CompactOptions {
  readonly nowMs?: number;
  readonly stable?: Offset;
  readonly mapBytes?: number;
  readonly dropsTombstones?: boolean;
  /** Called between the pieces. */
  readonly meanwhile?: (piece: number) => void | Promise<void>;
}

/** Undefined: there is nothing to compact. */
export async function compact(
  log: PartitionLog,
  options: CompactOptions = {},
): Promise<CompactionPassOutcome | undefined> {
  await settle(log);
  const { nowMs = NOW_MS, stable = log.logEndOffset, mapBytes = 2 ** 20 } = options;
  const dirt = log.compaction.dirtyRange(stable, nowMs);
  const { dropsTombstones = true } = options;
  if (!dirt.isDue && !(dirt.areTombstonesDue && dropsTombstones)) return undefined;
  const secret = new Uint8Array(16).fill(9);
  const tools = { codecs: simulatedCodecs, secret, mapBytes, nowMs, dropsTombstones };
  const pieces = log.compaction.begin(dirt, tools).run();
  for (let piece = 0; ; piece++) {
    const next = await pieces.next();
    if (next.done === true) return next.value;
    await options.meanwhile?.(piece);
  }
}

export const markerBatch = (
  type: 'commit' | 'abort',
  producer: number,
  producerEpoch = 0,
  coordinatorEpoch = 0,
): Uint8Array =>
  encodeControlBatch(
    { type, coordinatorEpoch },
    {
      producerId: producer as ProducerId,
      producerEpoch: producerEpoch as ProducerEpoch,
      timestampMs: NOW_MS,
    },
    crc32c,
  );

/** Kind and message of the LogError that `run` throws. */
export const messageOf = (run: () => unknown): string => {
  try {
    run();
    return 'no error';
  } catch (error) {
    const { kind, message } = error as LogError;
    return `${kind}: ${message}`;
  }
};

/** The kind of the LogError that `run` throws, or `no error`. */
export const kindOf = (run: () => unknown): string => {
  try {
    run();
    return 'no error';
  } catch (error) {
    if (!(error instanceof LogError)) throw error;
    return error.kind;
  }
};
