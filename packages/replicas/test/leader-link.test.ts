import { FollowerReplica } from '@relevo/replication/follower-replica';
import { SimulationWorld } from '@relevo/simulation/world';
import { EndOfTurnQueue } from '#compiled/end-of-turn-queue';
import { FollowerReplicationConnection } from '#compiled/replication/follower-replication-connection';
import { expect, test } from 'vitest';

/** Returns when a follower of `count` partitions subscribes to the first, at a leader that sends only keep-alives. */
function subscriptionSeconds(count: number): Promise<number[]> {
  const world = new SimulationWorld({ seed: 1, limitMs: 60_000 });
  return world.run(async () => {
    const ports = await world.boot('follower');
    const seconds: number[] = [];
    const send = ({ positions }) => {
      if (positions.some(({ subscribe }) => subscribe.partition === 0))
        seconds.push(Math.round(world.nowMs / 1000));
    };
    const open = (_, { onMessage }) => {
      for (let ms = 1000; ms < 17_000; ms += 1000)
        ports.timers.after(ms, () => onMessage({ parts: [], awaited: [] }));
      return { send };
    };
    const link = new FollowerReplicationConnection(1, 'leader:1', {
      ...ports,
      transport: { dial: () => ({ open, close: () => undefined }) },
      turn: new EndOfTurnQueue(ports.timers),
      brokerEpoch: () => 1,
      starts: { saved: () => 0 },
      space: { isDiskFull: false, isReserveUsed: false },
    });
    for (let number = 0; number < count; number++) {
      const partition = {
        number,
        log: { syncedEndOffset: 0 },
        logEndOffset: 0,
        state: {},
        requestSync: () => link.find(partition).synced(),
        wake: () => undefined,
      };
      const replica = new FollowerReplica({ leaderEpoch: 0, highWatermark: 0, syncedEndOffset: 0 });
      link.follow(partition, { replica });
    }
    await world.sleep(17_000);
    link.close();
    return seconds;
  });
}

test('a follower repeats its subscriptions less often while thousands are unanswered', async () => {
  expect(await subscriptionSeconds(10)).toEqual([0, 5, 10, 15]);
  expect(await subscriptionSeconds(2000)).toEqual([0, 15]);
});
