/** A cluster with short timeouts and tiny segments, and what the checkers can see of them. */
import { defined } from '@relevo/base/assert';
import { parsePartitionName } from '@relevo/log/files/file-names';
import type { BrokerParts } from '@relevo/server/node-types';
import type {
  LedPartition,
  PartitionAddress,
  PartitionIo,
} from '@relevo/server/partitions/partition-io';
import { KAFKA_SETTINGS } from '../workloads/kafka/kafka-clients.ts';
import type { ReplicaOnDisk } from '../checkers/replica-checker.ts';
import { SimulatedCluster } from './simulated-cluster.ts';
import type { ClusterOptions } from './simulated-cluster.ts';
import type { World } from '../world/world.ts';
import { LogRecorder } from '../checkers/log-recorder.ts';
import type { Appended } from '../checkers/log-recorder.ts';
import { EXPIRATION_MS, HAND_BACK_MS, SESSION_TIMEOUT_MS } from '../workloads/stage.ts';

const DAY_MS = 86_400_000;

interface ObservedOptions extends Omit<ClusterOptions, 'components'> {
  /** Whether the recorder keeps the batches of a partition. Default: of all. */
  readonly isRecorded?: (partition: string) => boolean;
}

interface Leader extends LedPartition {
  readonly broker: number;
  readonly partitions: PartitionIo;
  readonly at: PartitionAddress;
}

export class ObservedCluster {
  readonly cluster: SimulatedCluster;
  readonly recorder: LogRecorder;
  /** Nodes that are not expected to run. */
  readonly absent: Set<number> = new Set();
  /** Nodes whose files may be damaged. */
  readonly injured: Set<number> = new Set();
  readonly #watchers = new Set<(parts: BrokerParts, id: number) => void>();
  readonly #parts = new Map<number, BrokerParts>();
  readonly producerExpirationMs: number;

  constructor(world: World, options: ObservedOptions = {}) {
    const prng = world.prng.split('settings');
    this.producerExpirationMs = prng.pick([EXPIRATION_MS, EXPIRATION_MS, DAY_MS]);
    const numbers = {
      'broker.session.timeout.ms': 1_000,
      'replica.lag.time.max.ms': 1_500,
      'leader.handback.delay.ms': HAND_BACK_MS,
      'log.roll.ms': prng.pick([1_000, 1_000, 1_000, DAY_MS]),
      'log.cleaner.backoff.ms': 500,
      'log.cleaner.dedupe.buffer.size': 65_536,
      'offsets.topic.num.partitions': 1,
      'group.consumer.session.timeout.ms': SESSION_TIMEOUT_MS,
      'group.consumer.heartbeat.interval.ms': 400,
      'group.consumer.disconnect.grace.ms': 1_200,
      'group.min.session.timeout.ms': SESSION_TIMEOUT_MS,
      'group.initial.rebalance.delay.ms': 0,
      'transaction.state.log.num.partitions': prng.integer(1, 2),
      'transactional.id.expiration.ms': prng.pick([EXPIRATION_MS, DAY_MS, DAY_MS]),
      'producer.id.expiration.ms': this.producerExpirationMs,
    };
    const settings = Object.fromEntries(
      Object.entries(numbers).map(([name, value]) => [name, String(value)]),
    );
    this.cluster = new SimulatedCluster(world, {
      ...options,
      settings: (id) => ({ ...KAFKA_SETTINGS, ...settings, ...options.settings?.(id) }),
      components: (id, _, parts) => {
        this.#parts.set(id, parts);
        for (const watcher of this.#watchers) watcher(parts, id);
        return [];
      },
    });
    this.recorder = new LogRecorder(world, this.cluster.replicas(), options.isRecorded);
  }

  /** Calls `watcher` for the brokers that have started, and at each later start. */
  watchBrokers(watcher: (parts: BrokerParts, id: number) => void): void {
    this.#watchers.add(watcher);
    for (const [id, parts] of this.#parts) watcher(parts, id);
  }

  /** The replicas of a partition, without those on injured nodes. */
  intactReplicas(name: string): ReplicaOnDisk[] {
    const ids = this.#replicaIds(name);
    return this.cluster
      .replicas()
      .filter(({ broker }) => ids.includes(broker) && !this.injured.has(broker));
  }

  #replicaIds(name: string): readonly number[] {
    const { topic, partition } = defined(
      parsePartitionName(name),
      'a log has the name of a partition',
    );
    for (const { image } of this.#parts.values()) {
      const state = image().topicsByName.get(topic)?.partitions[partition];
      if (state !== undefined) return state.replicas;
    }
    return this.cluster.ids;
  }

  /** Why brokers do not serve, or replicas are not in sync. */
  unhealthy(): string[] {
    const ids = this.cluster.ids.filter((id) => !this.absent.has(id));
    return [
      ...ids.filter((id) => !this.serves(id)).map((id) => `broker ${id} does not serve`),
      ...this.recorder.partitions
        .filter((name) => this.leaderOf(name)?.isr.length !== this.#replicaIds(name).length)
        .map((name) => `${name} is not in sync`),
    ];
  }

  /** The partitions with an open transaction, or with records that are not replicated. */
  unstable(): string[] {
    return this.recorder.partitions.flatMap((name) => {
      const { lastStableOffset = -1, logEndOffset } = this.leaderOf(name) ?? {};
      return lastStableOffset === logEndOffset
        ? []
        : [`${name} is stable up to ${lastStableOffset} of ${logEndOffset}`];
    });
  }

  /** Complete if nothing is unhealthy or unstable. */
  logs(): ReadonlyMap<string, readonly Appended[]> {
    return new Map(
      this.recorder.partitions.map((name) => {
        const replica = defined(this.intactReplicas(name)[0], 'a partition has an intact replica');
        const start = this.leaderOf(name)?.logStartOffset ?? 0;
        const kept = this.recorder.logOf(replica, name).filter(({ offset }) => offset >= start);
        return [name, [...this.recorder.committedBelow(name, start), ...kept]];
      }),
    );
  }

  serves(id: number): boolean {
    const { alive, paused } = this.cluster.process(id);
    const node = alive && !paused ? this.cluster.node(id) : undefined;
    return node !== undefined && node.unready() === undefined;
  }

  leaderOf(name: string): Leader | undefined {
    const { topic, partition } = defined(
      parsePartitionName(name),
      'a log has the name of a partition',
    );
    for (const [id, { partitions, image }] of this.#parts) {
      if (!this.serves(id)) continue;
      const at = { topicId: image().topicsByName.get(topic)?.id ?? '', partition };
      const led = partitions.led(at);
      if (led !== undefined) return { ...led, broker: id, partitions, at };
    }
    return undefined;
  }
}
