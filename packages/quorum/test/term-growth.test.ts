/** Messages may raise the term as fast as elections can, and further if the sender confirms it. */
import { expect, onTestFinished, test, vi } from 'vitest';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { RaftService } from '@relevo/rpc/gen/cluster/raft';
import type { RaftMessage, RaftMessageBody } from '@relevo/rpc/gen/cluster/raft';
import { TermGrowthLimiter } from '#compiled/term-growth-limiter';
import { QuorumWorld } from './quorum-world.ts';

const DISK = 'AAAAAAAAAAAAAAAAAAAAAA';
const LAST_TERM = 2 ** 31 - 2;
const STEP = 2 ** 24 - 1;

const KINDS: readonly [string, RaftMessageBody][] = [
  [
    'a vote that a leader is said to have asked for',
    {
      case: 'voteRequest',
      value: { preVote: false, lastIndex: 10 ** 6, lastTerm: 2, forced: true, nextTerm: 0 },
    },
  ],
  ['an answer to a vote', voteResponse(false)],
  ['an answer to a pre-vote', voteResponse(true)],
  ['an answer to a heartbeat', { case: 'heartbeatResponse', value: { readContext: 0 } }],
  [
    'an answer to an append',
    { case: 'appendResponse', value: { rejected: true, index: 1, hintIndex: 0, hintTerm: 0 } },
  ],
  ['a heartbeat', { case: 'heartbeatRequest', value: { commitIndex: 0, readContext: 1 } }],
  [
    'an append',
    {
      case: 'appendRequest',
      value: { previousIndex: 0, previousTerm: 0, commitIndex: 0, entries: [] },
    },
  ],
];

function voteResponse(preVote: boolean): RaftMessageBody {
  return { case: 'voteResponse', value: { preVote, granted: false, nextTerm: preVote ? 1 : 0 } };
}

type Send = (to: number, from: number, term: number, body: RaftMessageBody) => Promise<string>;

/** A caller that pretends to be a voter; returns the refusal, or "taken". */
async function outsider({ world }: QuorumWorld): Promise<Send> {
  const ports = await new Promise<InjectableIoPorts>((booted) =>
    world.process('outsider').boot(booted),
  );
  return (to, from, term, body) => {
    const channel = ports.transport.dial(`node-${to}:1`);
    const answer = new Promise<string>((resolve) => {
      const stream = channel.open(RaftService.peer, {
        onMessage: ({ refusal }) => resolve(refusal),
        onEnd: () => resolve('taken'),
      });
      const message: RaftMessage = {
        clusterId: 'test',
        from,
        fromDirectoryId: DISK,
        to,
        toDirectoryId: '',
        term,
        body,
      };
      stream.send(message);
      stream.end();
    });
    return answer.finally(() => channel.close());
  };
}

test.each(KINDS)('%s, sent repeatedly, does not use up the terms', async (_what, body) => {
  const it = new QuorumWorld([1, 2, 3]);
  await it.world.run(async () => {
    await it.boot(1, 2, 3);
    await it.untilLed();
    const send = await outsider(it);
    for (let term = STEP; term < LAST_TERM; term += STEP) {
      await send(1, 2, term, body);
      await send(3, 2, term, body);
    }
    const leader = await it.untilLed();
    expect(leader.live.status().term).toBeLessThan(100);
    await it.propose(leader, 'after');
    await it.untilEqual(['after']);
    const told = it.lines.filter(({ event }) => event.includes('raise the term of the quorum'));
    expect(told.length).toBeGreaterThanOrEqual(1);
    expect(told.length).toBeLessThanOrEqual(2);
    expect(told[0]?.fields).toMatchObject({ claimedSender: 2 });
    expect(told[0]?.fields['do']).toContain('cluster.secret.file');
  });
});

test('small steps cannot raise the term faster than the limit', async () => {
  const it = new QuorumWorld([1, 2, 3]);
  await it.world.run(async () => {
    await it.boot(1, 2, 3);
    const before = await it.untilLed();
    const [, body] = KINDS[3] ?? ['', { case: undefined }];
    const send = await outsider(it);
    const fromMs = it.world.nowMs;
    for (let times = 0; times < 200; times++) {
      const term = before.live.status().term + 1000;
      await send(before.id, before.id === 1 ? 2 : 1, term, body);
    }
    const leader = await it.untilLed(20_000);
    const seconds = (it.world.nowMs - fromMs) / 1000;
    // Each of the three has its own budget.
    expect(leader.live.status().term).toBeLessThan(3 * (10_000 + 10 * seconds) + 100);
    await it.propose(leader, 'after');
    await it.untilEqual(['after']);
  });
});

test('a voter that was away while the others held many elections can join again', async () => {
  const it = new QuorumWorld([1, 2, 3]);
  await it.world.run(async () => {
    await it.boot(1, 2, 3);
    await it.propose(await it.untilLed(), 'before');
    await it.untilEqual(['before']);
    await it.voter(3).process.kill({ unsynced: 'keep' });
    const send = await outsider(it);
    const [, body] = KINDS[3] ?? ['', { case: undefined }];
    for (let times = 0; times < 5; times++) {
      const { term } = (await it.untilLed()).live.status();
      expect(await send(1, 2, term + 9_000, body)).toBe('taken');
      await it.until('both are there', () => it.voter(2).live.status().term >= term + 9_000);
      for (const id of [1, 2]) await it.voter(id).process.kill({ unsynced: 'keep' });
      await it.boot(1, 2);
    }
    await it.propose(await it.untilLed(), 'meanwhile');
    const fromMs = it.world.nowMs;
    await it.boot(3);
    await it.untilEqual(['before', 'meanwhile']);
    expect(it.world.nowMs - fromMs).toBeLessThan(5000);
    expect(it.voter(3).live.status().term).toBeGreaterThan(45_000);
    expect(it.lines.filter(({ event }) => event.includes('raise the term'))).toEqual([]);
  });
});

test('a voter that hears from a leader only accepts candidates for the next term', async () => {
  const it = new QuorumWorld([1, 2, 3]);
  await it.world.run(async () => {
    await it.boot(1, 2, 3);
    const leader = await it.untilLed();
    const { term } = leader.live.status();
    const send = await outsider(it);
    const [, body] = KINDS[0] ?? ['', { case: undefined }];
    for (const id of [1, 2, 3]) {
      expect(await send(id, id === 1 ? 2 : 1, term + 2, body)).toBe('taken');
    }
    await it.world.sleep(2000);
    expect(it.leader()?.id).toBe(leader.id);
    expect(leader.live.status().term).toBe(term);
  });
});

test('a quorum that has reached its last term logs it, and can start over with --force-new-cluster', async () => {
  // With the limit, it would take seven years to get there.
  const limit = vi.spyOn(TermGrowthLimiter.prototype, 'problemWith').mockReturnValue(undefined);
  onTestFinished(() => limit.mockRestore());
  const it = new QuorumWorld([1, 2, 3]);
  await it.world.run(async () => {
    await it.boot(1, 2, 3);
    await it.propose(await it.untilLed(), 'before');
    await it.untilEqual(['before']);
    const send = await outsider(it);
    const [, body] = KINDS[3] ?? ['', { case: undefined }];
    for (let term = STEP; term < LAST_TERM + STEP; term += STEP) {
      for (const id of [1, 3]) await send(id, 2, Math.min(term, LAST_TERM), body);
    }
    const told = (text: string): boolean => it.lines.some(({ event }) => event.includes(text));
    await it.until('it is logged', () => told('no leader can be elected any more'), 60_000);
    expect(told('used up most of its terms')).toBe(true);
    expect(it.leader()).toBeUndefined();

    for (const id of [1, 2, 3]) await it.voter(id).process.kill({ unsynced: 'keep' });
    await it.boot(1, { forceNewCluster: true });
    await it.untilLed();
    for (const id of [2, 3]) {
      it.voter(id).process.disk.wipe();
      it.voter(id).generation++;
    }
    await it.boot(2, 3);
    await it.propose(await it.untilLed(), 'after');
    await it.untilEqual(['before', 'after']);
  });
});
