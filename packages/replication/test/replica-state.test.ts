import { defined } from '@relevo/base/assert';
import { brokerId } from '@relevo/base/ids';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import type { ReportedLogPosition } from '#compiled/divergence';
import { ReplicaCompletenessStateMachine } from '#compiled/replica-completeness-state-machine';
import type {
  FollowerLogEnd,
  PartitionMetadataAndCatchUp,
} from '#compiled/replica-completeness-state-machine';
import { expect, test } from 'vitest';

const ids = (members: readonly number[]) => members.map(brokerId);
const at = (lastEpoch: number, endOffset: number): ReportedLogPosition => ({
  lastEpoch: lastEpoch as LeaderEpoch,
  endOffset: endOffset as Offset,
});

/**
 * Applies a script of events to broker 1, and returns the effect of the last one. It leads epoch 3
 * with a log that ends at 20. Broker 2 is in sync, 3 is an eligible leader, and 4 is neither.
 */
function play(script: string, roundTripMs = 0) {
  const state = new ReplicaCompletenessStateMachine(brokerId(1), { roundTripMs });
  const leader = {
    leaderEpoch: 3 as LeaderEpoch,
    isr: ids([1, 2]),
    peers: ids([2, 3]),
    hasHeardAll: false,
    hasHeardInSync: false,
  };
  let nowMs = 0;
  const subscribes = (id: number, position: FollowerLogEnd, unclean = false) =>
    state.followerSubscribes(brokerId(id), position, unclean, nowMs);
  const events: Record<string, () => unknown> = {
    opens: () => state.opened(false),
    'opens cleanly': () => state.opened(false, true),
    'clean 4 has less': () => subscribes(4, { ...at(2, 19), hadCleanEnd: true }),
    'clean 4 has more': () => subscribes(4, { ...at(2, 21), hadCleanEnd: true }),
    'clean 3 has more': () => subscribes(3, { ...at(2, 21), hadCleanEnd: true }),
    torn: () => state.opened(true),
    leads: () => state.beganToLead(leader, at(2, 20), false, nowMs),
    'leads first': () =>
      state.beganToLead({ ...leader, leaderEpoch: 0 as LeaderEpoch }, at(-1, 0), false, nowMs),
    'accepts loss': () => state.beganToLead(leader, at(2, 20), true, nowMs),
    stops: () => state.stoppedLeading(),
    commits: () => state.committed(),
    'hears 2': () => ((leader.hasHeardInSync = true), state.peersChanged()),
    'hears all': () => ((leader.hasHeardAll = true), state.peersChanged()),
    '2 has as much': () => subscribes(2, at(2, 20)),
    '2 has more': () => subscribes(2, at(2, 21)),
    '2 has a wrong epoch': () => subscribes(2, at(3, 21)),
    '3 has more': () => subscribes(3, at(2, 21)),
    '4 has less': () => subscribes(4, at(2, 19)),
    '4 has more': () => subscribes(4, at(2, 21)),
    '4 has more uncleanly': () => subscribes(4, at(2, 21), true),
    '2 has less': () => state.leaderIsBehind(brokerId(2)),
    follows: () => state.onSubscriptionAccepted(false),
    'catches up': () => state.onSubscriptionAccepted(true),
    'is alone': () => state.reconciled(situation({ isr: [1], leader: 1 })),
    'has peers': () => state.reconciled(situation({ isr: [1, 2], leader: 1 })),
    '5 s': () => (nowMs += 5_000),
    '10 s': () => (nowMs += 10_000),
    news: () => state.takeWaitEvent(nowMs),
    needed: () => state.keptInUse(),
    fails: () => state.failed({ reason: 'a test', cause: 'disk' }),
  };
  const effects = script.split(', ').map((name) => defined(events[name], name)());
  return { state, nowMs, effect: effects.at(-1) };
}

interface Cluster {
  readonly isr: readonly number[];
  readonly elr?: readonly number[];
  readonly offline?: readonly number[];
  readonly fenced?: readonly number[];
  /** -1: none. */
  readonly leader: number;
}

function situation(
  cluster: Cluster & Partial<PartitionMetadataAndCatchUp>,
): PartitionMetadataAndCatchUp {
  const { isr, elr = [], offline = [], fenced = [], leader, ...more } = cluster;
  const sets = { replicas: ids([1, 2, 3]), isr: ids(isr), elr: ids(elr), offline: ids(offline) };
  return {
    placement: { ...sets, leader: brokerId(leader) },
    isLive: (id) => !fenced.includes(id),
    minIsr: 2,
    uncleanAllowed: false,
    progress: 'unanswered',
    nowMs: 0,
    ...more,
  };
}

const [COMPARE, REFUSE] = [{ kind: 'compare' }, { kind: 'refuse' }];
const RESIGN = { kind: 'resign', truncateTo: 20 };

test.each<[string, string, unknown?]>([
  ['opens', 'unverified'],
  ['follows', 'unverified'],
  ['catches up', 'verified'],
  ['catches up, follows, leads, 2 has more', 'verified', COMPARE],
  ['leads first', 'verified'],
  ['accepts loss', 'verified'],
  ['leads, stops', 'unverified'],
  ['leads, commits, stops', 'verified'],
  ['leads, hears 2', 'verifying', false],
  ['leads, hears all', 'verified', true],
  ['leads, 2 has as much', 'verifying', COMPARE],
  ['leads, 2 has a wrong epoch', 'verifying', COMPARE],
  ['leads, 2 has more', 'behind', RESIGN],
  ['leads, hears 2, 10 s, 3 has more', 'behind', RESIGN],
  ['leads, 4 has less', 'verifying', COMPARE],
  ['leads, 4 has more', 'verifying', REFUSE],
  ['leads, hears 2, 10 s, 4 has more', 'verifying', COMPARE],
  ['opens cleanly, leads, hears 2, clean 4 has more', 'verifying', REFUSE],
  ['opens cleanly, leads, hears 2, clean 4 has more, 5 s, clean 4 has more', 'verifying', COMPARE],
  ['opens cleanly, leads, hears 2, 5 s, 4 has more', 'verifying', REFUSE],
  ['opens cleanly, leads, 5 s, clean 4 has more', 'verifying', REFUSE],
  ['opens, leads, hears 2, 5 s, clean 4 has more', 'verifying', REFUSE],
  ['opens cleanly, leads, hears 2, clean 4 has less, 5 s, clean 3 has more', 'behind', RESIGN],
  ['leads, hears 2, 5 s, news', 'verifying', undefined],
  ['leads, 10 s, news', 'verifying', undefined],
  ['leads, hears 2, 10 s, news', 'verifying', 'over'],
  ['leads, hears 2, 10 s, news, news', 'verifying', undefined],
  ['leads, hears 2, 5 s, 4 has more, 5 s, news', 'verifying', 'extended'],
  ['leads, 2 has more, stops, commits, has peers', 'behind', false],
  ['leads, 2 has more, is alone', 'unverified', true],
  ['leads, 2 has more, follows', 'behind'],
  ['leads, 2 has more, catches up', 'restored'],
  ['torn, hears all', 'truncated', false],
  ['leads, hears 2, commits, 10 s, news', 'verified', undefined],
  ['torn, has peers', 'truncated', false],
  ['torn, follows, is alone', 'unverified', true],
  ['torn, catches up, follows, has peers', 'restored', false],
  ['torn, catches up, is alone', 'verified', true],
  ['is alone', 'unverified', false],
])('%s: %s', (script, completeness, expected) => {
  const { state, effect } = play(script);
  expect([state.completeness, effect]).toEqual([completeness, expected]);
  expect(state.mayLead).toBe(completeness.includes('verif'));
  expect(state.isVerified).toBe(completeness === 'verified');
});

test.each(['torn', 'torn, catches up', 'leads, 2 has more'])('%s: to lead is a bug', (script) => {
  expect(() => play(`${script}, leads`)).toThrow('only an eligible replica');
});

test.each([
  ['needed', 'needed', true],
  ['needed, needed', 'needed', false],
  ['needed, fails', 'offline', true],
  ['fails, fails', 'offline', false],
  ['fails, needed', 'offline', false],
])('%s: %s', (script, condition, isNews) => {
  const { state, effect } = play(script);
  expect([state.condition, effect]).toEqual([condition, isNews]);
  expect(state.mayLead).toBe(condition !== 'offline');
  expect(state.failure?.cause).toBe(condition === 'offline' ? 'disk' : undefined);
});

test.each([
  ['leads, 10 s, 10 s', false],
  ['leads, hears 2, 5 s', false],
  ['leads, hears 2, 10 s', true],
  ['leads, hears all', true],
  ['leads, hears 2, 5 s, 4 has more, 5 s', false],
  ['leads, hears 2, 5 s, 4 has more, 10 s', true],
  ['leads, hears 2, 5 s, 4 has more uncleanly, 5 s', true],
])('%s: appends, and admits any follower: %s', (script, may) => {
  const { state, nowMs } = play(script);
  expect([state.mayAppend(nowMs), state.whoMayJoinIsr(nowMs)]).toEqual([
    may,
    may ? 'any' : 'peers',
  ]);
});

/** Whether the mark is cleared, and what is reported. */
const STEPS = {
  eligible: [true, undefined],
  returns: [true, { offline: false, mayLack: false }],
  waits: [false, undefined],
  leaves: [false, { offline: false, mayLack: true }],
  ineligible: [false, { offline: true, mayLack: true }],
  quiet: [false, undefined],
  offline: [false, { offline: true, mayLack: false }],
};
const BEHIND_2 = 'leads, 2 has more';
const FOLLOWS = { isr: [1, 2, 3], offline: [1], progress: 'caughtUp' } as const;

test.each<[string, Cluster & Partial<PartitionMetadataAndCatchUp>, keyof typeof STEPS]>([
  ['opens', { isr: [1, 2], leader: 1 }, 'quiet'],
  ['torn, fails', { isr: [1, 2], leader: 2 }, 'offline'],
  ['fails', { isr: [2], offline: [1], leader: 2 }, 'quiet'],
  // It was reported as truncated, and has kept its place.
  ['torn, fails', { isr: [2], elr: [1], offline: [1], leader: 2 }, 'offline'],
  ['fails', { isr: [1], offline: [1], leader: -1 }, 'quiet'],
  // In neither set, or alone in them.
  ['torn', { isr: [2, 3], leader: 2 }, 'eligible'],
  ['torn', { isr: [1], offline: [1], leader: -1 }, 'returns'],
  ['torn', { isr: [], elr: [1], leader: -1 }, 'eligible'],
  // Another leads.
  ['torn', { isr: [1, 2], leader: 2 }, 'waits'],
  ['torn', { isr: [1, 2], offline: [1], leader: 2, progress: 'lacking' }, 'leaves'],
  ['torn', { isr: [2], elr: [1], leader: 2, progress: 'lacking' }, 'leaves'],
  ['torn', { isr: [2], elr: [1], leader: 2, progress: 'copying' }, 'waits'],
  ['torn', { isr: [2], elr: [1], offline: [1], leader: 2, progress: 'caughtUp' }, 'returns'],
  // No other replica leads, but one may later.
  ['torn', { isr: [1, 2, 3], leader: 1 }, 'ineligible'],
  ['torn', { isr: [1, 2, 3], leader: -1 }, 'ineligible'],
  ['torn', { isr: [1, 2, 3], offline: [1, 2], leader: -1 }, 'waits'],
  ['torn', { isr: [1], elr: [2], leader: 1 }, 'ineligible'],
  ['torn', { isr: [1, 2, 3], leader: 1, uncleanAllowed: true }, 'leaves'],
  // None of the others has more.
  ['torn', { isr: [1, 2, 3], offline: [2, 3], leader: 1 }, 'eligible'],
  ['torn', { isr: [1, 2, 3], offline: [2, 3], leader: -1 }, 'waits'],
  ['torn', { isr: [1, 2, 3], offline: [1, 2, 3], leader: -1 }, 'leaves'],
  // Another one has more, but is ineligible too.
  [BEHIND_2, { isr: [1, 2], offline: [2], leader: 1 }, 'ineligible'],
  [BEHIND_2, { isr: [1, 2], offline: [2], leader: 1, nowMs: 10_000 }, 'eligible'],
  [BEHIND_2, { isr: [1, 2], offline: [1, 2], leader: -1 }, 'waits'],
  [BEHIND_2, { isr: [1, 3], offline: [1, 3], leader: -1 }, 'leaves'],
  // A third one leads. It may be as short, and the longer one must get its turn.
  [`${BEHIND_2}, follows`, { ...FOLLOWS, leader: 3 }, 'waits'],
  [`${BEHIND_2}, follows`, { ...FOLLOWS, leader: 3, nowMs: 10_000 }, 'returns'],
  [`${BEHIND_2}, follows`, { ...FOLLOWS, leader: 3, isr: [1, 3] }, 'returns'],
  [`${BEHIND_2}, follows`, { ...FOLLOWS, leader: 2 }, 'returns'],
  [`${BEHIND_2}, catches up`, { ...FOLLOWS, leader: 3 }, 'returns'],
  // Another one has less.
  ['torn, 2 has less', { isr: [1], elr: [2, 3], offline: [2], leader: 1 }, 'eligible'],
  ['torn, 2 has less', { isr: [1], elr: [3], leader: 1 }, 'ineligible'],
  ['torn, 2 has less', { isr: [3], elr: [1, 2], leader: 3 }, 'waits'],
  ['torn, 2 has less, follows', { isr: [1], elr: [2], leader: 1 }, 'ineligible'],
  ['leads, 3 has more, 2 has less', { isr: [1], elr: [2, 3], leader: 1 }, 'ineligible'],
])('%s, %j: %s', (script, cluster, step) => {
  const { state } = play(script);
  const report = state.report(situation(cluster));
  expect([state.reconciled(situation(cluster)), report]).toEqual(STEPS[step]);
});

test('at a distance, a replica that is behind waits longer for the one that has more', () => {
  const { state } = play(`${BEHIND_2}, follows`, 400);
  const returns = (nowMs: number) => state.reconciled(situation({ ...FOLLOWS, leader: 3, nowMs }));
  expect([18_000, 19_000].map(returns)).toEqual([false, true]);
});

test.each<[Cluster & Partial<PartitionMetadataAndCatchUp>, string]>([
  [{ isr: [1, 2], leader: 1 }, 'none'],
  [{ isr: [1], elr: [2], leader: 1 }, 'none'],
  [{ isr: [1], elr: [2], fenced: [2], leader: 1 }, 'leads'],
  [{ isr: [1, 2], offline: [2], leader: 1 }, 'leads'],
  [{ isr: [1], minIsr: 1, leader: 1 }, 'leads'],
  [{ isr: [1, 2, 3], leader: 2 }, 'none'],
  [{ isr: [1, 2], leader: 2 }, 'follows'],
  [{ isr: [1, 2], offline: [1], leader: 2 }, 'none'],
  [{ isr: [1, 2], minIsr: 1, leader: 2 }, 'none'],
  // The two others can never be enough.
  [{ isr: [1, 2, 3], minIsr: 3, leader: 2 }, 'none'],
  [{ isr: [2], leader: 2 }, 'none'],
])('%j: a damaged replica is needed: %s', (cluster, need) => {
  expect(play('opens').state.neededRole(situation(cluster))).toBe(need);
});
