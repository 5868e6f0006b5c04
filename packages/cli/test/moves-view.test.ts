import { expect, test } from 'vitest';
import { replicaMovesText, movePlanText } from '#compiled/moves/moves-view';
import { NO_STYLE } from '#compiled/style';
import {
  listMovesResponse,
  movePlan,
  plannedMove,
  runningMove,
} from '@relevo/rpc/gen/client/moves';

const move = { topic: 'orders', from: [1, 2, 3], to: [4, 2, 3], reason: 'balance' };

test('a plan shows moves, bytes and the expected time', () => {
  const moves = [
    plannedMove({ ...move, bytes: 2e9 }),
    plannedMove({ ...move, partition: 1, to: [2, 1, 3] }),
  ];
  expect(movePlanText(movePlan({ moves, bytes: 2e9, expectedMs: 19_200 }), NO_STYLE))
    .toMatchInlineSnapshot(`
    "partition  from   to     reason   to copy
    orders-0   1,2,3  4,2,3  balance  2.0 GB
    orders-1   1,2,3  2,1,3  balance  leader only
    2 moves, 2.0 GB to copy, about 20 s"
  `);
});

test('running moves have bars, and each cause of a stall is named once', () => {
  const stalled = { ...move, totalBytes: 1e6, stalled: 'broker 4 is down' };
  const moves = [
    runningMove({ ...move, copiedBytes: 5e8, totalBytes: 2e9, remainingMs: 75_000 }),
    runningMove({ ...stalled, partition: 1, bytesPerSecond: 5e7 }),
    runningMove({ ...stalled, partition: 2 }),
  ];
  const decommissions = [{ brokerId: 1, replicas: 7, stalled: '' }];
  const listed = listMovesResponse({
    moves,
    waiting: 4,
    waitingBytes: 1e9,
    remainingMs: 130_000,
    decommissions,
  });
  expect(replicaMovesText(listed, NO_STYLE)).toMatchInlineSnapshot(`
    "partition  from   to     reason   progress               copied              limit      time left
    orders-1   1,2,3  4,2,3  balance  ░░░░░░░░░░░░░░░░   0%  0 B of 1.0 MB       50.0 MB/s  stalled
    orders-2   1,2,3  4,2,3  balance  ░░░░░░░░░░░░░░░░   0%  0 B of 1.0 MB       -          stalled
    orders-0   1,2,3  4,2,3  balance  ████░░░░░░░░░░░░  25%  500.0 MB of 2.0 GB  -          1 min 15 s

    3 moves running, 4 waiting, 2.5 GB to copy, 2 min 10 s left
    broker 1 is being decommissioned: 7 replicas left
    orders-1 and 1 more are stalled: broker 4 is down"
  `);
});

test('a long list is cut, but not its stalled moves', () => {
  const moves = Array.from({ length: 500 }, (_, partition) =>
    runningMove({ ...move, partition, stalled: partition === 499 ? 'no room' : '' }),
  );
  const lines = replicaMovesText(listMovesResponse({ moves }), NO_STYLE).split('\n');
  expect(lines[1]).toMatch(/^orders-499 .*stalled$/);
  expect(lines[21]).toBe('… and 480 more; --json lists all');
});
