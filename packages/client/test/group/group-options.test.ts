import {
  checkOffsetsToCommit,
  resolveGroupConsumerSettings,
} from '../../src/group/group-options.ts';
import { consumerRunSettings } from '../../src/group/run-options.ts';
import { describe, expect, test } from 'vitest';

/** Wrong input comes from JavaScript, without types. */
const settings = (options: object): ReturnType<typeof resolveGroupConsumerSettings> =>
  resolveGroupConsumerSettings({ group: 'billing', topics: ['orders'], ...options } as never);

describe('options of a group', () => {
  test.each([
    [{ group: '' }, 'group must be a non-empty string'],
    [{ topics: [] }, 'at least one topic'],
    [{ topics: 'orders' }, 'topics must be an array'],
    [{ topics: [''] }, 'a topic must be a non-empty string'],
    [{ topics: [/a/g] }, 'a regular expression without flags, or with i'],
    [{ partitions: [] }, 'needs topics, not partitions'],
    [{ groupId: 'billing' }, 'no option "groupId": did you mean "group"?'],
    [{ autoCommitIntervalMs: 0 }, 'autoCommitIntervalMs must be a whole number from 10'],
    [{ assignor: 'sticky' }, 'assignor must be "uniform" or "range"'],
    [{ rebalanceTimeoutMs: 1 }, 'rebalanceTimeoutMs'],
    [{ onRevoked: 'x' }, 'onRevoked must be a function'],
    [{ onInvalidRecord: { deadLetterTopic: 'orders' } }, 'its own dead letters'],
    [{ topics: [/^or/], onInvalidRecord: { deadLetterTopic: 'orders' } }, 'its own dead letters'],
  ])('%j is refused', (options, message) => {
    expect(() => settings(options)).toThrow(message);
  });

  test('expressions match parts of names, as in JavaScript', () => {
    expect(settings({ topics: ['orders', /^audit-/, /eu$/i] })).toMatchObject({
      topics: ['orders'],
      topicPattern: '.*(?:(?:^audit-)|(?i:eu$)).*',
    });
  });

  test('a group that is too slow for the retention stops, but one beyond the end starts over', () => {
    expect(settings({}).reading).toMatchObject({
      onOutOfRange: 'error',
      onBeyondEnd: 'earliest',
      onTruncation: 'seek',
    });
  });
});

describe('options of run', () => {
  const handler = (): void => undefined;
  test.each([
    [{}, 'handler must be a function'],
    [{ handler, batchHandler: handler }, 'either handler or batchHandler'],
    [{ handler, batchRecords: 5 }, 'needs a batchHandler'],
    [{ handler, concurrency: 0 }, 'concurrency must be a whole number from 1'],
    [{ handler, by: 'topic' }, 'by must be "partition", "key" or "none"'],
    [{ handler, retry: { attempts: 0 } }, 'retry.attempts'],
    [{ handler, retry: { retries: 3 } }, 'no option "retries"'],
    [{ handler, deadLetterTopic: 'orders' }, 'its own dead letters'],
  ])('%j is refused', (options, message) => {
    expect(() => consumerRunSettings(options as never, (topic) => topic === 'orders')).toThrow(
      message,
    );
  });
});

test('a record cannot be committed by mistake, which would repeat it', () => {
  const record = { topic: 'orders', partition: 0, offset: 4, value: 'x', key: null };
  expect(() => checkOffsetsToCommit([record])).toThrow('offset: record.offset + 1');
  expect(() => checkOffsetsToCommit([{ topic: 'orders', partition: 0, offset: -1 }])).toThrow(
    'offset',
  );
});
