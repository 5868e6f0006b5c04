import { defined } from '@relevo/base/assert';
import { brokerId } from '@relevo/base/ids';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import type { BrokerImage, ClusterImage } from '@relevo/controller/image';
import { VoterChanges } from '#compiled/controller/voter-changes';
import { expect, test } from 'vitest';
import { QuorumWorld } from '../../../quorum/test/quorum-world.ts';
import type { Voter } from '../../../quorum/test/quorum-world.ts';

const listing = (...ids: number[]) => ({
  voters: ids.map((id) => ({ id, address: `node-${id}:1` })),
});

const votersOf = (leader: Voter): number[] =>
  leader.live.status().configuration.voters.map(({ id }) => id);

const changesOn = ({ live, ports, image }: Voter): VoterChanges =>
  new VoterChanges({ ...defined(ports, 'the ports'), quorum: live, image });

const removeVoter = (leader: Voter, id: number): Promise<void> =>
  changesOn(leader).remove(brokerId(id));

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
    await removeVoter(leader, 4);
    expect(leader.live.status().configuration.learners).toEqual([]);
  });
});

const NOBODY = new Set<never>();

/** At level 8, with a broker in each of the racks, from id 1. */
const imageWith = (racks: string): ClusterImage => ({
  ...EMPTY_IMAGE,
  brokers: new Map(
    racks.split('').map((rack, at) => [brokerId(at + 1), { rack, fenced: false } as BrokerImage]),
  ),
});

/** Voters 1 to 3, which all nodes have in their settings; the other brokers are observers. */
function withObservers(racks: string, script: (it: QuorumWorld, leader: Voter) => Promise<void>) {
  const ids = racks.split('').map((_, at) => at + 1);
  const it = new QuorumWorld(ids, listing(1, 2, 3));
  for (const voter of it.voters.values()) voter.image = () => imageWith(racks);
  return it.world.run(async () => {
    await it.boot(...ids);
    const leader = await it.untilLed();
    await it.propose(leader, 'first');
    await it.untilEqual(['first']);
    await script(it, leader);
  });
}

const untilVoters = (it: QuorumWorld, ids: number[]): Promise<void> =>
  it.until(
    `the voters are ${ids.join()}`,
    () => {
      const leader = it.leader();
      return (
        leader?.live.status().isChangePending === false && votersOf(leader).join() === ids.join()
      );
    },
    20_000,
  );

test('bad requests are refused, and change nothing', () =>
  withObservers('aaaa', async (it, leader) => {
    const changes = changesOn(leader);
    const [two, four, nine] = [brokerId(2), brokerId(4), brokerId(9)];
    const refusal = (call: Promise<void>) => call.catch(({ code }: { code: string }) => code);
    expect(await refusal(changes.add(two))).toBe('DUPLICATE_VOTER');
    expect(await refusal(changes.add(nine))).toBe('INVALID_REQUEST');
    expect(await refusal(changes.add(four, 'other'))).toBe('INVALID_REQUEST');
    expect(await refusal(changes.remove(four))).toBe('VOTER_NOT_FOUND');
    expect(await refusal(changes.remove(two, 'other'))).toBe('VOTER_NOT_FOUND');
    const follower = followerOf(it, leader);
    for (const id of [4, follower.id]) await it.voter(id).process.kill({ unsynced: 'keep' });
    await it.world.sleep(200);
    expect(await refusal(changes.add(four))).toBe('REQUEST_TIMED_OUT');
    await expect(changes.remove(brokerId(leader.id))).rejects.toThrow('no majority');
    expect(votersOf(leader)).toEqual([1, 2, 3]);
  }));

test('a removed voter runs on without a vote, also after a restart, until it is added', () =>
  withObservers('aaa', async (it, leader) => {
    const { id, process } = followerOf(it, leader);
    await removeVoter(leader, id);
    await process.kill({ unsynced: 'keep' });
    await it.until('it is dropped', () => leader.live.status().peers.length === 1, 35_000);
    await it.boot(id);
    await it.propose(leader, 'second');
    await it.untilEqual(['second']);
    await it.world.sleep(2000);
    expect(votersOf(leader)).not.toContain(id);
    await changesOn(leader).add(brokerId(id));
    expect(votersOf(leader)).toEqual([1, 2, 3]);
  }));

test('an observer that was dropped while it was cut off joins again', () =>
  withObservers('aaaa', async (it, leader) => {
    // Until then it still introduces itself, as at its start.
    await it.world.sleep(2000);
    const repair = it.world.cut('node-4', ['node-1', 'node-2', 'node-3']);
    await it.until('it is dropped', () => leader.live.status().peers.length === 2, 35_000);
    repair();
    await it.propose(leader, 'second');
    await it.world.sleep(5000);
    await it.untilEqual(['second']);
  }));

test('a hand-over prefers a free rack, and the next leader completes it', () =>
  withObservers('abcaccc', async (it, leader) => {
    await changesOn(leader).handOver(brokerId(3), new Set([brokerId(5)]));
    expect(votersOf(leader)).toEqual([1, 2, 3, 6]);
    await leader.process.kill({ unsynced: 'lose' });
    await it.boot(leader.id);
    await changesOn(await it.untilLed()).handOver(brokerId(3), NOBODY);
    await untilVoters(it, [1, 2, 6]);
    expect(changesOn(await it.untilLed()).hasVote(brokerId(3))).toBe(false);
  }));

test('the leader hands over its own vote, and that of a dead voter', () =>
  withObservers('aaaaa', async (it, leader) => {
    const dead = followerOf(it, leader);
    const last = 6 - leader.id - dead.id;
    await dead.process.kill({ unsynced: 'keep' });
    await changesOn(leader).handOver(brokerId(dead.id), NOBODY);
    await changesOn(leader).handOver(brokerId(leader.id), NOBODY);
    await untilVoters(it, [last, 4, 5]);
    expect(changesOn(await it.untilLed()).problemWithHandOver(brokerId(4), NOBODY)).toContain(
      'no broker can take the vote of node 4',
    );
  }));

test('a voter that slept through a change votes for a node that it has never heard of', () =>
  withObservers('aaaa', async (it) => {
    await it.voter(4).process.kill({ unsynced: 'keep' });
    let leader = await it.untilLed();
    await it.until('it is dropped', () => leader.live.status().peers.length === 2, 35_000);
    await it.world.sleep(500);
    const sleeper = followerOf(it, leader);
    const other = it.voter(6 - leader.id - sleeper.id);
    await sleeper.process.kill({ unsynced: 'keep' });
    await it.boot(4);
    await it.until('it is back', () => leader.live.status().peers.length === 3);
    await changesOn(leader).add(brokerId(4));
    await removeVoter(leader, other.id);
    for (const { process } of [leader, other]) await process.kill({ unsynced: 'keep' });
    await it.boot(sleeper.id);
    leader = await it.untilLed(15_000);
    await it.propose(leader, 'second');
    await it.untilEqual(['second'], [sleeper.id, 4]);
  }));

test('an observer that restarts at another address is reached there', () =>
  withObservers('aaaa', async (it, leader) => {
    await it.voter(4).process.kill({ unsynced: 'keep' });
    it.port = 2;
    await it.boot(4);
    await it.propose(leader, 'second');
    await it.untilEqual(['second']);
    expect(leader.live.addressOf(brokerId(4))).toBe('node-4:2');
  }));

test.each([
  { who: 'is not listed', options: listing(2) },
  { who: 'is listed alone, but has bootstrap servers', options: { joins: true } },
  { who: 'has bootstrap servers and is forced', options: { joins: true, forceNewCluster: true } },
])('a node that $who founds no cluster', async ({ options }) => {
  const it = new QuorumWorld([1], options);
  await it.world.run(async () => {
    await it.boot(1);
    await it.world.sleep(5000);
    expect(it.voter(1).live.status()).toMatchObject({ role: 'follower', term: 0, lastIndex: 0 });
  });
});
