/**
 * Elections: first a pre-vote, which changes nothing, then the vote (Raft paper 5.2, thesis 9.6). A
 * replica that has recently heard from a leader refuses both, unless the leader itself asked for
 * the election.
 */
import { assert } from '@relevo/base/assert';
import { term as toTerm, type BrokerId } from '@relevo/base/ids';
import { isVoter, majoritySizeOf } from './configuration.ts';
import { isSameRaftReplica, type RaftVoteReply, type RaftCore } from './core.ts';
import { becomeLeader } from './leader.ts';
import type {
  RaftCoreMessage,
  PreVote,
  PreVoteReply,
  RaftVoteMessage,
  VoteReply,
} from './messages.ts';
import { randomWaitMs, type RandomWaitRange } from './options.ts';

/**
 * Starts a pre-vote when the election timer expires. A candidate that is still writing its own vote
 * to disk only restarts the timer. It has not asked for votes yet, and a new election would add
 * more writes to its slow disk.
 */
export function onElectionTimeout(core: RaftCore, nowMs: number): void {
  const isWriting = core.role.kind === 'candidate' && core.durable.term !== core.term;
  if (isWriting) core.resetElectionTimeout(nowMs);
  else startPreVote(core, nowMs);
}

/** Asks the voters whether we would win an election. */
function startPreVote(core: RaftCore, nowMs: number): void {
  if (!core.electable) {
    core.becomeFollower(core.term, undefined, nowMs);
    core.resetElectionTimeout(nowMs);
    return;
  }
  core.electionAttempts++;
  const ballots =
    core.role.kind === 'preCandidate' ? core.role.ballots : new Map<BrokerId, RaftVoteReply>();
  ballots.set(core.self.id, { granted: true, atMs: nowMs });
  core.role = { kind: 'preCandidate', ballots };
  core.electionDueMs = nowMs + randomWaitMs(core.options.preVoteRetry, core.random);
  for (const voter of core.otherVoters()) {
    core.send(voter, {
      kind: 'preVote',
      nextTerm: toTerm(core.term + 1),
      lastIndex: core.log.lastIndex,
      lastTerm: core.log.lastTerm,
    });
  }
  countPreVotes(core, nowMs);
}

/** Starts a new term. The vote requests go out when our own vote is durable. */
export function startElection(core: RaftCore, transfer: boolean, nowMs: number): void {
  assert(core.electable, 'only an electable replica starts an election', {
    id: core.self.id,
  });
  core.adoptTerm(toTerm(core.term + 1));
  core.voteFor(core.self);
  core.role = { kind: 'candidate', ballots: new Map() };
  core.resetElectionTimeout(nowMs);
  for (const voter of core.otherVoters()) {
    core.sendAfterPersist(voter, {
      kind: 'vote',
      lastIndex: core.log.lastIndex,
      lastTerm: core.log.lastTerm,
      transfer,
    });
  }
}

/** Counts our own vote, now that it is on disk. */
export function onOwnVoteDurable(core: RaftCore, nowMs: number): void {
  const { role, durable, self } = core;
  if (role.kind !== 'candidate' || role.ballots.has(self.id)) return;
  if (durable.term !== core.term || durable.vote === undefined) return;
  assert(isSameRaftReplica(durable.vote, self), 'a candidate votes for itself', {
    term: core.term,
  });
  countVote(core, self.id, true, nowMs);
}

// ------------------------------------------------------------------------------------------ Answering

/**
 * Answers a pre-vote. Must not change any state, whether it grants the vote or not.
 */
export function answerPreVote(
  core: RaftCore,
  message: RaftCoreMessage,
  body: PreVote,
  nowMs: number,
): void {
  const granted =
    body.nextTerm > core.term &&
    !core.leaderIsAlive(nowMs) &&
    core.log.isCoveredBy({ index: body.lastIndex, term: body.lastTerm });
  core.send(message.from, { kind: 'preVoteReply', nextTerm: body.nextTerm, granted });
}

/**
 * Answers a vote request of our own term. The decision depends only on the logs, not on our
 * configuration: the candidate may know of newer members than we do.
 */
export function answerVote(
  core: RaftCore,
  message: RaftCoreMessage,
  body: RaftVoteMessage,
  nowMs: number,
): void {
  const { vote } = core;
  const free =
    vote === undefined ? core.leaderId === undefined : isSameRaftReplica(vote, message.from);
  const granted = free && core.log.isCoveredBy({ index: body.lastIndex, term: body.lastTerm });
  if (granted) {
    core.voteFor(message.from);
    core.resetElectionTimeout(nowMs);
  }
  core.sendAfterPersist(message.from, { kind: 'voteReply', granted });
}

// ------------------------------------------------------------------------------------------- Counting

export function onPreVoteReply(
  core: RaftCore,
  message: RaftCoreMessage,
  body: PreVoteReply,
  nowMs: number,
): void {
  if (message.term > core.term) {
    core.becomeFollower(message.term, undefined, nowMs);
    return;
  }
  if (core.role.kind !== 'preCandidate' || body.nextTerm !== core.term + 1) return;
  if (!isVoter(core.configuration, message.from)) return;
  core.role.ballots.set(message.from.id, { granted: body.granted, atMs: nowMs });
  countPreVotes(core, nowMs);
}

function countPreVotes(core: RaftCore, nowMs: number): void {
  const { role, options } = core;
  assert(role.kind === 'preCandidate', 'a pre-candidate counts pre-votes', { role: role.kind });
  const { voters } = core.configuration;
  const fresh = voters
    .map((voter) => role.ballots.get(voter.id))
    .filter(
      (ballot) =>
        ballot !== undefined && nowMs - ballot.atMs < options.election.minMs * core.timeoutFactor,
    );
  const granted = fresh.filter((ballot) => ballot?.granted === true).length;
  if (granted >= majoritySizeOf(voters)) {
    startElection(core, false, nowMs);
  } else if (fresh.length - granted > voters.length - majoritySizeOf(voters)) {
    giveUpPreVote(core, nowMs);
  }
}

/** Becomes a follower again, after so many voters have refused the pre-vote that no majority is possible. */
function giveUpPreVote(core: RaftCore, nowMs: number): void {
  core.becomeFollower(core.term, undefined, nowMs);
  if (core.leaderContact?.gone === true) {
    // Retry after a short wait: the other voters will soon notice too that the leader is gone.
    core.electionDueMs = nowMs + growingWaitMs(core, core.options.leaderGone);
  } else {
    core.resetElectionTimeout(nowMs);
  }
}

export function onVoteReply(
  core: RaftCore,
  message: RaftCoreMessage,
  body: VoteReply,
  nowMs: number,
): void {
  if (core.role.kind !== 'candidate' || !isVoter(core.configuration, message.from)) return;
  countVote(core, message.from.id, body.granted, nowMs);
}

function countVote(core: RaftCore, from: BrokerId, granted: boolean, nowMs: number): void {
  const { role } = core;
  assert(role.kind === 'candidate', 'a candidate counts votes', { role: role.kind });
  role.ballots.set(from, { granted, atMs: nowMs });
  const { voters } = core.configuration;
  const won = voters.filter((voter) => role.ballots.get(voter.id)?.granted === true);
  if (won.length >= majoritySizeOf(voters)) {
    becomeLeader(core, nowMs);
  } else if (!granted) {
    const retryMs = nowMs + growingWaitMs(core, core.options.splitVote) * core.timeoutFactor;
    core.electionDueMs = Math.min(core.electionDueMs, retryMs);
  }
}

/** The wait before the next election. It doubles with each failure, so that elections succeed on slow networks. */
function growingWaitMs(core: RaftCore, range: RandomWaitRange): number {
  const factor = 2 ** Math.min(Math.max(core.electionAttempts - 1, 0), 10);
  const wait = randomWaitMs(range, core.random) * factor;
  return wait < core.options.election.maxMs
    ? wait
    : randomWaitMs(core.options.election, core.random);
}

// ------------------------------------------------------------------------------------- A leader is gone

/**
 * Call it when node `id` refuses connections, which shows that its process has ended. If it was the
 * leader, this replica starts an election after a short random wait, and no longer refuses to vote
 * for other candidates.
 */
export function onRaftPeerConnectionRefused(core: RaftCore, id: BrokerId, nowMs: number): void {
  const contact = core.leaderContact;
  if (contact?.id !== id || contact.gone || core.role.kind === 'leader') return;
  contact.gone = true;
  const soonMs = nowMs + randomWaitMs(core.options.leaderGone, core.random);
  core.electionDueMs = Math.min(core.electionDueMs, soonMs);
}
