/**
 * Keeps the in-sync sets of the partitions led here up to date: asks each `LeaderReplica` for a
 * proposal, and gives it what the controller has decided. `IsrProposals` carries the requests.
 */
import { defined } from '@relevo/base/assert';
import type { MinInSyncRacksRule } from '@relevo/base/in-sync';
import type { BrokerEpoch, BrokerId } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { degradedBrokers } from '@relevo/controller/brokers/degradation';
import {
  moveAwaitsLeaderApproval,
  brokerLeaderEligibilityLookupOf,
  electionRulesOf,
} from '@relevo/controller/leaders/elections';
import type { ClusterImage } from '@relevo/controller/image';
import { addingReplicasOf } from '@relevo/controller/moves/moves';
import type { MetadataDelta } from '@relevo/controller/replay';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import type {
  BrokerEpochAndHealth,
  IsrOutcome,
  IsrProposal,
  LeaderReplica,
  PartitionState,
} from '@relevo/replication/leader-replica';
import type { Partition } from '../partition.ts';
import type { PartitionMetrics } from '../partition-metrics.ts';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';
import type { ReplicationServer } from './replication-server.ts';

interface IsrManagerDeps extends Pick<InjectableIoPorts, 'clock' | 'logger'> {
  readonly metrics: PartitionMetrics;
  readonly table: LocalReplicaRegistry;
  readonly localId: BrokerId;
  readonly topicDefaults: TopicSettings;
  readonly image: () => ClusterImage;
  readonly brokerEpoch: () => BrokerEpoch;
  readonly isClosed: () => boolean;
  readonly tookUpMs: ReplicationServer['tookUpMs'];
  readonly propose: (led: Partition, replica: LeaderReplica, proposal: IsrProposal) => void;
}

export class IsrManager {
  readonly #deps: IsrManagerDeps;

  constructor(deps: IsrManagerDeps) {
    this.#deps = deps;
  }

  /** Proposes another in-sync set, if this broker leads the partition and a change is due. */
  review(partition: Partition): void {
    const replica = partition.leader?.replica;
    if (replica === undefined || this.#deps.isClosed()) return;
    const nowMs = this.#deps.clock.monotonicMs();
    const handsOver = replica.isMoving && this.#awaitsHandOver(partition);
    // Followers on slow ("degraded") brokers are normally dropped from the ISR. A leader with a
    // full disk keeps them, because it may have to hand the leadership to one of them.
    const spares = partition.leader?.hasFullDisk === false;
    const proposal = replica.proposeIsr(
      (id) => this.#brokerView(id, spares),
      nowMs,
      partition.state.whoMayJoinIsr(nowMs),
      handsOver,
    );
    if (proposal === undefined) return;
    partition.wake();
    this.#deps.propose(partition, replica, proposal);
  }

  brokersChanged(delta: MetadataDelta, image: ClusterImage): void {
    const nowMs = this.#deps.clock.monotonicMs();
    const restarted = delta.brokers.filter(({ before, after }) => before?.epoch !== after.epoch);
    const hasDegraded = degradedBrokers(image).length > 0;
    // Review the ISR of each partition led here: a restarted broker may now be able to rejoin it.
    for (const partition of this.#deps.table.values()) {
      const replica = partition.leader?.replica;
      if (replica === undefined) continue;
      for (const { after } of restarted) replica.onFollowerRestarted(after.id, after.epoch, nowMs);
      if (hasDegraded || replica.isr.length < replica.replicas.length) this.review(partition);
      if (!replica.isIdle) partition.wake();
    }
  }

  /** Applies a metadata change, such as a new ISR, to a partition that this broker still leads in the same epoch. */
  applyState(
    partition: Partition,
    state: PartitionState,
    minIsr: number,
    racks: MinInSyncRacksRule,
  ): void {
    const role = defined(partition.leader, `leadership of ${partition.name}`);
    const before = role.replica.isr;
    if (role.replica.applyState(state, minIsr, this.#deps.clock.monotonicMs(), racks)) {
      partition.watermarkMoved(role);
    }
    this.#noteIsr(partition, before, role.replica.isr);
    partition.reviewPeers();
    this.review(partition);
  }

  /**
   * Applies the controller's response to an ISR proposal, unless the leadership of `replica` has
   * ended.
   */
  applyProposalResult(
    partition: Partition,
    replica: LeaderReplica,
    proposal: IsrProposal,
    outcome: IsrOutcome,
  ): void {
    const role = partition.leader;
    if (role?.replica !== replica) return;
    partition.wake();
    const before = replica.isr;
    const moved = replica.onIsrOutcome(proposal, outcome, this.#deps.clock.monotonicMs());
    this.#noteIsr(partition, before, replica.isr);
    partition.reviewPeers();
    if (moved) partition.watermarkMoved(role);
  }

  #noteIsr(partition: Partition, before: readonly BrokerId[], after: readonly BrokerId[]): void {
    if (before === after) return;
    const left = before.filter((id) => !after.includes(id));
    const joined = after.filter((id) => !before.includes(id));
    const facts = { partition: partition.name, isr: after, highWatermark: partition.highWatermark };
    if (left.length > 0) {
      this.#deps.metrics.isrShrinks.add(left.length);
      this.#deps.logger.debug('in-sync set shrunk', { ...facts, left });
    }
    if (joined.length > 0) {
      this.#deps.metrics.isrExpands.add(joined.length);
      this.#deps.logger.debug('in-sync set grown', { ...facts, joined });
    }
  }

  #awaitsHandOver({ topicId, number }: Partition): boolean {
    const image = this.#deps.image();
    const topic = image.storedTopics.get(topicId);
    const known = topic?.partitions[number];
    if (topic === undefined || known === undefined) return false;
    // A reassignment cannot hand over leadership until its new replicas are in sync. Check this
    // common case first, because this code runs for each progress report of a follower.
    if (addingReplicasOf(known).some((id) => !known.isr.includes(id))) return false;
    const rules = electionRulesOf(image, topic.config, this.#deps.topicDefaults);
    return moveAwaitsLeaderApproval({
      image: known,
      conditions: brokerLeaderEligibilityLookupOf(image),
      rules,
    });
  }

  /**
   * Returns the facts that decide whether a broker may be in the ISR, such as its epoch and whether
   * it is fenced. They come from the cluster metadata, except that this broker never counts itself
   * as fenced.
   */
  #brokerView(id: BrokerId, sparesDegraded: boolean): BrokerEpochAndHealth | undefined {
    const broker = this.#deps.image().brokers.get(id);
    if (broker === undefined) return undefined;
    if (id === this.#deps.localId) {
      return { epoch: this.#deps.brokerEpoch(), fenced: false };
    }
    const fenced = broker.fenced || broker.shuttingDown;
    const isDegraded = sparesDegraded && broker.degradation !== undefined;
    return { epoch: broker.epoch, fenced, isDegraded, tookUpMs: this.#deps.tookUpMs(id) };
  }
}
