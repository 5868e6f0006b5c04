/** A rewind with a power cut before each of its changes to the disk. */
import { expect, test } from 'vitest';
import { DiskError } from '@relevo/base/ports';
import { readBatchHeader } from '@relevo/record/batch-header';
import { crc32c } from '@relevo/record/crc32c';
import { batchWithHeaderOnly } from '#compiled/compaction/compacted-batch';
import {
  NOW_MS,
  TOPIC_ID,
  appendValues,
  at,
  batch,
  compact,
  config,
  epoch,
  newDisk,
  openDirectory,
  openLog,
  readValues,
} from './support.ts';
import { WatchedDisk } from './watched-disk.ts';

const NAME = 'orders-0';

function open(disk) {
  const directory = openDirectory(disk);
  const log = directory.openLog({
    topic: 'orders',
    partition: 0,
    topicId: TOPIC_ID,
    config: config({ segmentBytes: 220 }),
    nowMs: NOW_MS,
  });
  const checkpoint = () => directory.checkpoint(new Map([[NAME, log.logEndOffset]]));
  const rewind = async (offset: number) => {
    if (log.rewind.obeyedEpoch === 0) return;
    await log.rewind.truncateTo(at(offset), NOW_MS);
    await checkpoint();
    await log.rewind.finish(0);
  };
  return { directory, log, checkpoint, rewind };
}

test.each([
  ['to a batch boundary', 0, 2, 'ab'],
  ['into an empty batch', 0, 7, 'abcd'],
  ['into an empty batch that has the log start', 5, 7, ''],
  ['below the log start', 12, 2, ''],
  ['to 0', 0, 0, ''],
])(
  'a rewind %s survives a power cut at any step',
  { timeout: 60_000 },
  async (_, start, offset, kept) => {
    for (let run = 0, isCut = true; isCut; run++) {
      const disk = newDisk(run);
      const watched = new WatchedDisk(disk.port());
      const first = open(watched);
      appendValues(first.log, ['a', 'b', 'c', 'd']);
      const gap = batch({ count: 6, baseOffset: 4, leaderEpoch: 0 });
      first.log.appendAsFollower(batchWithHeaderOnly(gap, readBatchHeader(gap), crc32c), NOW_MS);
      appendValues(first.log, ['e', 'f', 'g', 'h', 'i', 'j']);
      first.log.deleteRecordsBefore(at(start));
      await first.checkpoint();
      isCut = false;
      watched.at(run >> 2, (path) => {
        isCut = true;
        throw new DiskError('IO', path, 'the power is off');
      });
      await first.rewind(offset).catch((error) => expect(isCut, error.stack).toBe(true));
      disk.crash();

      const second = open(disk);
      await second.rewind(offset);
      expect(appendValues(second.log, ['x'], 1)).toEqual([offset]);
      await second.log.sync();
      disk.crash();

      const { log, directory, rewind } = open(disk);
      await rewind(offset);
      expect([...(await readValues(log)).values()].join('')).toBe(`${kept}x`);
      expect(directory.highWatermark(NAME)).toBeLessThanOrEqual(offset);
    }
  },
);

test('a log that is compacted beyond a rewind refuses it, unless nothing stays', async () => {
  const log = openLog(newDisk(), { config: config({ segmentBytes: 220, isCompacted: true }) });
  for (let count = 0; count < 9; count++)
    log.appendAsLeader(batch({ keys: ['k'] }), epoch(0), NOW_MS);
  await compact(log);
  await expect(log.rewind.truncateTo(at(3), NOW_MS)).rejects.toThrow('was compacted up to');
  await log.rewind.truncateTo(at(0), NOW_MS);
  expect([log.logEndOffset, log.compaction.maybeCompactedTo]).toEqual([0, 0]);
});

test('so does a log that has copied the beginning of such a log, also after a restart', async () => {
  const disk = newDisk();
  const log = openLog(disk);
  await log.allowGapsBelow(at(50));
  log.appendAsFollower(batch({ baseOffset: 5, leaderEpoch: 0 }), NOW_MS);
  await log.close();
  await expect(openLog(disk).rewind.truncateTo(at(20), NOW_MS)).rejects.toThrow(
    'compacted up to 50',
  );
});
