/**
 * The Raft leader adds, promotes and removes quorum members automatically. A node should vote if it
 * is a configured voter or a voter whose disk is being replaced, unless its vote was taken away.
 *
 *     no member ──introduces itself──▶ learner ──should vote, caught up──▶ voter
 *         ▲                             │    ▲                              │
 *         └──silent, should not vote────┘    └───────────removed────────────┘
 *
 * A learner that should not vote is an observer. A member that restarts with an empty disk counts
 * as a different node (invariant K5): the leader removes the old member, and adds the new one as a
 * learner. The leader first waits a little, because the disk may just not have been mounted, and
 * does not remove the old member while that still answers.
 *
 * Each step only depends on the current configuration, so a new leader continues where the last
 * one stopped.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import {
  findRaftMember,
  plannedVoterChangesOf,
  matchesRaftReplicaKey,
} from '@relevo/raft/configuration';
import type {
  RaftConfiguration,
  PlannedVoterChanges,
  RaftMember,
  MembershipChange,
} from '@relevo/raft/configuration';
import { UNKNOWN_DIRECTORY_ID } from '@relevo/raft/replica-key';
import type { RaftStatus } from '@relevo/raft/raft-node';

export interface QuorumMembershipOptions {
  readonly voters: readonly { readonly id: number; readonly address: string }[];
  /** How long to wait before replacing a member that is back with another disk. Default: 3,000 ms. */
  readonly delayMs: number | undefined;
  /** Whether all nodes are new enough to support non-voting members and the membership lists in `PlannedVoterChanges`. */
  readonly hasObservers: () => boolean;
  readonly change: (change: MembershipChange) => Promise<void>;
}

const DEFAULT_DELAY_MS = 3000;
/** A voter counts as down after this long without a message. Even a leaderless voter sends one every second. */
export const VOTER_TIMEOUT_MS = 2500;
/** A non-voting member is removed from the quorum after this long without a message. It can rejoin later. */
const OBSERVER_GONE_MS = 30_000;
/** The minimum interval between the leader's attempts to change the members of the quorum. */
const PACE_MS = 200;
/** How many removed voters `PlannedVoterChanges.removed` remembers. The oldest are dropped first. */
const REMOVED_MAX = 1000;

/** A node that waits to be added: it is new, or is a member that came back with another disk or address. */
interface Newcomer {
  readonly member: RaftMember;
  readonly sinceMs: number;
  lastMs: number;
}

/**
 * `PlannedVoterChanges` has three lists of node ids that decide who should vote. Returns a copy in which `id`
 * is only in the list named `intent`, or in no list if `intent` is omitted.
 */
export function withPlannedVoterChange(
  before: PlannedVoterChanges,
  id: BrokerId,
  intent?: keyof PlannedVoterChanges,
): PlannedVoterChanges {
  const list = (name: keyof PlannedVoterChanges): BrokerId[] => [
    ...(before[name] ?? []).filter((other) => other !== id),
    ...(name === intent ? [id] : []),
  ];
  return {
    removed: list('removed').slice(-REMOVED_MAX),
    returning: list('returning'),
    vacant: list('vacant'),
  };
}

/**
 * Builds the change that makes a Raft learner a voter. Unless the node is regaining its own vote,
 * it succeeds the first of the decommissioned voters that await a replacement (`before.vacant`).
 */
export function promoteLearnerChange(before: PlannedVoterChanges, id: BrokerId): MembershipChange {
  const { returning, vacant = [] } = before;
  const isOwn = returning.includes(id) || vacant.includes(id);
  return {
    kind: 'promote',
    id,
    intents: withPlannedVoterChange(isOwn ? before : { ...before, vacant: vacant.slice(1) }, id),
  };
}

const silentForMs = ({ peers }: RaftStatus, id: BrokerId, nowMs: number): number =>
  nowMs - (peers.find((peer) => peer.id === id)?.lastContactMs ?? -Infinity);

export class QuorumMembershipReconciler {
  readonly #logger: Logger;
  readonly #options: QuorumMembershipOptions;
  readonly #joiningNodes = new Map<BrokerId, Newcomer>();
  #turn = 0;
  #nextMs = 0;
  #busy = false;

  constructor(deps: { readonly logger: Logger }, options: QuorumMembershipOptions) {
    this.#logger = deps.logger;
    this.#options = options;
  }

  /** Handles a handshake on the leader. Queues a membership change if the node is new, or has a new disk or address. */
  onHandshake(from: RaftMember, configuration: RaftConfiguration, nowMs: number): void {
    const configured = this.#options.voters.find(({ id }) => id === from.id);
    const present = findRaftMember(configuration, from.id)?.member;
    const isPresent = present !== undefined && matchesRaftReplicaKey(present, from);
    if (isPresent && (configured !== undefined || present.address === from.address)) return;
    if (configured === undefined && !this.#options.hasObservers()) return;
    if (from.directoryId === UNKNOWN_DIRECTORY_ID) return;
    const member = { ...from, address: configured?.address ?? from.address };
    const known = this.#joiningNodes.get(from.id);
    if (known?.member.directoryId === from.directoryId && known.member.address === member.address) {
      known.lastMs = nowMs;
      return;
    }
    this.#joiningNodes.set(from.id, { member, sinceMs: nowMs, lastMs: nowMs });
    if (isPresent) return;
    if (present === undefined) {
      this.#logger.info('a controller is not a member yet: adding it', { peer: from.id });
      return;
    }
    this.#logger.warn('a controller is back with another disk: replacing the old voter with it', {
      peer: from.id,
      voter: present.directoryId,
      found: from.directoryId,
    });
  }

  /** Forgets the nodes that wait to join. It is called when this node loses leadership. */
  reset(): void {
    this.#joiningNodes.clear();
  }

  tick(status: RaftStatus, nowMs: number): void {
    if (!status.leadsForSure || status.changePending || this.#busy || nowMs < this.#nextMs) return;
    this.#nextMs = nowMs + PACE_MS;
    const steps = this.#dueChanges(status, nowMs);
    const change = steps[this.#turn % steps.length];
    if (change !== undefined) void this.#applyChange(change);
  }

  /** Lists the membership changes that are due, the most urgent first. */
  #dueChanges(status: RaftStatus, nowMs: number): MembershipChange[] {
    const { voters, learners } = status.configuration;
    const intents = plannedVoterChangesOf(status.configuration);
    const isRemoved = (id: BrokerId): boolean => intents.removed.includes(id);
    const shouldVote = (id: BrokerId): boolean =>
      !isRemoved(id) &&
      (intents.returning.includes(id) || this.#options.voters.some((one) => one.id === id));
    // Promote only learners that respond, so that a dead one does not block other changes.
    const isReady = ({ id }: RaftMember): boolean =>
      shouldVote(id) && silentForMs(status, id, nowMs) < VOTER_TIMEOUT_MS;
    const promotions = learners.filter(isReady).map(({ id }) => promoteLearnerChange(intents, id));
    return [
      ...promotions,
      ...[...this.#joiningNodes.values()].flatMap((one) => this.#stepFor(one, status, nowMs) ?? []),
      ...voters
        .filter(({ id }) => isRemoved(id))
        .map(({ id }) => ({ kind: 'demote' as const, id })),
      ...learners
        .filter(({ id }) => !shouldVote(id) && silentForMs(status, id, nowMs) > OBSERVER_GONE_MS)
        .map(({ id }) => ({ kind: 'remove' as const, id })),
    ];
  }

  #stepFor(newcomer: Newcomer, status: RaftStatus, nowMs: number): MembershipChange | undefined {
    const { member, sinceMs, lastMs } = newcomer;
    const { id } = member;
    if (nowMs - lastMs > OBSERVER_GONE_MS) this.#joiningNodes.delete(id);
    if (nowMs - lastMs >= VOTER_TIMEOUT_MS) return undefined;
    const present = findRaftMember(status.configuration, id);
    if (present === undefined) return { kind: 'addLearner', member };
    if (matchesRaftReplicaKey(present.member, member)) {
      if (present.member.address !== member.address) return { kind: 'update', members: [member] };
      this.#joiningNodes.delete(id);
      return undefined;
    }
    const isDue = nowMs - sinceMs >= (this.#options.delayMs ?? DEFAULT_DELAY_MS);
    if (!isDue || silentForMs(status, id, nowMs) < VOTER_TIMEOUT_MS) return undefined;
    const intents = plannedVoterChangesOf(status.configuration);
    const returns = present.voter && !intents.removed.includes(id) && this.#options.hasObservers();
    return returns
      ? { kind: 'remove', id, intents: withPlannedVoterChange(intents, id, 'returning') }
      : { kind: 'remove', id };
  }

  async #applyChange(change: MembershipChange): Promise<void> {
    this.#busy = true;
    const peer =
      'id' in change ? change.id : ('member' in change ? change.member : change.members[0])?.id;
    try {
      await this.#options.change(change);
      this.#turn = 0;
      this.#logger.info('members of the quorum changed', { peer, step: change.kind });
    } catch (error) {
      // The change failed, usually because a learner lags too far to become a voter. Try a
      // different pending change next, so that this one does not block the others.
      this.#turn++;
      const facts = { peer, step: change.kind, error: errorMessageOf(error) };
      this.#logger.debug('a change of the quorum members must wait', facts);
    } finally {
      this.#busy = false;
    }
  }
}
