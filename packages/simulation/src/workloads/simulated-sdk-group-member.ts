/** A simulated process that runs one member of a consumer group, using the SDK. */
import type { InjectableIoPorts } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import { Relevo, RelevoError, serializers } from '@relevo/client';
import type { AssignmentChange, ConsumedRecord, GroupConsumer } from '@relevo/client';
import type { GroupDeliveryChecker, PerKeySequencedTestRecord } from '../checkers/group-ledger.ts';
import type { Prng } from '../world/prng.ts';
import { simulatedCodecs } from '../world/simulated-codecs.ts';
import type { SimulatedProcess } from '../world/simulated-process.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';

type TextRecord = ConsumedRecord<string | null, string | null>;

export interface SimulatedGroupMemberOptions {
  readonly group: string;
  readonly topic: string;
  readonly brokers: readonly string[];
  readonly ledger: GroupDeliveryChecker;
  /** Longest time to process a record. */
  readonly workMs: number;
  /** Whether the members are static: they have an instance id, and keep their partitions across restarts. */
  readonly isStatic: boolean;
  /** True if the run has no faults. The member then avoids anything that could process a record twice. */
  readonly isGentle: boolean;
}

/** A simulated consumer group member, which uses either the SDK or the Kafka protocol. */
export interface SimulatedGroupMember {
  readonly name: string;
  readonly process: SimulatedProcess;
  /** The partitions assigned to this member, or undefined while it is not in the group. */
  readonly partitions: readonly number[] | undefined;
  /** How often this member was stopped in the middle of a record, which may then be delivered again. */
  readonly left: number;
  boot(): void;
  /** SIGTERM: leaves the group, and ends. */
  stop(): Promise<void>;
}

const STYLES = ['run', 'loop', 'commits itself'] as const;

const TEXT = { key: serializers.string, value: serializers.string };

export class SimulatedSdkGroupMember implements SimulatedGroupMember {
  readonly name: string;
  readonly #world: SimulationWorld;
  readonly #options: SimulatedGroupMemberOptions;
  readonly #prng: Prng;
  #consumer: GroupConsumer<string | null, string | null> | undefined;
  #client: Relevo | undefined;
  #isInLoop = false;
  /** How often this member was stopped in the middle of a record, which may then be delivered again. */
  left = 0;

  constructor(name: string, world: SimulationWorld, options: SimulatedGroupMemberOptions) {
    this.name = name;
    this.#world = world;
    this.#options = options;
    this.#prng = world.prng.split(`member/${name}`);
  }

  get process(): SimulatedProcess {
    return this.#world.process(this.name);
  }

  /** The partitions assigned to this member, or undefined while it has no consumer. */
  get partitions(): readonly number[] | undefined {
    return this.#consumer?.assignment().map(({ partition }) => partition);
  }

  /** Starts the process. It joins the group as soon as it reaches a broker. */
  boot(): void {
    this.#isInLoop = false;
    this.#consumer = undefined;
    this.#client = undefined;
    this.process.boot((ports) => {
      this.#main(ports).catch((error: unknown) => this.#world.fail(error));
    });
  }

  async stop(): Promise<void> {
    if (this.#isInLoop) this.left++;
    await this.#consumer?.close();
    await this.#client?.close();
    await this.process.kill({ unsynced: 'keep' });
  }

  async #commit({ topic, partition, offset, leaderEpoch }: TextRecord): Promise<void> {
    try {
      await this.#consumer?.commit([{ topic, partition, offset: offset + 1, leaderEpoch }]);
      this.#options.ledger.confirm(partition, offset + 1);
    } catch (error) {
      // Commits may fail: the partition may have been revoked, or the coordinator may be
      // unavailable.
      if (!(error instanceof RelevoError)) throw error;
    }
  }

  async #main(ports: InjectableIoPorts): Promise<void> {
    const { group, topic, brokers, isStatic } = this.#options;
    const connect = { brokers, connectTimeoutMs: 600_000, waitForBrokers: true };
    const client = await Relevo.over({ ...ports, codecs: simulatedCodecs }, connect);
    this.#client = client;
    const epochs = new Map<number, number>();
    const style = this.#prng.pick(this.#options.isGentle ? STYLES.slice(0, 2) : STYLES);
    const consumer = client.consumer({
      ...this.#world.drawRack(),
      group,
      topics: [topic],
      from: 'earliest',
      serializers: TEXT,
      maxWaitMs: 200,
      autoCommit: style !== 'commits itself',
      autoCommitIntervalMs: this.#prng.integer(10, 2_000),
      ...(isStatic && { instanceId: this.name }),
      onAssigned: ({ partitions, memberEpoch }: AssignmentChange) => {
        for (const { partition } of partitions) epochs.set(partition, memberEpoch);
      },
    });
    this.#consumer = consumer;
    const { incarnation } = this.process;
    const id = `${this.name}/${incarnation}`;
    // The checker orders a partition's owners by member epoch, but a static member keeps its epoch
    // across restarts. So add a small fraction for each restart.
    const rank = this.#options.isStatic ? incarnation / 1000 : 0;
    const handle = async (record: TextRecord): Promise<void> => {
      const { ledger, workMs } = this.#options;
      const numbered = numberedRecord(record);
      ledger.noteDelivery(
        { member: id, epoch: rank + (epochs.get(record.partition) ?? -1) },
        numbered,
      );
      await sleep(ports.timers, this.#prng.between(0, workMs));
      ledger.processed(numbered);
    };
    if (style === 'run') {
      // If keys are processed concurrently, records finish out of offset order, and a long backlog
      // can outlast draining. Avoid that in runs without faults, which allow no duplicates.
      const by = this.#options.isGentle
        ? 'partition'
        : this.#prng.pick(['key', 'partition'] as const);
      await consumer.run({ concurrency: this.#prng.integer(1, 8), by, handler: handle });
    } else {
      for await (const record of consumer) {
        this.#isInLoop = true;
        await handle(record);
        this.#isInLoop = false;
        if (style === 'commits itself' && this.#prng.chance(0.2)) await this.#commit(record);
      }
    }
  }
}

function numberedRecord({ partition, offset, key, value }: TextRecord): PerKeySequencedTestRecord {
  return { partition, offset, key: key ?? '', number: Number(value) };
}
