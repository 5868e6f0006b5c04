/** A drill tests a backup: it restores the backup to a temporary broker, and reads every partition in full. */
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import { Semaphore } from '@relevo/base/semaphore';
import type { RestoredPointTopic, RestorePoint } from '@relevo/client';
import { readBatchHeader } from '@relevo/record/batch-header';
import { batchesOf } from '@relevo/record/validate';
import { CommandError, EXIT_CODES } from '../exit-codes.ts';
import { bytesText, formatCountWithNoun } from '../units.ts';
import type { ScratchBroker } from './scratch-broker.ts';

export interface RestoreDrillReport {
  readonly point: RestorePoint;
  /** How long the restore took, until all partitions could serve clients. */
  readonly restoreMs: number;
  readonly readMs: number;
  readonly topics: readonly DrilledTopic[];
  readonly warnings: readonly string[];
}

interface DrilledTopic extends Pick<RestoredPointTopic, 'topic' | 'partitions' | 'isInternal'> {
  /** The number of records read from the restored topic, including those of aborted transactions. */
  records: number;
  bytes: number;
}

const PARTITIONS_AT_ONCE = 8;
const READ = { leaderEpoch: -1, maxBytes: 1024 * 1024, atLeastOne: true };
const READ_ATTEMPTS_MAX = 300;
const RETRY_MS = 100;
/** Matches the warnings that a restore gives only because the drill has a single broker. */
const OF_ONE_BROKER = /fewer replicas|rack\(s\)/;

/** Restores a backup and reads all its records. Rejects at the first partition that cannot be loaded or read. */
export async function runRestoreDrill(
  broker: ScratchBroker,
  id: string,
  show: (part: number, text: string) => void,
): Promise<RestoreDrillReport> {
  const { admin, node, signal } = broker;
  const startMs = performance.now();
  const {
    point,
    topics: restored,
    warnings,
  } = await admin.backups.restoreCluster(id, {
    signal,
    onProgress: ({ partitions, restoringPartitions, problems }) => {
      // Give up if the disk is full or the restore reports a problem. Otherwise this command would
      // hang, because the broker retries a failing restore forever.
      if (node.unready('disk') === undefined && node.unready() !== undefined)
        throw new CommandError(
          `${node.unready()}; set TMPDIR to a larger disk`,
          EXIT_CODES.unavailable,
        );
      const [problem] = [...problems, ...node.warnings()];
      if (problem !== undefined) throw new CommandError(problem);
      const loaded = partitions - restoringPartitions;
      show(loaded / (partitions || 1), `${formatCountWithNoun(loaded, 'partition')} loaded`);
    },
  });
  const restoredMs = performance.now();

  const slots = new Semaphore(PARTITIONS_AT_ONCE);
  let readBytes = 0;
  const readTopic = async (one: RestoredPointTopic): Promise<DrilledTopic> => {
    const { topic, partitions, isInternal } = one;
    const sums = { topic, partitions, isInternal, records: 0, bytes: 0 };
    const read = async (partition: number): Promise<void> => {
      for await (const { records, bytes } of readPartition(broker, one, partition)) {
        sums.records += records;
        sums.bytes += bytes;
        readBytes += bytes;
        show(Math.min(1, readBytes / point.bytes), `${bytesText(readBytes)} read`);
      }
    };
    await Promise.all(Array.from({ length: partitions }, (_, at) => slots.run(() => read(at))));
    return sums;
  };
  return {
    point,
    topics: await Promise.all(restored.map(readTopic)),
    restoreMs: Math.round(restoredMs - startMs),
    readMs: Math.round(performance.now() - restoredMs),
    warnings: warnings.filter((warning) => !OF_ONE_BROKER.test(warning)),
  };
}

/** Reads the broker's log directly. A consumer would be slowed by restored quotas, and would retry corrupt data. */
async function* readPartition(
  { partitions, signal }: ScratchBroker,
  { topic, topicId }: RestoredPointTopic,
  partition: number,
): AsyncGenerator<Pick<DrilledTopic, 'records' | 'bytes'>> {
  const address = { topicId, partition };
  let led = partitions.led(address);
  // Wait until this broker leads the partition: a restore can finish before empty partitions have a
  // leader.
  for (let attempts = 0; led === undefined; led = partitions.led(address)) {
    if (++attempts === READ_ATTEMPTS_MAX)
      throw new CommandError(`${topic}-${partition} has no leader after the restore`);
    await sleep(RETRY_MS, undefined, { signal });
  }
  const { logStartOffset, logEndOffset } = led;
  for (let offset = logStartOffset, attempts = 0; offset < logEndOffset;) {
    // Yield to the event loop, so that the broker's heartbeats and the Ctrl-C handler can run.
    await setImmediate(undefined, { signal });
    const read = await partitions.read(address, { ...READ, offset });
    if (read.kind === 'refused' && read.isOfStore) throw new CommandError(read.message);
    if (read.kind !== 'records' || read.batches.length === 0) {
      const why = read.kind === 'refused' ? read.message : `it should end at ${logEndOffset}`;
      if (++attempts === READ_ATTEMPTS_MAX)
        throw new CommandError(`${topic}-${partition} cannot be read at offset ${offset}: ${why}`);
      await sleep(RETRY_MS);
      continue;
    }
    attempts = 0;
    let records = 0;
    for (const { at } of batchesOf(read.batches)) {
      const { isControl, recordCount, nextOffset } = readBatchHeader(read.batches, at);
      // Count only records from `offset` on: the log start offset may be inside the first batch.
      if (!isControl) records += Math.min(recordCount, nextOffset - offset);
      offset = nextOffset;
    }
    yield { records, bytes: read.batches.length };
  }
}
