/**
 * The setup of a scripted failure test: three production nodes, a client, and a topic with one
 * partition. Besides the cluster's checkers, it checks every few milliseconds that each in-sync
 * replica has all acknowledged records on disk (P6).
 */
import { defined } from '@relevo/base/assert';
import { brokerId } from '@relevo/base/ids';
import type { Producer, Relevo } from '@relevo/client';
import type { QuorumView } from '@relevo/node/metadata/cluster-description';
import { readBatchHeader } from '@relevo/record/batch-header';
import type { BrokerParts } from '@relevo/server/node-types';
import { ArchiveChecker } from '../checkers/archive-checker.ts';
import { durableEndOffset } from '../checkers/durable.ts';
import { readReplicaBatchesFromDisk } from '../checkers/replica-checker.ts';
import { InvariantCheckedCluster } from '../cluster/checked-cluster.ts';
import { assertInSimulation, failOnAnomalies } from '../cluster/run.ts';
import {
  SIMULATED_CLUSTER_SECRET,
  LIVENESS_TIMEOUT_MS,
  simulatedBrokerGrpcAddress,
  simulatedBrokerHost,
} from '../cluster/simulated-cluster.ts';
import { DEFAULT_WORKLOAD_TOPIC, bootSimulatedClient } from '../workloads/workload.ts';
import type { Prng } from '../world/prng.ts';
import { SimulatedObjectStore } from '../world/simulated-store.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';

export interface DrillScript {
  /** Broker 0 is the only controller, so both others can fail. Default: all three are voters. */
  readonly hasOneVoter?: boolean;
  /** Two more brokers join the three voters. Default: false. */
  readonly hasFiveNodes?: boolean;
  /** Whether the cluster has an object store. Default: false. */
  readonly hasStore?: boolean;
  /** The brokers that run at the start. Default: all. */
  readonly booted?: readonly number[];
  readonly settings?: Readonly<Record<string, string>>;
  /** The cluster secrets of the brokers. Default: one that they all share. */
  readonly secrets?: readonly string[];
  readonly snapshotEntries?: number;
  run(drill: FailureDrillFixture): Promise<void>;
}

interface PartitionState {
  readonly leader: number;
  readonly leaderEpoch: number;
  readonly isr: readonly number[];
  readonly replicas: readonly number[];
}

const NO_PARTITION: PartitionState = { leader: -1, leaderEpoch: -1, isr: [], replicas: [] };
const CHECK_EVERY_MS = 10;

export class FailureDrillFixture {
  readonly world: SimulationWorld;
  readonly cluster: InvariantCheckedCluster;
  readonly prng: Prng;
  readonly #script: DrillScript;
  /** The epochs of brokers whose disks were wiped. Until it gets a new epoch, such a broker may stay in the ISR. */
  readonly #wiped = new Set<number>();
  readonly #changedSettings = new Map<number, Readonly<Record<string, string>>>();
  #client: Relevo | undefined;
  #producer: Producer | undefined;
  #acknowledgedEnd = 0;
  #mayLoseRecords = false;

  constructor(world: SimulationWorld, script: DrillScript) {
    this.world = world;
    this.prng = world.prng.split('drill');
    this.#script = script;
    const store = script.hasStore === true ? new SimulatedObjectStore(world) : undefined;
    this.cluster = new InvariantCheckedCluster(world, {
      store,
      ...(script.hasOneVoter === true && { voters: [0] }),
      ...(script.hasFiveNodes === true && { brokers: 5, voters: [0, 1, 2] }),
      secrets: () => script.secrets ?? [SIMULATED_CLUSTER_SECRET],
      snapshotEntries: script.snapshotEntries,
      settings: (id) => ({
        'log.young.bytes.max': '0',
        ...script.settings,
        ...this.#changedSettings.get(id),
      }),
    });
    if (store !== undefined) new ArchiveChecker(world, store).watch(this.cluster);
  }

  async run(): Promise<void> {
    const { booted = this.cluster.ids } = this.#script;
    await this.boot(...booted);
    this.#client = await bootSimulatedClient(
      this.world,
      'client',
      booted.map(simulatedBrokerGrpcAddress),
    );
    await Promise.race([this.#script.run(this), this.#monitorInSyncReplicas()]);
  }

  get acknowledged(): number {
    return this.world.tally.acknowledged;
  }

  get client(): Relevo {
    return defined(this.#client, 'the client');
  }

  /** The state of the drill's partition, according to the newest metadata that any node has. */
  get partition(): PartitionState {
    return this.partitionOf(DEFAULT_WORKLOAD_TOPIC);
  }

  /** The state of a topic's first partition, according to the newest metadata that any node has. */
  partitionOf(topic: string): PartitionState {
    return this.cluster.partitions(topic)[0] ?? NO_PARTITION;
  }

  parts(id: number): BrokerParts {
    return defined(this.cluster.parts(id), `broker ${id}`);
  }

  /** Whether the broker acts as the leader of the partition, in its newest epoch. */
  leads(id: number): boolean {
    const topicId = this.cluster.image.topicsByName.get(DEFAULT_WORKLOAD_TOPIC)?.id;
    const led = topicId && this.parts(id).partitions.led({ topicId, partition: 0 });
    return led?.leaderEpoch === this.partition.leaderEpoch;
  }

  quorum(id: number): QuorumView {
    return defined(this.cluster.node(id)?.quorum(), `the quorum of node ${id}`);
  }

  /** The leader of the quorum, then the two others in random order. */
  roles(): readonly [leader: number, one: number, other: number] {
    const leader = this.quorum(0).controllerId;
    const step = this.prng.pick([1, 2]);
    return [leader, (leader + step) % 3, (leader + 2 * step) % 3];
  }

  /** Starts these brokers, and waits until they are ready. */
  boot(...ids: number[]): Promise<void> {
    return this.cluster.start(ids);
  }

  /** Changes a broker's settings. They take effect at its next start. */
  reconfigure(id: number, settings: Readonly<Record<string, string>>): void {
    this.#changedSettings.set(id, settings);
    this.cluster.reconfigure(id);
  }

  kill(id: number): Promise<void> {
    return this.cluster.process(id).kill({ unsynced: this.prng.pick(['keep', 'lose']) });
  }

  /** Cuts the links between two brokers. Returns a function that restores them. */
  cut(one: number, other: number): () => void {
    return this.world.cut(simulatedBrokerHost(one), [simulatedBrokerHost(other)]);
  }

  hangDisk(id: number): void {
    this.world.note('fault', simulatedBrokerHost(id), 'the disk hangs');
    this.cluster.process(id).disk.hang();
  }

  /** Gives a broker an empty disk. The broker must be down. */
  wipeDisk(id: number): void {
    this.cluster.wipe(id);
    this.#wiped.add(defined(this.cluster.image.brokers.get(brokerId(id)), `broker ${id}`).epoch);
  }

  /** Stops checking that in-sync replicas have all acknowledged records. Call it before destroying some. */
  expectLosses(): void {
    this.#mayLoseRecords = true;
  }

  /** Silently cuts a stopped broker's log down to its first `kept` batches, and calls `expectLosses`. */
  shortenLog(id: number, kept = 1): void {
    this.world.note('fault', simulatedBrokerHost(id), `the log loses all but ${kept} batches`);
    this.expectLosses();
    this.cluster.damage.markCorrupted(id);
    const { disk, dataDir } = this.cluster.replica(id);
    const { file, position } = defined(
      readReplicaBatchesFromDisk(disk, dataDir, `${DEFAULT_WORKLOAD_TOPIC}-0`)[kept],
      'a batch',
    );
    disk.shorten(`${dataDir}/${DEFAULT_WORKLOAD_TOPIC}-0/${file}`, position);
  }

  /** Creates the topic, and sends a few records. The first replica leads. */
  async createTopic(
    replicas: readonly number[],
    config: Readonly<Record<string, string | number | boolean>> = {},
  ): Promise<void> {
    this.#mayLoseRecords = config['unclean.leader.election.enable'] === true;
    await this.client.admin.createTopic({
      topic: DEFAULT_WORKLOAD_TOPIC,
      assignment: [replicas],
      config,
    });
    await this.send(this.prng.integer(1, 5));
  }

  /** Sends records one by one, with acks=all. */
  async send(count = 1): Promise<void> {
    this.#producer ??= this.client.producer({ lingerMs: 0 });
    for (let left = count; left > 0; left--) {
      const sent = this.#producer.send({
        topic: DEFAULT_WORKLOAD_TOPIC,
        value: `v${this.acknowledged}`,
      });
      const { offset, leaderEpoch } = await this.within('a record is acknowledged', sent);
      this.world.note(
        'ack',
        `${DEFAULT_WORKLOAD_TOPIC}-0`,
        `offset ${offset} in epoch ${leaderEpoch}`,
      );
      this.world.tally.acknowledged++;
      this.#checkReceipt(offset, leaderEpoch);
      this.#acknowledgedEnd = offset + 1;
    }
  }

  until(what: string, holds: () => boolean): Promise<void> {
    return this.world.until(what, holds, LIVENESS_TIMEOUT_MS, () => JSON.stringify(this.partition));
  }

  within<Result>(what: string, promise: Promise<Result>): Promise<Result> {
    return this.world.within(what, LIVENESS_TIMEOUT_MS, promise);
  }

  untilLedBy(id: number): Promise<void> {
    return this.until(`the leader is ${id}`, () => this.partition.leader === id);
  }

  untilInSync(count: number): Promise<void> {
    return this.until(`${count} replicas are in sync`, () => this.partition.isr.length === count);
  }

  /** Waits until all replicas are in sync, sends one more record, and checks that their logs are equal. */
  async untilFullyReplicated(): Promise<void> {
    const { replicas } = this.partition;
    await this.untilInSync(replicas.length);
    await this.send();
    await this.untilInSync(replicas.length);
    failOnAnomalies(
      this.cluster.replicaDifferences(DEFAULT_WORKLOAD_TOPIC, 0, this.#acknowledgedEnd),
    );
  }

  /** Whether the broker has all acknowledged records on stable storage. */
  hasAllAcknowledged(id: number): boolean {
    const { disk, dataDir } = this.cluster.replica(id);
    return durableEndOffset(disk, dataDir, `${DEFAULT_WORKLOAD_TOPIC}-0`) >= this.#acknowledgedEnd;
  }

  /** Checks that the leader epoch in a producer's acknowledgement is that of the stored batch (P2). */
  #checkReceipt(offset: number, leaderEpoch: number): void {
    const { disk, dataDir } = this.cluster.replica(this.partition.leader);
    const batch = readReplicaBatchesFromDisk(disk, dataDir, `${DEFAULT_WORKLOAD_TOPIC}-0`).find(
      ({ lastOffset }) => lastOffset >= offset,
    );
    const stored = batch && readBatchHeader(batch.bytes, 0).partitionLeaderEpoch;
    assertInSimulation(
      stored === leaderEpoch,
      `P2: offset ${offset} has epoch ${stored}, but its receipt says ${leaderEpoch}`,
    );
  }

  async #monitorInSyncReplicas(): Promise<never> {
    for (;;) {
      const { isr } = this.partition;
      for (const { id, epoch } of this.cluster.image.brokers.values()) {
        if (!isr.includes(id) || this.#mayLoseRecords || this.#wiped.has(epoch)) continue;
        assertInSimulation(
          this.hasAllAcknowledged(id),
          `P6: broker ${id} is in sync, but lacks acknowledged records`,
        );
      }
      await this.world.sleep(CHECK_EVERY_MS);
    }
  }
}
