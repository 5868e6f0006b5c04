import { LagHistory } from '#compiled/lag-history';
import { expect, test } from 'vitest';

test('the trend is that of the last minute, and a silent leader is no progress', () => {
  const history = new LagHistory();
  const at = (seconds: number, lag?: number) => {
    history.record(
      [{ group: 'g', members: [], partitions: [{ topic: 't', lag, log: lag && {} }] }],
      1000 * seconds,
    );
    return history.groups.get('g');
  };
  expect(at(0, 100).lagPerSecond).toBeUndefined();
  expect(at(50, 1_100)).toMatchObject({ lagPerSecond: 20, caughtUpInMs: undefined });
  expect(at(60)).toMatchObject({
    unavailablePartitions: 1,
    lagPerSecond: undefined,
    history: [{ lag: 100 }, { lag: 1_100 }],
  });
  expect(at(100, 600)).toMatchObject({ lagPerSecond: -10, caughtUpInMs: 60_000 });
});
