/** Producers of numbered records, and a group that must process them all, in order by key. */
import { GroupDeliveryChecker } from '../checkers/group-ledger.ts';
import { SimulatedSdkGroupMember } from './simulated-sdk-group-member.ts';
import type {
  SimulatedGroupMember,
  SimulatedGroupMemberOptions,
} from './simulated-sdk-group-member.ts';
import { SimulatedKafkaGroupMember } from './kafka/simulated-kafka-group-member.ts';
import type { Prng } from '../world/prng.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';
import { RelevoError } from '@relevo/client';
import type { Relevo } from '@relevo/client';

const MEMBERS = 5;
const WITHIN_MS = 120_000;

interface GroupOptions extends Omit<SimulatedGroupMemberOptions, 'ledger' | 'isStatic'> {
  readonly partitions: number;
  /** The number of record keys. Each has its own producer. */
  readonly keys: number;
  /** Some members, or all, speak the Kafka protocol. */
  readonly speaksKafka: boolean;
}

export class GroupWorkload {
  readonly ledger: GroupDeliveryChecker;
  readonly members: SimulatedGroupMember[] = [];
  /** The number of records that the producers have had acknowledged. */
  sent = 0;
  readonly #world: SimulationWorld;
  readonly #prng: Prng;
  readonly #options: GroupOptions;
  #producers: Promise<void>[] = [];
  #isSending = true;

  constructor(world: SimulationWorld, prng: Prng, options: GroupOptions) {
    this.#world = world;
    this.#prng = prng;
    this.#options = options;
    this.ledger = new GroupDeliveryChecker((error) => world.fail(error));
    const ofMembers = { ...options, ledger: this.ledger, isStatic: prng.chance(0.2) };
    const kafkaShare = options.speaksKafka ? prng.pick([0.5, 1]) : 0;
    for (let number = 0; number < MEMBERS; number++) {
      const Member = prng.chance(kafkaShare) ? SimulatedKafkaGroupMember : SimulatedSdkGroupMember;
      this.members.push(new Member(`member-${number}`, world, ofMembers));
    }
  }

  /** Creates the topic, and starts the producers and the first member. */
  async start(client: Relevo): Promise<void> {
    const { topic, partitions, keys } = this.#options;
    await client.admin.createTopic({ topic, partitions });
    this.#producers = Array.from({ length: keys }, (_, key) => this.#send(client, `k${key}`));
    this.members[0]?.boot();
  }

  async stopSending(): Promise<void> {
    this.#isSending = false;
    await Promise.all(this.#producers);
  }

  /** The records of a key are sent one after the other, so their numbers are in order. */
  async #send(client: Relevo, key: string): Promise<void> {
    const producer = client.producer({ lingerMs: 0 });
    const prng = this.#prng.split(key);
    let number = 1;
    while (this.#isSending) {
      try {
        await producer.send({ topic: this.#options.topic, key, value: String(number) });
        this.sent++;
        number++;
      } catch (error) {
        // The loop retries the record. The failed send may have been written, so duplicates can
        // occur.
        if (!(error instanceof RelevoError)) throw error;
      }
      await this.#world.sleep(prng.exponential(200));
    }
    await producer.close();
  }

  async checkCommitted(client: Relevo): Promise<void> {
    const confirmed = Array.from({ length: this.#options.partitions }, (_, partition) =>
      this.ledger.confirmed(partition),
    );
    let group: Awaited<ReturnType<typeof client.admin.describeGroup>>;
    try {
      group = await client.admin.describeGroup(this.#options.group);
    } catch (error) {
      // There is no group yet, or no coordinator at the moment.
      if (error instanceof RelevoError) return;
      throw error;
    }
    for (const { partition, offset } of group.partitions) {
      this.ledger.committed(partition, offset ?? 0, confirmed[partition]);
    }
  }

  /** The members that are left must process everything, and share the partitions evenly. */
  async finish(client: Relevo): Promise<void> {
    if (!this.members.some(({ process }) => process.alive)) this.members[0]?.boot();
    const ends = await client.admin.listOffsets({ topic: this.#options.topic });
    const missing = (): string[] =>
      ends
        .filter(({ partition, offset }) => this.ledger.doneBelow(partition) < offset)
        .map(
          ({ partition, offset }) =>
            `partition ${partition}: ${this.ledger.doneBelow(partition)} of ${offset}`,
        );
    // Allow enough time for a single member to process all records sequentially.
    const workMs = this.sent * this.#options.workMs;
    await this.#world.until(
      'all records are processed',
      () => missing().length === 0,
      WITHIN_MS + workMs,
      () => missing().join(', '),
    );
    const shares = (): number[] =>
      this.members.flatMap(({ process, partitions }) =>
        process.alive ? [partitions?.length ?? -1] : [],
      );
    const isFair = (): boolean => {
      const counts = shares();
      const sum = counts.reduce((all, count) => all + count, 0);
      return sum === this.#options.partitions && Math.max(...counts) - Math.min(...counts) <= 1;
    };
    const state = (): string => `partitions of the members: ${shares().join(', ')}`;
    await this.#world.until('the members share the partitions', isFair, WITHIN_MS, state);
    await this.checkCommitted(client);
    const inVain =
      this.ledger.redeliveredCount - this.members.reduce((sum, { left }) => sum + left, 0);
    if (this.#options.isGentle && inVain > 0) {
      throw new Error(`${inVain} records were processed again without a fault`);
    }
  }
}
