/** Groups that have everything that metrics show: lag, rebalances, and a record that one of them does not get past. */
import type { GroupConsumer, Queue, Relevo } from '@relevo/client';
import { pause, until } from '../../lib/wait.ts';

/** Settings of brokers with which the metrics appear soon. */
export const SOON = {
  'group.stall.ms': 1_000,
  'transaction.stall.ms': 1_000,
  'metrics.groups.interval.ms': 200,
};

export const STALLED = 'stalled';
const RESTLESS = 'restless';
const HELD_UP = 'held-up';
const REST_MS = 500;

export class BusyGroups {
  readonly #relevo: Relevo;
  readonly #topic: string;
  readonly #open = new Set<GroupConsumer>();
  #moving: Promise<void> | undefined;
  #stalled: AsyncIterator<unknown> | undefined;
  #worker: Queue | undefined;
  #isOver = false;

  constructor(relevo: Relevo, topic: string) {
    this.#relevo = relevo;
    this.#topic = topic;
  }

  #consumer(group: string, topic: string = this.#topic): GroupConsumer {
    const consumer = this.#relevo.consumer({ group, topics: [topic], from: 'earliest' });
    this.#open.add(consumer);
    return consumer;
  }

  /** A consumer gets a record and never asks for the next one. */
  async stall(): Promise<void> {
    await this.#relevo.producer().send({ topic: this.#topic, key: 'k1', value: 'never done' });
    this.#stalled = this.#consumer(STALLED)[Symbol.asyncIterator]();
    await this.#stalled.next();
  }

  /** A member reports that its topic is missing, and a postponed job holds up a queue. */
  async report(): Promise<void> {
    await this.#relevo.admin.createTopic({ topic: HELD_UP, partitions: 1 });
    const jobs = Array.from({ length: 9_100 }, () => ({ topic: HELD_UP, key: 'k1', value: '' }));
    await this.#relevo.producer().send(jobs);
    this.#worker = this.#relevo.queue({ group: HELD_UP, topics: [HELD_UP], by: 'key' });
    void this.#worker.run({ handler: (job) => job.postpone({ delayMs: 3_600_000 }) });
    await this.#consumer('early', 'planned').start();
  }

  /** Until `stop`, a member of another group comes and goes. */
  async keepMoving(): Promise<void> {
    await this.#consumer(RESTLESS).start();
    this.#moving = (async () => {
      while (!this.#isOver) {
        const consumer = this.#consumer(RESTLESS);
        await consumer.start();
        await consumer.close();
        await pause(REST_MS);
      }
    })();
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await this.#moving;
    await this.#worker?.close();
    if (this.#worker !== undefined)
      await until('the end of the queue', () =>
        this.#relevo.admin.queues.delete(HELD_UP).then(() => true),
      );
    await this.#stalled?.return?.();
    await Promise.all([...this.#open].map((consumer) => consumer.close()));
    for (const group of new Set([...this.#open].map((consumer) => consumer.group))) {
      // A busy broker may still count a member that it has not heard of for a moment.
      await until(`the end of group ${group}`, async () => {
        await this.#relevo.admin.deleteGroup(group);
        return true;
      });
    }
  }
}
