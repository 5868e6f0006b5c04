/**
 * Keeps the members in line with the configuration of the nodes. A voter that comes back with an
 * empty disk has a new identity (invariant K5) and is not a member, so the leader replaces the old
 * identity with the new one, step by step:
 *
 *     old disk a member ──remove──▶ no member ──addLearner──▶ learner ──promote, caught up──▶ voter
 *
 * A configured node that never was a member begins at the second step.
 *
 * Each step only depends on the current members, so a new leader continues where the last one
 * stopped. The leader waits a little before the first step, because the directory may just not have
 * been mounted, and never takes it while the old disk answers.
 */
import { isMutated } from '@relevo/base/mutations';
import { messageOf } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import { findMember, isReplica } from '@relevo/raft/configuration';
import type { Configuration, Member, MembershipChange } from '@relevo/raft/configuration';
import { UNPINNED } from '@relevo/raft/replica-key';
import type { ReplicaKey } from '@relevo/raft/replica-key';
import type { RaftStatus } from '@relevo/raft/raft-node';

export interface VoterReplacementOptions {
  /** The configured voters. */
  readonly voters: readonly { readonly id: number; readonly address: string }[];
  /** Default: 3,000 ms. */
  readonly delayMs: number | undefined;
  readonly change: (change: MembershipChange) => Promise<void>;
}

const DEFAULT_DELAY_MS = 3000;
/**
 * A voter that is silent for this long is down; one without a leader introduces itself about once a
 * second.
 */
export const SILENT_MS = 2500;
/** The interval between checks, also after a failed step. */
const PACE_MS = 200;

/** A node with the id of a voter, but another disk. */
interface Newcomer {
  readonly member: Member;
  readonly sinceMs: number;
  lastMs: number;
}

const answers = ({ peers }: RaftStatus, id: BrokerId, nowMs: number): boolean =>
  nowMs - (peers.find((peer) => peer.id === id)?.lastContactMs ?? -Infinity) < SILENT_MS;

export class VoterReplacement {
  readonly #logger: Logger;
  readonly #options: VoterReplacementOptions;
  readonly #newcomers = new Map<BrokerId, Newcomer>();
  #nextMs = 0;
  #busy = false;

  constructor(deps: { readonly logger: Logger }, options: VoterReplacementOptions) {
    this.#logger = deps.logger;
    this.#options = options;
  }

  /** A voter has sent a message to this node, the leader. */
  heard(from: ReplicaKey, configuration: Configuration, nowMs: number): void {
    const present = findMember(configuration, from.id)?.member;
    if (present !== undefined && isReplica(present, from)) return;
    const known = this.#newcomers.get(from.id);
    if (known?.member.directoryId === from.directoryId) {
      known.lastMs = nowMs;
      return;
    }
    const address = this.#options.voters.find(({ id }) => id === from.id)?.address;
    if (address === undefined || from.directoryId === UNPINNED) return;
    const member = { id: from.id, directoryId: from.directoryId, address };
    this.#newcomers.set(from.id, { member, sinceMs: nowMs, lastMs: nowMs });
    if (present === undefined) {
      this.#logger.info('a controller is not a voter yet: adding it', { peer: from.id });
      return;
    }
    this.#logger.warn('a controller is back with another disk: replacing the old voter with it', {
      peer: from.id,
      voter: present.directoryId,
      found: from.directoryId,
    });
  }

  /** Leadership was lost. */
  reset(): void {
    this.#newcomers.clear();
  }

  tick(status: RaftStatus, nowMs: number): void {
    if (!status.leadsForSure || status.changePending || this.#busy || nowMs < this.#nextMs) return;
    this.#nextMs = nowMs + PACE_MS;
    const change = this.#nextStep(status, nowMs);
    if (change !== undefined) void this.#make(change);
  }

  #nextStep(status: RaftStatus, nowMs: number): MembershipChange | undefined {
    const { learners } = status.configuration;
    // A silent learner may be down, or back with yet another disk. It must not block the next steps.
    const isReady = ({ id }: Member): boolean =>
      this.#options.voters.some((one) => one.id === id) &&
      (answers(status, id, nowMs) || isMutated('lost-learner-stays'));
    const learner = learners.find(isReady);
    if (learner !== undefined) {
      this.#newcomers.delete(learner.id);
      return { kind: 'promote', id: learner.id };
    }
    for (const newcomer of this.#newcomers.values()) {
      const step = this.#stepFor(newcomer, status, nowMs);
      if (step !== undefined) return step;
    }
    return undefined;
  }

  #stepFor(newcomer: Newcomer, status: RaftStatus, nowMs: number): MembershipChange | undefined {
    const { member, sinceMs, lastMs } = newcomer;
    if (nowMs - lastMs >= SILENT_MS) return undefined;
    const present = findMember(status.configuration, member.id)?.member;
    if (present === undefined) return { kind: 'addLearner', member };
    if (isReplica(present, member)) {
      this.#newcomers.delete(member.id);
      return undefined;
    }
    const isDue = nowMs - sinceMs >= (this.#options.delayMs ?? DEFAULT_DELAY_MS);
    return isDue && !answers(status, member.id, nowMs)
      ? { kind: 'remove', id: member.id }
      : undefined;
  }

  async #make(change: MembershipChange): Promise<void> {
    this.#busy = true;
    const peer = change.kind === 'addLearner' ? change.member.id : 'id' in change && change.id;
    try {
      await this.#options.change(change);
      this.#logger.info('members of the quorum changed', { peer, step: change.kind });
    } catch (error) {
      // It is retried: usually the learner has not caught up yet.
      const facts = { peer, step: change.kind, error: messageOf(error) };
      this.#logger.debug('a change of the quorum members must wait', facts);
    } finally {
      this.#busy = false;
    }
  }
}
