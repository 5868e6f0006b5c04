import { ClassicRebalanceHistory } from '#compiled/groups/classic-history';
import type { GroupRequest } from '#compiled/groups/group-coordinator-shard';
import { expect, test } from 'vitest';
import { Coordinator } from './coordinator.ts';

test('a rebalance has no negative duration if the clock was set back during it', () => {
  const history = new ClassicRebalanceHistory();
  history.started('a member joined', 60_000);
  history.completed(1, new Map(), 1_000);
  expect(history.rebalances).toMatchObject([{ startedMs: 60_000, tookMs: 0 }]);
});

test.each(['describeGroup', 'fetchOffsets'])(
  '%s shows offsets, so a coordinator that may have been replaced must not answer it',
  (kind) => {
    const request = { kind, request: { groupId: 'billing' } } as GroupRequest;
    expect(new Coordinator().shard.needsFreshState(request)).toBe(true);
  },
);
