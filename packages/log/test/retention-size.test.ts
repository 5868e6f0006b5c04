import { expect, test } from 'vitest';
import { NOW_MS, appendValues, config, newDisk, openLog } from './support.ts';

test('retention.bytes far below segment.bytes limits the log, and that much always stays', async () => {
  const retentionBytes = 1_200_000;
  const limits = { retentionBytes, retentionMs: -1, segmentBytes: 2 ** 30 };
  const log = openLog(newDisk(), { config: config(limits) });
  for (let written = 100_000; written <= 6_000_000; written += 100_000) {
    appendValues(log, ['x'.repeat(100_000)]);
    await log.sync();
    log.applyRetention(NOW_MS, log.logEndOffset);
    expect(log.sizeBytes).toBeGreaterThanOrEqual(Math.min(written, retentionBytes));
    expect(log.sizeBytes).toBeLessThan(2 * retentionBytes);
  }
});
