/** The rules of a log for transactional batches and markers, and its index of aborted transactions. */
import { describe, expect, test } from 'vitest';
import type { NewTransactionMarker } from '#compiled/segment/markers';
import type { PartitionLog } from '#compiled/partition/partition-log';
import { verifyLog } from '#compiled/tools/verify-log';
import { readBatchHeader } from '@relevo/record/batch-header';
import { crc32c } from '@relevo/record/crc32c';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import {
  DIRECTORY,
  NOW_MS,
  at,
  batch,
  compact,
  config,
  epoch,
  kindOf,
  markerBatch,
  newDisk,
  openLog,
  readAll,
  recordingLogger,
} from './support.ts';
import type { BatchSpec } from './support.ts';

const DAY_MS = 86_400_000;
const INDEX = `${DIRECTORY}/00000000000000000000.txnindex`;

const send = (log: PartitionLog, spec: BatchSpec = {}): string =>
  log.appendAsLeader(
    batch({ producer: 7, isTransactional: true, keys: ['a'], ...spec }),
    epoch(0),
    NOW_MS,
  ).kind;

function end(log: PartitionLog, changes: Partial<NewTransactionMarker> = {}): string {
  const marker: NewTransactionMarker = {
    producerId: 7,
    producerEpoch: 1,
    result: 'commit',
    coordinatorEpoch: 3,
    transactionVersion: 2,
    ...changes,
  };
  const { result, producerId, producerEpoch, coordinatorEpoch } = marker;
  const bytes = markerBatch(result, producerId, producerEpoch, coordinatorEpoch);
  return (log.producers.checkMarker(marker) ?? log.appendAsLeader(bytes, epoch(0), NOW_MS)).kind;
}

const stableOf = (log: PartitionLog): number => log.transactions.lastStableOffset(log.logEndOffset);

describe('a marker', () => {
  test('of version 2 fences late batches, and its repeat does not end the next transaction', async () => {
    const disk = newDisk();
    const before = openLog(disk);
    send(before);
    end(before);
    await before.close();
    const log = openLog(disk, { cleanShutdown: true });
    expect(kindOf(() => send(log, { sequence: 1 }))).toBe('oldProducerEpoch');
    expect(kindOf(() => send(log, { producerEpoch: 1, sequence: 1 }))).toBe('outOfOrderSequence');
    send(log, { producerEpoch: 1 });
    expect(end(log, { coordinatorEpoch: 4 })).toBe('duplicate');
    expect(kindOf(() => end(log, { result: 'abort' }))).toBe('oldProducerEpoch');
    expect(kindOf(() => end(log, { producerEpoch: 2, coordinatorEpoch: 2 }))).toBe(
      'oldCoordinator',
    );
    expect(stableOf(log)).toBe(2);
  });

  test('of version 1 keeps the sequence, and a new coordinator fences the old one', () => {
    const log = openLog(newDisk());
    const old = { transactionVersion: 1, producerEpoch: 0 };
    send(log);
    expect([end(log, old), end(log, old), send(log)]).toEqual([
      'appended',
      'duplicate',
      'duplicate',
    ]);
    expect(end(log, { ...old, coordinatorEpoch: 4 })).toBe('appended');
    send(log, { sequence: 1 });
    expect(kindOf(() => end(log, old))).toBe('oldCoordinator');
    expect(end(log, { ...old, result: 'abort', coordinatorEpoch: -1 })).toBe('appended');
    expect(kindOf(() => end(log, old))).toBe('oldCoordinator');
  });

  test('is appended whatever max.message.bytes is', () => {
    expect(end(openLog(newDisk(), { config: config({ maxMessageBytes: 70 }) }))).toBe('appended');
  });
});

test('an open transaction takes no batch of another kind or epoch', () => {
  const log = openLog(newDisk());
  send(log);
  expect(kindOf(() => send(log, { sequence: 1, isTransactional: false }))).toBe('inTransaction');
  expect(kindOf(() => send(log, { producerEpoch: 1 }))).toBe('mustWait');
  expect(log.logEndOffset).toBe(1);
});

test('a producer expires a day after its marker, and never in a transaction', () => {
  let nowMs = 0;
  const log = openLog(newDisk(), {}, { clock: { monotonicMs: () => nowMs } });
  const knownAfter = (days: number): number[] => {
    nowMs += days * DAY_MS;
    log.applyRetention(NOW_MS, at(0));
    return log.producers.entries().map(({ producerId }) => producerId);
  };
  send(log);
  send(log, { producer: 8, isTransactional: false });
  expect(knownAfter(5)).toEqual([7]);
  end(log);
  expect([knownAfter(0.9), knownAfter(0.2)]).toEqual([[7], []]);
});

describe('the index of aborted transactions', () => {
  async function closedAfter(result: 'commit' | 'abort'): Promise<SimulatedDisk> {
    const disk = newDisk();
    const log = openLog(disk);
    send(log, { producer: 8 });
    send(log);
    end(log, { result });
    await log.close();
    return disk;
  }
  const findings = (disk: SimulatedDisk): string[] =>
    verifyLog({ directory: DIRECTORY }, { disk: disk.port(), crc32c }).findings.map(
      ({ path }) => path,
    );

  test('has Kafka’s format, and no file if nothing was aborted', async () => {
    const disk = await closedAfter('abort');
    const fields = [7, 1, 2, 0].flatMap((field) => [0, 0, 0, 0, 0, 0, 0, field]);
    expect([...disk.contents(INDEX)]).toEqual([0, 0, ...fields]);
    const logger = recordingLogger();
    openLog(disk, { cleanShutdown: true }, { logger });
    expect(logger.lines).toEqual([]);
    expect((await closedAfter('commit')).port().exists(INDEX)).toBe(false);
  });

  test('is reported and rebuilt if it is damaged', async () => {
    const disk = await closedAfter('abort');
    disk.flipBit(INDEX, 9, 0);
    expect(findings(disk)).toEqual([INDEX]);
    const { aborted } = openLog(disk, { cleanShutdown: true }).transactions;
    expect(aborted.between(0, 3)).toEqual([{ producerId: 7, firstOffset: 1, lastOffset: 2 }]);
    expect(findings(disk)).toEqual([]);
  });

  test('is not rebuilt from an abort marker that a flipped bit has made a commit', async () => {
    const disk = await closedAfter('abort');
    const segment = INDEX.replace('.txnindex', '.log');
    disk.port().remove(INDEX);
    disk.flipBit(segment, disk.contents(segment).length - 9, 0);
    expect(kindOf(() => openLog(disk, { cleanShutdown: true }))).toBe('corrupt');
  });
});

test('compaction removes aborted records at once, and unused markers when all replicas have had them', async () => {
  const disk = newDisk();
  const settings = config({ segmentBytes: 900, isCompacted: true, minCleanableDirtyRatio: 0 });
  const log = openLog(disk, { config: settings });
  for (const [producerEpoch, result] of (
    ['commit', 'commit', 'abort', 'abort'] as const
  ).entries()) {
    send(log, { producerEpoch });
    end(log, { producerEpoch: producerEpoch + 1, result });
  }
  send(log, { producer: 8, valueBytes: 800 });
  const left = async (days: number, dropsTombstones = true): Promise<number[]> => {
    await compact(log, { nowMs: NOW_MS + days * DAY_MS, dropsTombstones });
    return (await readAll(log)).map((bytes) => readBatchHeader(bytes).baseOffset);
  };
  expect(await left(0)).toEqual([1, 2, 3, 5, 7, 8]);
  expect(disk.port().exists(INDEX)).toBe(false);
  end(log, { producerId: 8, result: 'abort' });
  expect(await left(2, false)).toEqual([1, 2, 3, 5, 7, 8, 9]);
  // The marker at 3 still has a record, and the one at 7 is the producer's last.
  expect(await left(2)).toEqual([2, 3, 7, 8, 9]);
  await log.close();
  expect(openLog(disk, { cleanShutdown: true }).compaction.markersRemovedBelow).toBeGreaterThan(5);
});
