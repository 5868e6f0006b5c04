import { expect, test } from 'vitest';
import { timeMistakenForOffsetMs } from '@relevo/domain/mistaken-time';
import { retentionReductionText } from '@relevo/domain/retention-settings';

test.each([
  ['retention.ms', '604800000', '7', 'keeps records for 7 ms instead of for 7 d'],
  ['retention.ms', '-1', '90m', 'keeps records for 1 h 30 min instead of without a limit'],
  ['retention.bytes', '-1', '1kB', 'keeps records up to 1,000 bytes per partition instead of'],
  ['offsets.retention.minutes', '10080', '7', 'for 7 min instead of for 7 d'],
  ['local.retention.ms', '-2', '1000', 'for 1 s instead of'],
  ['cleanup.policy', 'compact', 'compact,delete', 'lets old records expire'],
  ['cleanup.policy', 'delete', 'compact', 'keeps only the latest'],
  ['group.protects.retention', 'true', ' FALSE', 'that a group has not read'],
  ['group.protects.retention', 'true', 'queues', 'that a group has not read'],
  ['group.protects.retention', 'queues', 'false', 'unfinished jobs'],
])('%s from %s to %s keeps less', (name, before, after, words) => {
  expect(retentionReductionText({ name, before, after })).toContain(words);
});

test.each([
  ['retention.ms', '604800000', '7d'],
  ['retention.ms', '7', '-1'],
  ['retention.ms', '7', 'soon'],
  ['segment.ms', '604800000', '1000'],
  ['cleanup.policy', 'compact,delete', 'compact'],
  ['topic.frozen', 'true', 'false'],
])('%s from %s to %s does not keep less', (name, before, after) => {
  expect(retentionReductionText({ name, before, after })).toBeUndefined();
});

test('a number is taken for a time only if it is recent and past the end of the log', () => {
  const nowMs = 1_799_042_246_000;
  expect(timeMistakenForOffsetMs(1_799_038_646_000, 20, nowMs)).toBe(1_799_038_646_000);
  expect(timeMistakenForOffsetMs(1_799_038_646, 20, nowMs)).toBe(1_799_038_646_000);
  expect(timeMistakenForOffsetMs(1_799_038_646, 1_799_038_646, nowMs)).toBeUndefined();
  for (const offset of [21, 999_999_999, 9_999_999_999, Number.MAX_SAFE_INTEGER])
    expect(timeMistakenForOffsetMs(offset, 20, nowMs)).toBeUndefined();
});
