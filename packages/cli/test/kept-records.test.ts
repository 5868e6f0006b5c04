import { expect, test } from 'vitest';
import { recordsKeptForLaggingGroupsText } from '#compiled/topic-view';

test('a described topic says how much retention keeps for whom', () => {
  const kept = [
    { partition: 2, bytes: 500, from: 0, group: 'mailer' },
    { partition: 0, bytes: 300, from: 0, group: 'payer.redrive' },
    { partition: 1, bytes: 200, from: 0, group: 'mailer' },
  ];
  expect(recordsKeptForLaggingGroupsText(kept).trim().split('\n')).toEqual([
    'retention keeps 700 B for the queue or group mailer; most of it in partition 2',
    'retention keeps 300 B for the dead letters of payer; most of it in partition 0',
  ]);
  expect(recordsKeptForLaggingGroupsText([])).toBe('');
});
