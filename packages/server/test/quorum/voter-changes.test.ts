import { brokerId } from '@relevo/base/ids';
import { removeVoter } from '@relevo/server/quorum/voter-removal';
import { expect, test } from 'vitest';
import { QuorumWorld } from './quorum-world.ts';
import type { Voter } from './quorum-world.ts';

const listing = (...ids: number[]) => ({
  voters: ids.map((id) => ({ id, address: `node-${id}:1` })),
});

const votersOf = (leader: Voter): number[] =>
  leader.live.status().configuration.voters.map(({ id }) => id);

const followerOf = (it: QuorumWorld, leader: Voter): Voter => it.voter(leader.id === 3 ? 2 : 3);

/** Founds a quorum of the first `count` nodes, and restarts them with all nodes in their settings. */
async function founded(it: QuorumWorld, count: number): Promise<Voter> {
  const ids = [1, 2, 3].slice(0, count);
  await it.boot(...ids, listing(...ids));
  await it.propose(await it.untilLed(), 'first');
  for (const id of ids) await it.voter(id).process.kill({ unsynced: 'keep' });
  await it.boot(...ids);
  return it.untilLed();
}

test('one voter becomes three, which go on without the first', async () => {
  const it = new QuorumWorld([1, 2, 3]);
  await it.world.run(async () => {
    const leader = await founded(it, 1);
    await it.boot(2, 3);
    await it.until('all vote', () => votersOf(leader).length === 3);
    await it.propose(leader, 'second');
    await leader.process.kill({ unsynced: 'lose' });
    await it.propose(await it.untilLed(), 'third');
    await it.untilEqual(['first', 'second', 'third'], [2, 3]);
  });
});

test('a learner that is down does not keep another node from joining', async () => {
  const it = new QuorumWorld([1, 2, 3, 4, 5]);
  await it.world.run(async () => {
    const leader = await founded(it, 3);
    await it.boot(4);
    await it.until('it is a learner', () => leader.live.status().configuration.learners.length > 0);
    await it.voter(4).process.kill({ unsynced: 'keep' });
    await it.world.sleep(1000);
    await it.boot(5);
    await it.until('the other one votes', () => votersOf(leader).includes(5), 10_000);
    await it.world.sleep(100);
    await removeVoter(leader.live, brokerId(4));
    expect(leader.live.status().configuration.learners).toEqual([]);
  });
});

test('only a stopped voter is removed; it is added again when it starts', async () => {
  const it = new QuorumWorld([1, 2, 3]);
  await it.world.run(async () => {
    const leader = await founded(it, 3);
    const follower = followerOf(it, leader);
    await it.world.sleep(500);
    const outcome = (id: number): Promise<unknown> =>
      removeVoter(leader.live, brokerId(id)).catch((error: unknown) => error);
    expect(await outcome(9)).toMatchObject({ code: 'VOTER_NOT_FOUND' });
    expect(await outcome(leader.id)).toMatchObject({ code: 'INVALID_REQUEST' });
    expect(await outcome(follower.id)).toMatchObject({ code: 'INVALID_REQUEST' });
    await follower.process.kill({ unsynced: 'keep' });
    await it.world.sleep(200);
    // The second call must not say that it is gone before the first is committed.
    const both = await Promise.all([outcome(follower.id), outcome(follower.id)]);
    expect(both).toMatchObject([undefined, { code: 'NOT_CONTROLLER' }]);
    expect(votersOf(leader)).not.toContain(follower.id);
    expect(await outcome(leader.id)).toMatchObject({
      message: expect.stringContaining('at least three'),
    });
    await it.boot(follower.id);
    await it.until('it votes again', () => votersOf(leader).includes(follower.id));
  });
});

test('a voter that was removed while it was paused is added again', async () => {
  const it = new QuorumWorld([1, 2, 3]);
  await it.world.run(async () => {
    const leader = await founded(it, 3);
    const follower = followerOf(it, leader);
    await it.world.sleep(2000);
    follower.process.pause();
    await it.world.sleep(3000);
    await removeVoter(leader.live, brokerId(follower.id));
    follower.process.resume();
    await it.until('it votes again', () => votersOf(leader).includes(follower.id), 10_000);
  });
});
