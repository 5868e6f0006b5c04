/** Records without a timestamp, or with one before 1970, are as old as the last write of their segment. */
import { mkdtempSync, readdirSync, rmSync, statSync, utimesSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { PartitionLog } from '#compiled/partition/partition-log';
import { NodeDisk } from '@relevo/runtime/disk';
import { describe, expect, onTestFinished, test } from 'vitest';
import { NOW_MS, batch, compact, config, epoch, newDisk, openLog, settle } from './support.ts';

const HOUR_MS = 3_600_000;
const after = (hours: number): number => NOW_MS + hours * HOUR_MS;
/** One batch fills a segment. */
const SMALL = { segmentBytes: 100, retentionMs: 10 * HOUR_MS };

function write(log: PartitionLog, timestampMs: number, nowMs: number): void {
  log.appendAsLeader(batch({ keys: [`k${log.logEndOffset % 2}`], timestampMs }), epoch(0), nowMs);
}

function startAt(log: PartitionLog, nowMs: number): number {
  log.applyRetention(nowMs, log.logEndOffset);
  return log.localLogStartOffset;
}

describe.each([-1, -315_619_200_000])('with the timestamp %d', (untimed) => {
  test('a segment expires by the time of writing, and does not hold up later ones', () => {
    const log = openLog(newDisk(), { config: config(SMALL) });
    write(log, untimed, after(0));
    write(log, after(1), after(1));
    write(log, untimed, after(5));
    expect([9, 10.5, 12, 14, 16].map((hours) => startAt(log, after(hours)))).toEqual([
      0, 1, 2, 2, 3,
    ]);
  });

  test('segment.ms counts from the first write', () => {
    const log = openLog(newDisk(), { config: config({ segmentMs: 2 * HOUR_MS }) });
    for (const hours of [0, 1, 3, 4]) write(log, untimed, after(hours));
    write(log, after(4), after(4));
    expect(log.segments.map(({ baseOffset }) => baseOffset)).toEqual([0, 2]);
  });

  test('min.compaction.lag.ms is kept', async () => {
    const lag = { isCompacted: true, minCompactionLagMs: 2 * HOUR_MS };
    const log = openLog(newDisk(), { config: config({ ...SMALL, ...lag }) });
    for (const hours of [0, 0, 0]) write(log, untimed, after(hours));
    await settle(log);
    const isDue = (hours: number): boolean =>
      log.compaction.dirtyRange(log.logEndOffset, after(hours)).isDue;
    expect([isDue(1), isDue(3)]).toEqual([false, true]);
  });

  test('max.compaction.lag.ms starts a new segment when it has passed, not before', () => {
    const lag = { isCompacted: true, maxCompactionLagMs: 2 * HOUR_MS };
    const log = openLog(newDisk(), { config: config(lag) });
    write(log, untimed, after(0));
    const counts = [1, 3].map((hours) => {
      log.compaction.rollIfOld(after(hours));
      return log.segments.length;
    });
    expect(counts).toEqual([1, 2]);
  });
});

test('neither a restart nor compaction makes them younger', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'relevo-untimed-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const settings = config({ ...SMALL, isCompacted: true, minCleanableDirtyRatio: 0 });
  const open = (): PartitionLog => openLog(new NodeDisk(), { directory, config: settings });
  const files = (): string[] =>
    readdirSync(directory)
      .filter((name) => name.endsWith('.log'))
      .map((name) => join(directory, name));
  const first = open();
  for (let count = 0; count < 4; count++) write(first, -1, NOW_MS);
  await first.close();
  for (const file of files()) utimesSync(file, NOW_MS / 1000, NOW_MS / 1000);
  const second = open();
  expect(await compact(second, { nowMs: after(8) })).toMatchObject({ kind: 'done' });
  await second.close();
  expect(statSync(files()[0] ?? '').mtimeMs).toBe(NOW_MS);
  const third = open();
  expect([startAt(third, after(9)), startAt(third, after(11))]).toEqual([0, 4]);
  await third.close();
});

test("after a restart they are as old as the cluster's time said, whatever the machine's clock did", async () => {
  const directory = mkdtempSync(join(tmpdir(), 'relevo-untimed-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const open = (): PartitionLog => openLog(new NodeDisk(), { directory, config: config(SMALL) });
  const writtenMs = Date.now() + 365 * 24 * HOUR_MS;
  const first = open();
  for (let count = 0; count < 2; count++) write(first, -1, writtenMs);
  await first.close();
  const second = open();
  const starts = [9, 11].map((hours) => startAt(second, writtenMs + hours * HOUR_MS));
  expect(starts).toEqual([0, 2]);
  await second.close();
});
