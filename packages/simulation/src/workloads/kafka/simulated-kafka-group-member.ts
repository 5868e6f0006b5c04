/** A simulated process that runs one member of a consumer group, using the Kafka protocol. */
import type { InjectableIoPorts } from '@relevo/base/ports';
import type {
  SimulatedGroupMember,
  SimulatedGroupMemberOptions,
} from '../simulated-sdk-group-member.ts';
import type { Prng } from '../../world/prng.ts';
import type { SimulatedProcess } from '../../world/simulated-process.ts';
import type { SimulationWorld } from '../../world/simulation-world.ts';
import type { SimulatedKafkaClient } from './simulated-kafka-client.ts';
import { SimulatedKafkaClientFactory } from './simulated-kafka-client-factory.ts';
import { SimulatedKafkaFetcher } from './kafka-fetches.ts';
import type { SimulatedKafkaRecord, SimulatedFetchPosition } from './kafka-fetches.ts';
import { SimulatedKafkaGroupMembership } from './simulated-kafka-group-membership.ts';
import { KafkaDisconnected } from './kafka-broker-connection.ts';

const SESSION_TIMEOUT_MS = 6_000;
const REBALANCE_TIMEOUT_MS = 10_000;
const HEARTBEAT_MS = 500;
const MAX_WAIT_MS = 200;
const BACKOFF_MS = 100;

export class SimulatedKafkaGroupMember implements SimulatedGroupMember {
  readonly name: string;
  /** The number of records abandoned halfway by a shutdown. This member always finishes its record first. */
  readonly left = 0;
  readonly #world: SimulationWorld;
  readonly #options: SimulatedGroupMemberOptions;
  readonly #prng: Prng;
  #partitions: readonly number[] | undefined;
  #run: Promise<void> = Promise.resolve();
  #isStopping = false;

  constructor(name: string, world: SimulationWorld, options: SimulatedGroupMemberOptions) {
    this.name = name;
    this.#world = world;
    this.#options = options;
    this.#prng = world.prng.split(`member/${name}`);
  }

  get process(): SimulatedProcess {
    return this.#world.process(this.name);
  }

  get partitions(): readonly number[] | undefined {
    return this.#partitions;
  }

  boot(): void {
    this.#partitions = undefined;
    this.#isStopping = false;
    this.process.boot((ports) => {
      this.#run = this.#main(ports).catch((error: unknown) => this.#world.fail(error));
    });
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#run;
    await this.process.kill({ unsynced: 'keep' });
  }

  async #main(ports: InjectableIoPorts): Promise<void> {
    const { group, topic } = this.#options;
    const clients = new SimulatedKafkaClientFactory(this.#world, ports);
    const name = `${this.name}/${this.process.incarnation}`;
    const client = clients.connect(name);
    // Use a second client for group requests, so that heartbeats do not queue behind fetches.
    const coordination = clients.connect(`${name}/group`);
    const member = new SimulatedKafkaGroupMembership(coordination, {
      group,
      topic,
      sessionTimeoutMs: SESSION_TIMEOUT_MS,
      rebalanceTimeoutMs: REBALANCE_TIMEOUT_MS,
    });
    while (!this.#isStopping) {
      const partitions = await member.join();
      if (partitions === undefined) await client.pause(BACKOFF_MS);
      else await this.#work(client, member, partitions);
    }
    await member.leave();
    client.close();
    coordination.close();
  }

  /** Handles records until the member must join again. */
  async #work(
    client: SimulatedKafkaClient,
    member: SimulatedKafkaGroupMembership,
    partitions: readonly number[],
  ): Promise<void> {
    let mustJoin = false;
    const beat = async (): Promise<void> => {
      while (!mustJoin && !this.#isStopping) {
        await client.pause(HEARTBEAT_MS);
        if (!(await member.heartbeat()) || !member.isSessionValid) mustJoin = true;
      }
    };
    const beating = beat();
    const mayGoOn = (): boolean => !mustJoin && !this.#isStopping && member.isSessionValid;
    this.#partitions = partitions;
    const { topic } = this.#options;
    const fetches = new SimulatedKafkaFetcher(client, { topic, maxWaitMs: MAX_WAIT_MS });
    let committed = partitions.length === 0 ? new Map<number, number>() : undefined;
    while (committed === undefined && mayGoOn()) {
      committed = new Map(await member.committed(partitions));
      if (committed.size < partitions.length) committed = undefined;
      if (committed === undefined) await client.pause(BACKOFF_MS);
    }
    const positions = new Map<number, SimulatedFetchPosition>(
      [...(committed ?? [])].map(([at, offset]) => [
        at,
        { offset: Math.max(0, offset), epoch: -1 },
      ]),
    );
    while (mayGoOn()) {
      const records = await this.#fetch(client, fetches, positions);
      const done = new Map<number, number>();
      for (const record of records) {
        if (!mayGoOn()) {
          // The fetch position is already past the records that are dropped here. Force a rejoin,
          // which restarts from the committed offsets, so that they are fetched again.
          mustJoin = true;
          break;
        }
        await this.#handle(client, member, record);
        done.set(record.partition, record.offset + 1);
      }
      if (done.size > 0) await this.#commit(member, done);
    }
    mustJoin = true;
    this.#partitions = undefined;
    await beating;
  }

  /** Fetches the assigned partitions from their brokers, one broker at a time. */
  async #fetch(
    client: SimulatedKafkaClient,
    fetches: SimulatedKafkaFetcher,
    positions: Map<number, SimulatedFetchPosition>,
  ): Promise<readonly SimulatedKafkaRecord[]> {
    const { topic } = this.#options;
    const sources = new Map([...positions.keys()].map((at) => [at, fetches.sourceOf(at)]));
    const nodes = [...new Set(sources.values())];
    if (nodes.length === 0 || nodes.includes(-1)) await client.refresh([topic]);
    const records: SimulatedKafkaRecord[] = [];
    for (const node of nodes.filter((each) => each >= 0)) {
      const wanted = new Map([...positions].filter(([at]) => sources.get(at) === node));
      try {
        for (const fetched of await fetches.fetch(node, wanted)) {
          if (fetched.isOutOfRange) throw new Error(`${topic}-${fetched.partition}: out of range`);
          records.push(...fetched.records);
          positions.set(fetched.partition, fetched.next);
        }
      } catch (error) {
        if (!(error instanceof KafkaDisconnected)) throw error;
        await client.refresh([topic]);
      }
    }
    return records;
  }

  async #handle(
    client: SimulatedKafkaClient,
    member: SimulatedKafkaGroupMembership,
    record: SimulatedKafkaRecord,
  ): Promise<void> {
    const { ledger, workMs } = this.#options;
    const { partition, offset, key, value } = record;
    const numbered = { partition, offset, key: String(key ?? ''), number: Number(String(value)) };
    const id = `${this.name}/${this.process.incarnation}`;
    ledger.noteDelivery({ member: id, epoch: member.generation }, numbered);
    await client.pause(this.#prng.between(0, workMs));
    ledger.processed(numbered);
  }

  async #commit(
    member: SimulatedKafkaGroupMembership,
    offsets: ReadonlyMap<number, number>,
  ): Promise<void> {
    for (const partition of await member.commit(offsets)) {
      this.#options.ledger.confirm(partition, offsets.get(partition) ?? 0);
    }
  }
}
