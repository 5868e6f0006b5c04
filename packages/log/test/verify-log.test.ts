import { describe, expect, test } from 'vitest';
import { encodeCheckpoint } from '#compiled/files/checkpoint-file';
import { requiredOffsetRange } from '#compiled/recovery/required-range';
import { requiredOffsetRangeOf, verifyLog } from '#compiled/tools/verify-log';
import type { RequiredOffsetRange } from '#compiled/recovery/required-range';
import type { LogVerificationReport } from '#compiled/tools/verify-log';
import { crc32c } from '@relevo/record/crc32c';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import {
  DIRECTORY,
  NOW_MS,
  TOPIC_ID,
  at,
  batch,
  config,
  epoch,
  newDisk,
  openLog,
} from './support.ts';

const known = (recoveryPoint: number): RequiredOffsetRange =>
  requiredOffsetRange({
    logStart: undefined,
    recoveryPoint: at(recoveryPoint),
    highWatermark: undefined,
    syncedSegment: undefined,
    truncation: undefined,
  });

const verify = (disk: SimulatedDisk, recoveryPoint = 0): LogVerificationReport =>
  verifyLog({ directory: DIRECTORY, known: known(recoveryPoint) }, { disk: disk.port(), crc32c });

async function filled(): Promise<SimulatedDisk> {
  const disk = newDisk();
  const settings = config({ segmentBytes: 3000, indexIntervalBytes: 200 });
  const log = openLog(disk, { config: settings });
  for (let index = 0; index < 40; index++) {
    const bytes = batch({
      count: 2,
      timestampMs: NOW_MS + index,
      producer: 1,
      sequence: index * 2,
    });
    log.appendAsLeader(bytes, epoch(index >> 4), NOW_MS);
  }
  await log.close();
  return disk;
}

const path = (name: string): string => `${DIRECTORY}/${name}`;
const FIRST = '00000000000000000000';

describe('verifying a log', () => {
  test('finds no damage if the epoch file is older than a truncation', async () => {
    const disk = newDisk();
    const settings = config({ segmentBytes: 3000, indexIntervalBytes: 200 });
    const log = openLog(disk, { config: settings });
    const append = (leader: number): unknown =>
      log.appendAsLeader(batch({ valueBytes: 200 }), epoch(leader), NOW_MS);
    for (let index = 0; index < 30; index++) append(index < 20 ? 0 : 1);
    await log.advanceRecoveryPoint(at(10));
    log.truncateTo(at(15));
    for (let index = 0; index < 15; index++) append(2);
    await log.sync();
    const report = verify(disk, 10);
    expect(report.findings.filter(({ severity }) => severity === 'damage')).toEqual([]);
    const found = openLog(disk, { config: settings, recoveryPoint: at(10) });
    expect(found.epochEntries).toEqual(log.epochEntries);
  });

  test('finds nothing in an intact log', async () => {
    const report = verify(await filled(), 80);
    expect(report).toMatchObject({
      topicId: TOPIC_ID,
      batches: 40,
      records: 80,
      startOffset: 0,
      endOffset: 80,
      latestEpoch: 2,
      findings: [],
      damages: 0,
    });
    expect(report.segments).toBeGreaterThan(1);
  });

  test.each<[string, (disk: SimulatedDisk) => void, RegExp]>([
    [
      'a changed byte of a record',
      (disk) => disk.flipBit(path(`${FIRST}.log`), 300, 0),
      /\.log: .*CRC/,
    ],
    [
      'a changed length',
      (disk) => disk.flipBit(path(`${FIRST}.log`), 11, 6),
      /\.log: the batch at offset 0/,
    ],
    [
      'a changed epoch',
      (disk) => disk.flipBit(path(`${FIRST}.log`), 15, 3),
      /epoch decreases from 8 to 0/,
    ],
    [
      'wrong epochs',
      (disk) => {
        const file = disk.port().open(path('leader-epoch-checkpoint'), 'existing');
        file.truncate(0);
        file.write(encodeCheckpoint(['0 0', '1 30', '2 64']), 0);
      },
      /has epoch 1 at offset 30, but the log has 0. Delete only this file/,
    ],
    ['no metadata', (disk) => disk.port().remove(path('partition.metadata')), /metadata: missing/],
    [
      'a missing end',
      (disk) => truncate(disk, -10),
      /but all records below 80 were synced|TRUNCATED|bytes/,
    ],
  ])('reports %s as damage', async (_, spoil, message) => {
    const disk = await filled();
    spoil(disk);
    const report = verify(disk, 80);
    const found = report.findings
      .map((finding) => `${finding.path}: ${finding.message}`)
      .join('\n');
    expect(report.damages).toBeGreaterThan(0);
    expect(found).toMatch(message);
  });

  test.each<[string, (disk: SimulatedDisk) => void, RegExp]>([
    [
      'a wrong index',
      (disk) => disk.flipBit(path(`${FIRST}.index`), 15, 0),
      /\.index: entry 1 is wrong/,
    ],
    [
      'a wrong time index',
      (disk) => disk.flipBit(path(`${FIRST}.timeindex`), 7, 0),
      /timeindex: entry 0/,
    ],
    [
      'a damaged index',
      (disk) => disk.flipBit(path(`${FIRST}.index`), 0, 7),
      /not a valid index of this segment/,
    ],
    [
      'a damaged snapshot',
      (disk) => disk.flipBit(path(`${String(80).padStart(20, '0')}.snapshot`), 20, 1),
      /snapshot: damaged \(CRC mismatch\)/,
    ],
    [
      'a damaged epoch file',
      (disk) => disk.port().open(path('leader-epoch-checkpoint'), 'existing').truncate(3),
      /damaged; it will be rebuilt/,
    ],
    ['no epoch file', (disk) => disk.port().remove(path('leader-epoch-checkpoint')), /^$/],
    [
      'no index',
      (disk) => disk.port().remove(path(`${FIRST}.index`)),
      /missing; it will be rebuilt/,
    ],
  ])('does not report %s as damage, because it can be rebuilt', async (_, spoil, message) => {
    const disk = await filled();
    spoil(disk);
    const report = verify(disk, 80);
    expect(report.damages).toBe(0);
    const found = report.findings.map((finding) => `${finding.path}: ${finding.message}`);
    expect(found.join('\n')).toMatch(message);
    for (const finding of report.findings) expect(finding.severity).toBe('note');
    // The broker can open the log too.
    expect(openLog(disk, { recoveryPoint: at(80) }).logEndOffset).toBe(80);
  });

  test('an empty log is damaged only if it had records', () => {
    const disk = newDisk();
    disk.port().makeDirectory(DIRECTORY);
    const judge = (heldRecords: boolean): number =>
      verifyLog(
        { directory: DIRECTORY, noted: heldRecords ? {} : undefined },
        { disk: disk.port(), crc32c },
      ).damages;
    expect(judge(false)).toBe(0);
    expect(judge(true)).toBe(2);
  });

  function truncate(disk: SimulatedDisk, by: number): void {
    const logs = disk
      .port()
      .list(DIRECTORY)
      .filter(({ name }) => name.endsWith('.log'));
    const file = disk.port().open(path(logs.at(-1)?.name ?? ''), 'existing');
    file.truncate(file.size() + by);
  }

  test('a torn tail above the recovery point is not damage', async () => {
    const disk = await filled();
    truncate(disk, -10);
    const report = verify(disk, 70);
    expect(report.damages).toBe(0);
    expect(report.findings[0]).toMatchObject({ severity: 'note' });
    expect(report.findings[0]?.message).toMatch(/an incomplete write at the end/);
    expect(report.endOffset).toBe(78);
  });

  test('the known extent comes from the checkpoints, lowered by a truncation', () => {
    const disk = newDisk();
    const put = (name: string, text: Uint8Array): void =>
      disk.port().open(name, 'create').write(text, 0);
    const unknown = { start: undefined, recoveryPoint: 0, syncedEnd: 0, segment: undefined };
    disk.port().makeDirectory(DIRECTORY);
    expect(requiredOffsetRangeOf(disk.port(), DIRECTORY)).toEqual(unknown);
    put('/data/recovery-point-offset-checkpoint', encodeCheckpoint(['orders 0 17', 'other 1 5']));
    put('/data/log-start-offset-checkpoint', encodeCheckpoint(['orders 0 3']));
    put('/data/replication-offset-checkpoint', encodeCheckpoint(['orders 0 9']));
    put(path(`${String(12).padStart(20, '0')}.synced`), new Uint8Array(0));
    const found = { start: 3, recoveryPoint: 17, syncedEnd: 17, segment: 12 };
    expect(requiredOffsetRangeOf(disk.port(), DIRECTORY)).toEqual(found);
    put(path('truncation-checkpoint'), new TextEncoder().encode('0\n1\n4\n'));
    expect(requiredOffsetRangeOf(disk.port(), DIRECTORY)).toEqual({
      ...unknown,
      start: 3,
      recoveryPoint: 4,
      syncedEnd: 4,
    });
  });

  test('the log start from an older version proves nothing, because it deleted segments first', () => {
    const disk = newDisk();
    disk.port().makeDirectory(DIRECTORY);
    const text = new TextEncoder().encode('0\n1\norders 0 17\n');
    disk.port().open('/data/log-start-offset-checkpoint', 'create').write(text, 0);
    disk.port().open('/data/recovery-point-offset-checkpoint', 'create').write(text, 0);
    expect(requiredOffsetRangeOf(disk.port(), DIRECTORY)).toMatchObject({
      start: undefined,
      recoveryPoint: 17,
    });
  });
});
