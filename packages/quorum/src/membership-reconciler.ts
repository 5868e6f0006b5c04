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
 * does not remove the old member while that still answers. If the node is at another address, the
 * same entry says so (`relocations.ts` in raft).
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
import { isSameRaftReplica } from '@relevo/raft/core';
import { withRelocation } from '@relevo/raft/relocations';
import { UNKNOWN_DIRECTORY_ID, type ReplicaKey } from '@relevo/raft/replica-key';
import type { RaftStatus } from '@relevo/raft/raft-node';
import type { QuorumAddressBook } from './address-book.ts';

export interface QuorumMembershipOptions {
  readonly voters: readonly { readonly id: number; readonly address: string }[];
  /** How long to wait before replacing a member that is back with another disk. Default: 3,000 ms. */
  readonly delayMs: number | undefined;
  readonly hasRelocations: () => boolean;
  readonly book: Pick<QuorumAddressBook, 'addressOf'>;
  readonly change: (change: MembershipChange) => Promise<void>;
}

const DEFAULT_DELAY_MS = 3000;
/** A voter counts as down after this long without a message. Even a leaderless voter sends one every second. */
export const VOTER_TIMEOUT_MS = 2500;
/** A non-voting member is removed from the quorum after this long without a message. It can rejoin later. */
const OBSERVER_GONE_MS = 30_000;
/** The minimum interval between the leader's attempts to change the members of the quorum. */
const PACE_MS = 200;
/** An answer of the old member that comes this long after a newcomer's introduction shows that both run. */
const BOTH_RUN_MS = 1000;
/** How many removed voters `PlannedVoterChanges.removed` remembers. The oldest are dropped first. */
const REMOVED_MAX = 1000;

/** A node that waits to be added: it is new, or is a member that came back with another disk or address. */
interface Newcomer {
  readonly member: RaftMember;
  /** Why the node cannot be admitted at its address, and what to do. */
  readonly obstacle: string | undefined;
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

  /**
   * Handles a handshake on the leader. Queues a membership change if the node is new, or has a new
   * disk or address. `answers` is false if the node could not be reached at `from.address`.
   */
  onHandshake(
    from: RaftMember,
    answers: boolean,
    configuration: RaftConfiguration,
    nowMs: number,
  ): void {
    const { book } = this.#options;
    const present = findRaftMember(configuration, from.id)?.member;
    const isPresent = present !== undefined && matchesRaftReplicaKey(present, from);
    const waiting = this.#joiningNodes.get(from.id);
    const known = waiting && isSameRaftReplica(waiting.member, from) ? waiting : undefined;
    if (isPresent && answers && from.address === book.addressOf(from.id)) {
      if (known !== undefined) this.#joiningNodes.delete(from.id);
      return;
    }
    if (from.directoryId === UNKNOWN_DIRECTORY_ID) return;
    const obstacle = this.#obstacleAtAddress(from, answers);
    if (known?.member.address === from.address && known.obstacle === obstacle) {
      known.lastMs = nowMs;
      return;
    }
    this.#joiningNodes.set(from.id, { member: from, obstacle, sinceMs: nowMs, lastMs: nowMs });
    if (isPresent || obstacle !== undefined) return;
    if (present === undefined) {
      this.#logger.info('a controller is not a member yet: adding it', { peer: from.id });
      return;
    }
    this.#logger.warn('a controller is back with another disk: replacing the old voter with it', {
      peer: from.id,
      voter: present.directoryId,
      found: from.directoryId,
      address: from.address,
    });
  }

  /** Says why a node that has introduced itself is not admitted, and what to do. `hasLog` is false for an empty one. */
  obstacleTo(key: ReplicaKey, hasLog: boolean, status: RaftStatus): string | undefined {
    const { id } = key;
    const waiting = this.#joiningNodes.get(id);
    const newcomer = waiting && isSameRaftReplica(waiting.member, key) ? waiting : undefined;
    const present = findRaftMember(status.configuration, id)?.member;
    if (present === undefined || matchesRaftReplicaKey(present, key)) return newcomer?.obstacle;
    const heardMs = status.peers.find((peer) => peer.id === id)?.lastContactMs ?? -Infinity;
    // Nobody calls a node with its own id, so the followers speak for a leader that has this id.
    const isTaken =
      newcomer === undefined
        ? status.leaderId === id && !hasLog
        : heardMs > newcomer.sinceMs + BOTH_RUN_MS;
    if (!isTaken) return newcomer?.obstacle;
    return `another node ${id} is running at ${this.#options.book.addressOf(id)}: stop it, or give this one another node.id`;
  }

  #obstacleAtAddress({ id, address }: RaftMember, answers: boolean): string | undefined {
    if (!answers) {
      return `the leader of the quorum cannot reach node ${id} at ${address}: correct its advertised.grpc, or let the other nodes connect to it`;
    }
    const configured = this.#options.voters.find((voter) => voter.id === id)?.address ?? address;
    if (configured === address || this.#options.hasRelocations()) return undefined;
    return (
      `the other nodes look for node ${id} at ${configured}, and follow it to ${address} only from metadata.version 23: ` +
      `finish the upgrade, or put ${id}@${address} into controller.quorum.voters of all nodes and restart them one by one`
    );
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
      ...[...this.#joiningNodes.values()].flatMap((one) => {
        const step = this.#stepFor(one, status, nowMs);
        return step === undefined ? [] : this.#withRelocation(step, one.member, status);
      }),
      ...voters
        .filter(({ id }) => isRemoved(id))
        .map(({ id }) => ({ kind: 'demote' as const, id })),
      ...learners
        .filter(({ id }) => !shouldVote(id) && silentForMs(status, id, nowMs) > OBSERVER_GONE_MS)
        .map(({ id }) => ({ kind: 'remove' as const, id })),
    ];
  }

  /** Adds to a change that the newcomer has left the addresses that the settings and the log have for it. */
  #withRelocation(change: MembershipChange, to: RaftMember, status: RaftStatus): MembershipChange {
    const { voters, book, hasRelocations } = this.#options;
    if (!hasRelocations()) return change;
    const { configuration } = status;
    const others = [...voters, ...configuration.voters, ...configuration.learners]
      .filter(({ id }) => id === to.id)
      .map(({ address }) => address);
    others.push(book.addressOf(to.id) ?? to.address);
    return { ...change, relocations: withRelocation(configuration.relocations ?? [], to, others) };
  }

  #stepFor(newcomer: Newcomer, status: RaftStatus, nowMs: number): MembershipChange | undefined {
    const { member, obstacle, sinceMs, lastMs } = newcomer;
    const { id } = member;
    if (nowMs - lastMs > OBSERVER_GONE_MS) this.#joiningNodes.delete(id);
    if (nowMs - lastMs >= VOTER_TIMEOUT_MS || obstacle !== undefined) return undefined;
    const present = findRaftMember(status.configuration, id);
    if (present === undefined) return { kind: 'addLearner', member };
    const isSilent = silentForMs(status, id, nowMs) >= VOTER_TIMEOUT_MS;
    if (matchesRaftReplicaKey(present.member, member)) {
      if (this.#options.book.addressOf(id) !== member.address)
        return isSilent ? { kind: 'update', members: [member] } : undefined;
      this.#joiningNodes.delete(id);
      return undefined;
    }
    const isDue = nowMs - sinceMs >= (this.#options.delayMs ?? DEFAULT_DELAY_MS);
    if (!isDue || !isSilent) return undefined;
    const intents = plannedVoterChangesOf(status.configuration);
    const returns = present.voter && !intents.removed.includes(id);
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
