/**
 * Lets the Raft leader add, remove and replace quorum voters on request (KIP-853). The log entry of
 * a change also stores what the operator asked for, such as "node 3 must not vote". So that node is
 * not added back automatically, and a later leader can finish replacing it (`membership-reconciler.ts`). If
 * no node can replace a voter, the quorum stays smaller until one can.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import {
  KEPT_WORK_LEVEL,
  METADATA_VERSION,
  finalizedFeatureLevel,
} from '@relevo/controller/cluster/features';
import { isBrokerEligibleToLead } from '@relevo/controller/image';
import type { ClusterImage } from '@relevo/controller/image';
import { findRaftMember, plannedVoterChangesOf, majoritySizeOf } from '@relevo/raft/configuration';
import type { RaftMember, MembershipChange } from '@relevo/raft/configuration';
import {
  VOTER_TIMEOUT_MS,
  withPlannedVoterChange,
  promoteLearnerChange,
} from '@relevo/quorum/membership-reconciler';
import type { QuorumStatus } from '@relevo/quorum/quorum-types';
import type { RaftDriver } from '@relevo/quorum/raft-driver';

/** How long a change of the voters waits for an earlier one, or for the new voter to catch up. */
const WAIT_MS = 3000;
const RETRY_MS = 50;
/** The smallest number of voters that survives a failure. */
const VOTERS_SAFE = 3;

export const supportsRelocations = ({ features }: ClusterImage): boolean =>
  finalizedFeatureLevel(features, METADATA_VERSION) >= KEPT_WORK_LEVEL;

export interface VoterChangesDeps extends Pick<InjectableIoPorts, 'clock' | 'timers' | 'logger'> {
  readonly quorum: RaftDriver;
  readonly image: () => ClusterImage;
}

/** Adds, removes and replaces quorum voters. Any change may reject with NOT_CONTROLLER or REQUEST_TIMED_OUT. */
export class VoterChanges {
  readonly #deps: VoterChangesDeps;

  constructor(deps: VoterChangesDeps) {
    this.#deps = deps;
  }

  /** Whether the node is a quorum voter, or will become one again once it has recovered from a disk replacement. */
  hasVote(id: BrokerId): boolean {
    const { configuration } = this.#deps.quorum.status();
    const { returning } = plannedVoterChangesOf(configuration);
    return findRaftMember(configuration, id)?.voter === true || returning.includes(id);
  }

  /**
   * Promotes an observer to a voter of the quorum. Unless `directoryId` is empty, the node must
   * have that directory id. Rejects with DUPLICATE_VOTER, INVALID_REQUEST or UNSUPPORTED_VERSION.
   */
  async add(id: BrokerId, directoryId = ''): Promise<void> {
    await this.#change((status) => {
      const found = findRaftMember(status.configuration, id);
      if (found?.voter === true)
        throw new ApiError('DUPLICATE_VOTER', `node ${id} is already a voter`);
      if (found === undefined) {
        const observers = listed(status.configuration.learners);
        throw invalid(
          `node ${id} is not an observer of the quorum (observers: ${observers}): start it with controller in process.roles`,
        );
      }
      const other = otherDirectory(found.member, directoryId);
      // Also accept the directory id under which the node is registered as a broker. After losing
      // its metadata log, a node has a new directory id in the quorum, but the operator still finds
      // the old id in its meta.properties.
      const isRegistered = this.#deps.image().brokers.get(id)?.directoryId === directoryId;
      if (other !== undefined && !isRegistered) throw invalid(other);
      if (!answers(status, id)) return `node ${id} at ${found.member.address} does not answer`;
      return promoteLearnerChange(plannedVoterChangesOf(status.configuration), id);
    });
    this.#deps.logger.info('a voter was added on request', { peer: id });
  }

  /**
   * Removes a voter from the quorum; if it is running, it becomes an observer. It can also remove
   * an observer that is down, or cancel the replacement of a decommissioned voter. Rejects with
   * VOTER_NOT_FOUND or INVALID_REQUEST. If `id` is the Raft leader, this transfers the leadership
   * and rejects with NOT_CONTROLLER, so that the caller retries at the new leader.
   */
  async remove(id: BrokerId, directoryId = ''): Promise<void> {
    await this.#change((status) => {
      const { configuration } = status;
      const found = findRaftMember(configuration, id);
      const intents = withPlannedVoterChange(plannedVoterChangesOf(configuration), id, 'removed');
      if (plannedVoterChangesOf(configuration).vacant?.includes(id) === true)
        return { kind: 'update', members: [], intents };
      const runs = answers(status, id);
      const isObserver = runs || plannedVoterChangesOf(configuration).removed.includes(id);
      if (!this.hasVote(id) && (found === undefined || isObserver)) {
        const message = `node ${id} is not a voter (voters: ${listed(configuration.voters)})`;
        throw new ApiError('VOTER_NOT_FOUND', message);
      }
      if (found === undefined) return { kind: 'update', members: [], intents };
      const other = otherDirectory(found.member, directoryId);
      if (other !== undefined) throw new ApiError('VOTER_NOT_FOUND', other);
      const problem = found.voter ? problemWithout(status, id) : undefined;
      if (problem !== undefined) throw invalid(problem);

      return { kind: runs && found.voter ? 'demote' : 'remove', id, intents };
    });
    this.#deps.logger.info('a voter was removed on request', { peer: id });
  }

  /** Explains why quorum voter `id` cannot be replaced by another node now. Returns undefined if it can. */
  problemWithHandOver(id: BrokerId, leaving: ReadonlySet<BrokerId>): string | undefined {
    const step = this.#handOverStep(this.#deps.quorum.status(), id, leaving);
    return typeof step === 'string' ? step : undefined;
  }

  /**
   * Returns a warning for the operator if the quorum would shrink when voter `id` leaves, because
   * too few other nodes can become voters. `leaving` has all nodes that are leaving, including
   * `id`.
   */
  warningOfHandOver(id: BrokerId, leaving: ReadonlySet<BrokerId>): string | undefined {
    const status = this.#deps.quorum.status();
    const { removed } = plannedVoterChangesOf(status.configuration);
    const voters = status.configuration.voters
      .map((one) => one.id)
      .filter((one) => !removed.includes(one));
    const lost =
      voters.filter((one) => leaving.has(one)).length -
      this.#promotableObservers(status, leaving).length;
    if (!voters.includes(id) || lost <= 0) return undefined;
    const cure = 'The next node that joins with controller in process.roles gets it';
    return (
      `the quorum shrinks from ${voters.length} to ${voters.length - lost} voters, because no running node can ` +
      `take the vote of node ${id}. ${cure}`
    );
  }

  /**
   * Promotes an observer to voter, if a decommissioned voter has not been replaced yet and a
   * suitable observer is available.
   */
  async fillVacancy(): Promise<void> {
    await this.#change((status) => {
      const intents = plannedVoterChangesOf(status.configuration);
      if (intents.vacant === undefined) return undefined;
      const [heir] = this.#promotableObservers(status, this.#deps.image().decommissioning);
      return heir === undefined ? undefined : promoteLearnerChange(intents, heir);
    });
  }

  /**
   * Starts replacing the quorum voter `id` with an observer that is not in `leaving`. The
   * replacement is complete once `hasVote(id)` is false. Safe to repeat. Rejects with
   * INVALID_REQUEST if the voter cannot be replaced.
   */
  async handOver(
    id: BrokerId,
    leaving: ReadonlySet<BrokerId>,
    isWanted: () => boolean = () => true,
  ): Promise<void> {
    await this.#change((status) => {
      if (!isWanted()) return undefined;
      const step = this.#handOverStep(status, id, leaving);
      if (typeof step === 'string') throw invalid(step);
      return step;
    });
  }

  /**
   * Returns the next membership change that is needed to replace the voter `id` with another node.
   * Returns the reason as text if the voter cannot be replaced, and undefined if nothing is left to
   * do.
   */
  #handOverStep(
    status: QuorumStatus,
    id: BrokerId,
    leaving: ReadonlySet<BrokerId>,
  ): MembershipChange | string | undefined {
    const image = this.#deps.image();
    if (!this.hasVote(id)) return undefined;
    const { configuration } = status;
    const { removed, vacant = [] } = plannedVoterChangesOf(configuration);
    if (removed.includes(id)) return problemWithout(status, id);
    const intents = withPlannedVoterChange(plannedVoterChangesOf(configuration), id, 'removed');
    const staying = configuration.voters.filter(
      (one) => one.id !== id && !removed.includes(one.id),
    );
    const stays = (one: BrokerId): boolean => one !== id && !leaving.has(one);
    const [heir] = this.#promotableObservers(status, new Set([...leaving, id]));
    if (heir !== undefined)
      return vacant.includes(heir)
        ? promoteLearnerChange(plannedVoterChangesOf(configuration), heir)
        : { kind: 'promote', id: heir, intents };
    const others = [...image.brokers.keys()].filter((one) => stays(one) && !this.hasVote(one));
    if (staying.length === 0 || (staying.length < VOTERS_SAFE && others.length > 0)) {
      const fewer = `, or go on with fewer voters: "relevo cluster remove-voter ${id}"`;
      return (
        `no broker can take the vote of node ${id}: start one with controller in process.roles that was ` +
        `never removed as a voter${staying.length === 0 ? '' : fewer}`
      );
    }
    const left = { ...intents, vacant: [...vacant, id] };
    return problemWithout(status, id) ?? { kind: 'update', members: [], intents: left };
  }

  /**
   * Returns the observers that could become voters now. Those in a rack without a voter come first.
   */
  #promotableObservers(status: QuorumStatus, leaving: ReadonlySet<BrokerId>): BrokerId[] {
    const image = this.#deps.image();
    const { voters, learners } = status.configuration;
    const { removed, returning, vacant = [] } = plannedVoterChangesOf(status.configuration);
    // A node that was removed from the voters must not be promoted again. The exception is a live
    // broker whose seat is still vacant, as when its decommission was cancelled.
    const isFit = (id: BrokerId): boolean =>
      image.brokers.has(id)
        ? isBrokerEligibleToLead(image, id) && (!removed.includes(id) || vacant.includes(id))
        : !removed.includes(id) &&
          !image.retiredDirectories.some(({ brokerId }) => brokerId === id);
    const rackOf = (id: BrokerId): string => image.brokers.get(id)?.rack ?? '';
    const racks = new Set(
      voters
        .filter(({ id }) => !leaving.has(id) && !removed.includes(id))
        .map(({ id }) => rackOf(id)),
    );
    return learners
      .map(({ id }) => id)
      .filter(
        (id) => isFit(id) && !leaving.has(id) && !returning.includes(id) && answers(status, id),
      )
      .sort((a, b) => Number(racks.has(rackOf(a))) - Number(racks.has(rackOf(b))));
  }

  /**
   * Changes the quorum's members, with retries for up to `WAIT_MS`. Before each attempt, `next`
   * returns the change to make, a string with the reason to wait, or undefined if nothing is left
   * to do.
   */
  async #change(
    next: (status: QuorumStatus) => MembershipChange | string | undefined,
  ): Promise<void> {
    const { quorum, clock, timers } = this.#deps;
    const endMs = clock.monotonicMs() + WAIT_MS;
    for (;;) {
      const status = quorum.status();
      if (!status.isLeader) {
        throw new ApiError('NOT_CONTROLLER', 'this node does not lead the quorum');
      }
      const step = status.isChangePending ? 'an earlier change is not committed' : next(status);
      if (step === undefined) return;
      const waitsFor = typeof step === 'string' ? step : await this.#tryChange(step, status);
      if (waitsFor === undefined) return;
      if (clock.monotonicMs() >= endMs) {
        throw new ApiError('REQUEST_TIMED_OUT', `the voters were not changed: ${waitsFor}`);
      }
      await sleep(timers, RETRY_MS);
    }
  }

  /** Tries a membership change once. Resolves with the reason if the change was not made. */
  async #tryChange(
    change: MembershipChange,
    { nodeId }: QuorumStatus,
  ): Promise<string | undefined> {
    const { quorum } = this.#deps;
    try {
      // Transfer leadership first: a leader that demotes itself may step down before it learns the
      // outcome.
      if (change.kind === 'demote' && change.id === nodeId) {
        await quorum.transferLeadership();
        return 'leadership has not moved';
      }
      await quorum.changeMembership(change);
      return undefined;
    } catch (error) {
      if (!(error instanceof ApiError) || error.code === 'NOT_CONTROLLER') throw error;
      return errorMessageOf(error);
    }
  }
}

const invalid = (message: string): ApiError => new ApiError('INVALID_REQUEST', message);

const listed = (members: readonly RaftMember[]): string =>
  members.map(({ id }) => id).join(', ') || 'none';

const otherDirectory = ({ id, directoryId }: RaftMember, wanted: string): string | undefined =>
  wanted === '' || wanted === directoryId
    ? undefined
    : `node ${id} has another directory id: ${directoryId}`;

function answers({ nodeId, peers }: QuorumStatus, id: BrokerId): boolean {
  const peer = peers.find((each) => each.id === id);
  return id === nodeId || (peer?.responsive === true && peer.silentForMs < VOTER_TIMEOUT_MS);
}

/** Explains why removing voter `id` would leave the quorum without a live majority. Undefined if it would not. */
function problemWithout(status: QuorumStatus, id: BrokerId): string | undefined {
  const rest = status.configuration.voters.filter((voter) => voter.id !== id);
  if (rest.length === 0) return `node ${id} is the only voter: add another one first`;
  const down = rest.filter((voter) => !answers(status, voter.id));
  if (rest.length - down.length >= majoritySizeOf(rest)) return undefined;
  return `without node ${id}, the voters that run are no majority: start or remove those that are down first (${listed(down)})`;
}
