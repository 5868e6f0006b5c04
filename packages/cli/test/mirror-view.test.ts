import * as wire from '@relevo/rpc/gen/client/mirrors';
import { expect, test } from 'vitest';
import {
  mirrorFailoverText,
  mirrorStatusText,
  mirrorVerificationResultText,
} from '#compiled/mirror/mirror-view';
import { NO_STYLE } from '#compiled/style';

test('a watched status of 1,000 topics fits a screen, and begins with those that have a problem', () => {
  const partitions = [wire.mirroredPartitionStatus({ startOffset: 90, endOffset: 100, lag: 30 })];
  const topics = Array.from({ length: 1000 }, (_, at) =>
    wire.mirroredTopicStatus({ name: `t${at}`, partitions, problem: at < 900 ? '' : 'diverged' }),
  );
  const status = wire.mirrorStatus({ topics, lag: 30_000, bytesPerSecond: 2e6, timeLeftMs: 4100 });
  const lines = mirrorStatusText(status, NO_STYLE, 12).split('\n');
  expect(lines).toHaveLength(18);
  expect(lines[1]).toContain('25%  last known lag 30,000, 2.0 MB/s, 5 s left');
  expect(lines[4]).toMatch(/^t900 /);
  expect(lines[17]).toBe('problem: t900, t901, t902, … and 97 more: diverged');
});

test('a difference is reported before a lag', () => {
  const partitions = [{ lag: 5 }, { topic: 't', difference: 'offset 7' }].map(
    wire.verifiedPartition,
  );
  expect(mirrorVerificationResultText(partitions, NO_STYLE)).toBe(
    't-0: offset 7\nDIFFERENT: 1 of 2 partitions',
  );
});

test('a failover names the offsets in partitions that had no copy', () => {
  const partitions = [wire.mirroredPartitionStatus({ lag: 2 })];
  const topics = [7, 2].map((lag) =>
    wire.mirroredTopicStatus({ name: `t${lag}`, lag, partitions }),
  );
  expect(mirrorFailoverText(topics, NO_STYLE).match(/.*no copy.*/g)).toEqual([
    't7: 5 more offsets at the source, in partitions that had no copy',
  ]);
});
