/** Producers and consumers of the production SDK. Everything they see goes into a history. */
import type { Buffer } from 'node:buffer';
import type { Ports } from '@relevo/base/ports';
import { RelevoError } from '@relevo/client/errors';
import type { Consumer } from '@relevo/client/consumer/consumer';
import { Relevo } from '@relevo/client/relevo';
import type { History, Sent } from '../checkers/history.ts';
import type { RecordReceipt, RecordSender } from './kafka/kafka-producer.ts';
import { observer } from '../world/observer.ts';
import type { Plan } from '../scenarios/failover-plan.ts';
import type { Prng } from '../world/prng.ts';
import { simulatedCodecs } from '../world/simulated-codecs.ts';
import type { World } from '../world/world.ts';

export const TOPIC = 'orders';

/** Boots a process for a client and connects it. */
export async function connectClient(
  world: World,
  name: string,
  brokers: readonly string[],
): Promise<Relevo> {
  const ports = await new Promise<Ports>((resolve) => world.process(name).boot(resolve));
  const options = { brokers, connectTimeoutMs: 60_000, waitForBrokers: true };
  return Relevo.over({ ...ports, codecs: simulatedCodecs }, options);
}

export interface WorkloadOptions {
  readonly world: World;
  readonly plan: Plan;
  readonly history: History;
  readonly prng: Prng;
  /** Called for every acknowledgement. */
  readonly onAck: (sent: Sent) => void;
}

/** Makes a producer of either protocol. */
export type OpenSender = (options: {
  readonly lingerMs: number;
  readonly deliveryTimeoutMs: number;
  readonly compression: 'gzip' | 'none';
}) => RecordSender;

/** A producer that sends at its rate until it is stopped. */
export class ProducerLoop {
  readonly #name: string;
  readonly #options: WorkloadOptions;
  readonly #producer: RecordSender;
  readonly #prng: Prng;
  readonly #done: Promise<void>;
  #stopped = false;
  #count = 0;
  readonly #unsettled: Set<Promise<void>> = new Set();

  constructor(name: string, open: OpenSender, options: WorkloadOptions) {
    this.#name = name;
    this.#options = options;
    this.#prng = options.prng.split(name);
    const { lingerMs, deliveryTimeoutMs } = options.plan;
    const compression = this.#prng.chance(0.1) ? 'gzip' : 'none';
    this.#producer = open({ lingerMs, deliveryTimeoutMs, compression });
    this.#done = this.#run();
  }

  /** Stops sending. Resolves when every send has an outcome. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#done;
    await this.#producer.flush();
    await Promise.all(this.#unsettled);
  }

  async #run(): Promise<void> {
    const { world, plan } = this.#options;
    while (!this.#stopped) {
      const burst = this.#prng.chance(0.1) ? this.#prng.integer(2, 30) : 1;
      for (let i = 0; i < burst; i++) this.#send();
      await world.sleep(this.#prng.exponential(plan.sendEveryMs * burst));
    }
  }

  #send(): void {
    const { plan, history } = this.#options;
    const partition = this.#prng.integer(0, plan.partitions - 1);
    const id = `${this.#name}-${this.#count++}`;
    const value = padded(id, this.#prng.integer(0, plan.valueBytesMax));
    const sent = history.send(this.#name, partition, id);
    const settled = this.#producer
      .send({ topic: TOPIC, partition, key: this.#name, value })
      .then(
        (receipt) => this.#acknowledged(sent, receipt),
        (error: unknown) => this.#failed(sent, error),
      )
      .then(() => void this.#unsettled.delete(settled));
    this.#unsettled.add(settled);
  }

  #acknowledged(sent: Sent, receipt: RecordReceipt): void {
    sent.outcome = 'acknowledged';
    sent.offset = receipt.offset;
    sent.leaderEpoch = receipt.leaderEpoch;
    const { world, onAck } = this.#options;
    if (receipt.partition !== sent.partition) {
      world.fail(
        new Error(
          `sent to partition ${sent.partition}, but the receipt is for partition ${receipt.partition}`,
        ),
      );
    }
    observer()?.note(
      world.nowMs,
      'ack',
      `${TOPIC}-${sent.partition}`,
      `offset ${sent.offset} in epoch ${sent.leaderEpoch}`,
    );
    onAck(sent);
  }

  #failed(sent: Sent, error: unknown): void {
    if (!(error instanceof RelevoError)) {
      this.#options.world.fail(error);
      return;
    }
    sent.outcome = error.outcomeUnknown ? 'unknown' : 'failed';
    sent.reason = `${error.code}: ${error.message}`;
    this.#options.world.note('send', this.#name, `${sent.outcome}: ${sent.reason}`);
  }
}

/** `p0-17 7 xxxxxxx`: an id, the length of the padding, and the padding. */
export const padded = (id: string, length: number): string =>
  `${id} ${length} ${'x'.repeat(length)}`;

/** The id in an intact value. Any other value is returned as text, which matches no send. */
export function idOf(value: Buffer | null): string {
  if (value === null) return 'null';
  const head = value.subarray(0, 40).toString('latin1');
  const [id = '', length = ''] = head.split(' ', 2);
  const bodyAt = id.length + length.length + 2;
  const isWhole =
    value.length === bodyAt + Number(length) &&
    value.indexOf(120, bodyAt) === (value.length > bodyAt ? bodyAt : -1) &&
    (value.length === bodyAt || value.at(-1) === 120);
  return isWhole ? id : `damaged: ${head}`;
}

/** A consumer that reads everything from the start and keeps following. */
export class ConsumerLoop {
  readonly #name: string;
  readonly #world: World;
  readonly #history: History;
  readonly #next: Map<number, number> = new Map();
  readonly #consumer: Consumer;

  constructor(name: string, client: Relevo, world: World, history: History) {
    this.#name = name;
    this.#world = world;
    this.#history = history;
    this.#consumer = client.consumer({ topics: [TOPIC], from: 'earliest', maxWaitMs: 200 });
    this.#run().catch((error: unknown) => world.fail(error));
  }

  /** The offset after the last record read. */
  next(partition: number): number {
    return this.#next.get(partition) ?? 0;
  }

  close(): Promise<void> {
    return this.#consumer.close();
  }

  async #run(): Promise<void> {
    for await (const { partition, offset, value } of this.#consumer) {
      this.#history.read(this.#name, { partition, offset, value: idOf(value) });
      this.#next.set(partition, offset + 1);
    }
    this.#world.note('closed', this.#name, 'the consumer has ended');
  }
}
