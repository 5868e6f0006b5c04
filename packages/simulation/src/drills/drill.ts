/**
 * The stage of a drill: three production nodes, a client, and a topic with one partition. Every few milliseconds it
 * checks that the leader is not fenced (K6), and that each in-sync replica has all acknowledged records on disk (P6).
 */
import { defined } from '@relevo/base/assert';
import { brokerId } from '@relevo/base/ids';
import type { Producer } from '@relevo/client/producer/producer';
import type { Relevo } from '@relevo/client/relevo';
import { readBatchHeader } from '@relevo/record/batch-header';
import type { QuorumView } from '@relevo/server/metadata/cluster-description';
import type { BrokerParts } from '@relevo/server/node-types';
import type { Prng } from '../world/prng.ts';
import { compareReplicas, durableEnd, storedBatches } from '../checkers/replica-checker.ts';
import {
  CLUSTER_SECRET,
  SimulatedCluster,
  addressOf,
  hostOf,
} from '../cluster/simulated-cluster.ts';
import { TOPIC, connectClient } from '../workloads/workload.ts';
import type { World } from '../world/world.ts';

export interface DrillScript {
  /** Broker 0 is the only controller, so both others can fail. Default: all three are voters. */
  readonly hasOneVoter?: boolean;
  /** The brokers that run at the start. Default: all. */
  readonly booted?: readonly number[];
  readonly settings?: Readonly<Record<string, string>>;
  /** Default: one that all brokers have. */
  readonly secrets?: readonly string[];
  readonly snapshotEntries?: number;
  run(drill: Drill): Promise<void>;
}

interface PartitionState {
  readonly leader: number;
  readonly leaderEpoch: number;
  readonly isr: readonly number[];
  readonly replicas: readonly number[];
}

const NO_PARTITION: PartitionState = { leader: -1, leaderEpoch: -1, isr: [], replicas: [] };
const WITHIN_MS = 30_000;
const CHECK_EVERY_MS = 10;

/** Fails the run with this message unless the condition holds. */
export function check(holds: boolean, otherwise: string): void {
  if (!holds) throw new Error(otherwise);
}

export class Drill {
  readonly world: World;
  readonly cluster: SimulatedCluster;
  readonly prng: Prng;
  readonly #script: DrillScript;
  readonly #parts = new Map<number, BrokerParts>();
  /** Broker epochs whose disks are gone. The controller learns that at the next registration. */
  readonly #wiped = new Set<number>();
  readonly #changedSettings = new Map<number, Readonly<Record<string, string>>>();
  #client: Relevo | undefined;
  #producer: Producer | undefined;
  #acknowledgedEnd = 0;
  #mayLoseRecords = false;
  acknowledged = 0;

  constructor(world: World, script: DrillScript) {
    this.world = world;
    this.prng = world.prng.split('drill');
    this.#script = script;
    this.cluster = new SimulatedCluster(world, {
      secrets: () => script.secrets ?? [CLUSTER_SECRET],
      snapshotEntries: script.snapshotEntries,
      settings: (id) => ({
        'log.young.bytes.max': '0',
        ...(script.hasOneVoter === true && {
          'controller.quorum.voters': `0@${addressOf(0)}`,
          'process.roles': id === 0 ? 'broker,controller' : 'broker',
        }),
        ...script.settings,
        ...this.#changedSettings.get(id),
      }),
      components: (id, _, parts) => {
        this.#parts.set(id, parts);
        return [];
      },
    });
  }

  async run(): Promise<void> {
    const { booted = this.cluster.ids } = this.#script;
    await this.boot(...booted);
    this.#client = await connectClient(this.world, 'client', booted.map(addressOf));
    await Promise.race([this.#script.run(this), this.#watch()]);
  }

  get client(): Relevo {
    return defined(this.#client, 'the client');
  }

  /** In the newest metadata that any node has. */
  get partition(): PartitionState {
    return this.partitionOf(TOPIC);
  }

  /** The same for the first partition of any topic. */
  partitionOf(topic: string): PartitionState {
    return this.#image().topicsByName.get(topic)?.partitions[0] ?? NO_PARTITION;
  }

  parts(id: number): BrokerParts {
    return defined(this.#parts.get(id), `broker ${id}`);
  }

  /** Whether the broker acts as the leader of the partition, in its newest epoch. */
  leads(id: number): boolean {
    const topicId = this.#image().topicsByName.get(TOPIC)?.id;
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

  /** Resolves when these brokers serve. */
  async boot(...ids: number[]): Promise<void> {
    for (const id of ids) this.cluster.boot(id);
    await this.until(`brokers ${ids.join(', ')} are ready`, () =>
      ids
        .map((id) => this.cluster.node(id))
        .every((node) => node !== undefined && node.unready() === undefined),
    );
  }

  /** Takes effect at the next start of the broker. */
  reconfigure(id: number, settings: Readonly<Record<string, string>>): void {
    this.#changedSettings.set(id, settings);
    this.cluster.reconfigure(id);
  }

  kill(id: number): Promise<void> {
    return this.cluster.process(id).kill({ unsynced: this.prng.pick(['keep', 'lose']) });
  }

  /** Cuts the links between two brokers. Returns a function that mends them. */
  cut(one: number, other: number): () => void {
    const set = (isBlocked: boolean): void => {
      this.world.network.setBlocked(hostOf(one), hostOf(other), isBlocked);
      this.world.network.setBlocked(hostOf(other), hostOf(one), isBlocked);
    };
    set(true);
    return () => set(false);
  }

  hangDisk(id: number): void {
    this.world.note('fault', hostOf(id), 'the disk hangs');
    this.cluster.process(id).disk.hang();
  }

  /** The broker must be down. */
  wipeDisk(id: number): void {
    this.world.note('fault', hostOf(id), 'the disk is wiped');
    this.cluster.process(id).disk.wipe();
    this.#wiped.add(defined(this.#image().brokers.get(brokerId(id)), `broker ${id}`).epoch);
  }

  /** The disk of a broker that is down loses all but the first batch, without a trace. P6 is not watched any more. */
  shortenLog(id: number): void {
    this.world.note('fault', hostOf(id), 'the log loses all but its first batch');
    this.#mayLoseRecords = true;
    const { disk, dataDir } = defined(this.cluster.replicas()[id], `broker ${id}`);
    const { file, bytes } = defined(storedBatches(disk, dataDir, `${TOPIC}-0`)[0], 'a batch');
    disk.shorten(`${dataDir}/${TOPIC}-0/${file}`, bytes.length);
  }

  /** Creates the topic, and sends a few records. The first replica leads. */
  async createTopic(
    replicas: readonly number[],
    config: Readonly<Record<string, number | boolean>> = {},
  ): Promise<void> {
    this.#mayLoseRecords = config['unclean.leader.election.enable'] === true;
    await this.client.admin.createTopic({ topic: TOPIC, assignment: [replicas], config });
    await this.send(this.prng.integer(1, 5));
  }

  /** Sends records one by one, with acks=all. */
  async send(count = 1): Promise<void> {
    this.#producer ??= this.client.producer({ lingerMs: 0 });
    for (let left = count; left > 0; left--) {
      const sent = this.#producer.send({ topic: TOPIC, value: `v${this.acknowledged}` });
      const { offset, leaderEpoch } = await this.within('a record is acknowledged', sent);
      this.world.note('ack', `${TOPIC}-0`, `offset ${offset} in epoch ${leaderEpoch}`);
      this.acknowledged++;
      this.#checkReceipt(offset, leaderEpoch);
      this.#acknowledgedEnd = offset + 1;
    }
  }

  until(what: string, holds: () => boolean): Promise<void> {
    return this.world.until(what, holds, WITHIN_MS, () => JSON.stringify(this.partition));
  }

  within<Result>(what: string, promise: Promise<Result>): Promise<Result> {
    return this.world.within(what, WITHIN_MS, promise);
  }

  untilLedBy(id: number): Promise<void> {
    return this.until(`the leader is ${id}`, () => this.partition.leader === id);
  }

  untilInSync(count: number): Promise<void> {
    return this.until(`${count} replicas are in sync`, () => this.partition.isr.length === count);
  }

  /** All replicas must get in sync, accept another record, and have the same bytes (P1). */
  async untilWhole(): Promise<void> {
    const { replicas } = this.partition;
    await this.untilInSync(replicas.length);
    await this.send();
    await this.untilInSync(replicas.length);
    const onDisk = this.cluster.replicas().filter(({ broker }) => replicas.includes(broker));
    const differences = compareReplicas(onDisk, TOPIC, 0, this.#acknowledgedEnd);
    check(differences.length === 0, `P1: ${differences.join('; ')}`);
  }

  /** Whether the broker has all acknowledged records on stable storage. */
  hasAll(id: number): boolean {
    const { disk, dataDir } = defined(this.cluster.replicas()[id], `broker ${id}`);
    return durableEnd(disk, dataDir, `${TOPIC}-0`) >= this.#acknowledgedEnd;
  }

  /** Epoch and offset name one record (P2), so a receipt must have the epoch of the stored batch. */
  #checkReceipt(offset: number, leaderEpoch: number): void {
    const { disk, dataDir } = defined(this.cluster.replicas()[this.partition.leader], 'the leader');
    const batch = storedBatches(disk, dataDir, `${TOPIC}-0`).find(
      ({ lastOffset }) => lastOffset >= offset,
    );
    const stored = batch && readBatchHeader(batch.bytes, 0).partitionLeaderEpoch;
    check(
      stored === leaderEpoch,
      `P2: offset ${offset} has epoch ${stored}, but its receipt says ${leaderEpoch}`,
    );
  }

  #image(): ReturnType<BrokerParts['image']> {
    const images = [...this.#parts.values()].map(({ image }) => image());
    return images.reduce((newest, image) => (image.index > newest.index ? image : newest));
  }

  async #watch(): Promise<never> {
    for (;;) {
      const { leader, isr } = this.partition;
      for (const { id, epoch, fenced } of this.#image().brokers.values()) {
        check(id !== leader || !fenced, `K6: broker ${id} leads, but is fenced`);
        if (!isr.includes(id) || this.#mayLoseRecords || this.#wiped.has(epoch)) continue;
        check(this.hasAll(id), `P6: broker ${id} is in sync, but lacks acknowledged records`);
      }
      await this.world.sleep(CHECK_EVERY_MS);
    }
  }
}
