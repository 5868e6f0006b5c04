/** A cluster of any size for the planner: replicas, sizes and disks. Plans are carried out at once. */
import type { BrokerId } from '@relevo/base/ids';
import { BALANCE_GOAL_TOLERANCES, planBalancing } from '#compiled/balancer/plan';
import type { BalancingPlan, BalancingPlanRequest } from '#compiled/balancer/plan';
import type { ClusterLoad } from '#compiled/brokers/cluster-load';
import { EMPTY_IMAGE } from '#compiled/image';
import type { BrokerImage, ClusterImage, PartitionImage, LiveTopic } from '#compiled/image';
import { newLeaderlessPartition } from '#compiled/parts/partitions';
import { placeReplicas } from '#compiled/topics/placement';
import { id, ids, topicId } from './cluster.ts';

export const MIB = 2 ** 20;
export const GIB = 2 ** 30;

type Topic = LiveTopic & { partitions: PartitionImage[]; sizes: number[] };

export class PlannedCluster {
  readonly brokers = new Map<BrokerId, BrokerImage>();
  readonly topics = new Map<LiveTopic['id'], Topic>();
  /** `others`: bytes of other programs. Default: a disk without limit. */
  readonly disks = new Map<number, { size: number; others?: number }>();
  readonly image: ClusterImage = {
    ...EMPTY_IMAGE,
    brokers: this.brokers,
    topicsById: this.topics,
    storedTopics: this.topics,
  };
  /** What each pause of the last plan reported. */
  steps: number[] = [];

  /** Brokers get the next ids, from 0. */
  grow(count: number, rackOf: (id: number) => string = () => ''): this {
    for (let left = count; left > 0; left--) {
      const { size } = this.brokers;
      const broker = { id: id(size), rack: rackOf(size), fenced: false, shuttingDown: false };
      this.brokers.set(broker.id, broker as BrokerImage);
    }
    return this;
  }

  /** A factor lets the controller choose the brokers. */
  create(
    sizes: number[],
    replicas: number | ((partition: number) => number[]),
    more: Partial<PartitionImage> = {},
  ): this {
    const { size: seed } = this.topics;
    const request = {
      count: sizes.length,
      brokers: [...this.brokers.values()],
      existing: [],
      seed,
    };
    const leaders = this.count('leaders');
    const replicaCounts = new Map(
      this.count('replicas').map((count, at) => [
        id(at),
        { replicas: count, leaders: leaders[at] ?? 0 },
      ]),
    );
    const placed =
      typeof replicas === 'number'
        ? placeReplicas(
            { ...this.image, replicaCounts },
            { ...request, replicationFactor: replicas },
          )
        : sizes.map((_, partition) => ids(...replicas(partition)));
    const partitions = placed.map((one) => ({ ...newLeaderlessPartition(one), ...more }));
    const topic = {
      id: topicId(seed),
      name: `t${seed}`,
      storageName: `t${seed}`,
      history: { origin: 'creation', restores: [], rewinds: [] },
      internal: false,
      config: new Map(),
    };
    this.topics.set(topic.id, { ...topic, partitions, sizes });
    return this;
  }

  get partitions(): PartitionImage[] {
    return [...this.topics.values()].flatMap(({ partitions }) => partitions);
  }

  /** By broker id. */
  count(
    what: 'replicas' | 'leaders' | 'bytes',
    topics: Iterable<Topic> = this.topics.values(),
  ): number[] {
    const counts = Array.from(this.brokers, () => 0);
    for (const { partitions, sizes } of topics) {
      partitions.forEach(({ replicas }, at) => {
        for (const broker of what === 'leaders' ? replicas.slice(0, 1) : replicas)
          counts[broker] = (counts[broker] ?? 0) + (what === 'bytes' ? (sizes[at] ?? 0) : 1);
      });
    }
    return counts;
  }

  get load(): ClusterLoad {
    const stored = this.count('bytes');
    const topics: ReadonlyMap<string, Topic> = this.topics;
    return {
      partition: (topic, at) => ({
        bytes: topics.get(topic)?.sizes[at] ?? 0,
        writeBytesPerSecond: 0,
      }),
      broker: (broker) => {
        const { size = 2 ** 52, others = 0 } = this.disks.get(broker) ?? {};
        const logBytes = stored[broker] ?? 0;
        const disk = { diskBytes: size, freeBytes: size - others - logBytes, reserveBytes: 0 };
        return { ...disk, logBytes, replica: () => undefined, copies: () => [] };
      },
    };
  }

  plan(request: Partial<BalancingPlanRequest> = {}): BalancingPlan {
    const { image, load } = this;
    const usual = {
      decommissioning: new Set(ids()),
      lost: new Set(ids()),
      rebuilds: true,
      tolerances: BALANCE_GOAL_TOLERANCES,
    };
    const steps = planBalancing({ image, load, ...usual, ...request });
    this.steps = [];
    for (let next = steps.next(); ; next = steps.next()) {
      if (next.done === true) return next.value;
      this.steps.push(next.value);
    }
  }

  /** Plans and carries out. Returns the number of replicas that were copied. */
  balance(request: Partial<BalancingPlanRequest> = {}): number {
    let copies = 0;
    for (const { topicId: topic, partition, from, to } of this.plan(request).moves) {
      const { partitions = [] } = this.topics.get(topic) ?? {};
      partitions[partition] = { ...partitions[partition], ...newLeaderlessPartition(to) };
      copies += to.filter((broker) => !from.includes(broker)).length;
    }
    return copies;
  }
}

export const spread = (counts: readonly number[]): number =>
  Math.max(...counts) - Math.min(...counts);

/** No plan that evens out these numbers of replicas copies fewer: what exceeds a broker's share must leave it. */
export function fewestMoves(counts: readonly number[], leaving: readonly number[] = []): number {
  const total = counts.reduce((sum, count) => sum + count, 0);
  const staying = counts.filter((_, broker) => !leaving.includes(broker)).sort((a, b) => b - a);
  const shareOf = (rank: number): number =>
    Math.floor(total / staying.length) + (rank < total % staying.length ? 1 : 0);
  return staying.reduce((sum, count, rank) => sum + Math.max(0, shareOf(rank) - count), 0);
}
