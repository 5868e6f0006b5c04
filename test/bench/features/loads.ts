/** What is measured. A unit is a record, or a call of a list. */
import { randomUUID } from 'node:crypto';
import { UnrecoverableError, defineTopic, type Relevo } from '@relevo/client';
import { z } from 'zod';
import { counting, inCalls, orderSchema, ordersOf } from './orders.mjs';

export interface Load {
  readonly feature: string;
  readonly count: number;
  readonly size: 'small' | 'large';
  readonly perCall?: number;
  readonly filter?: object;
  /** These interfaces would measure only their start, and get fewer units or none. */
  readonly countOf?: Readonly<Record<string, number>>;
}

const sizes = (name: string, feature: string, small: number, large: number, more = {}) => ({
  [`${name}, small`]: { feature, size: 'small', count: small, perCall: 500, ...more },
  [`${name}, large`]: { feature, size: 'large', count: large, perCall: 20, ...more },
});
const single = { size: 'small', perCall: 1, countOf: { cli: 0 } };
const list = { size: 'small', count: 40, countOf: { cli: 2 } };

export const LOADS = {
  'write, singly': { feature: 'write', count: 200, ...single },
  ...sizes('write', 'write', 20_000, 2000),
  ...sizes('read', 'read', 100_000, 4000, { countOf: { mqtt: 4000 } }),
  ...sizes('groups', 'groups', 100_000, 4000),
  ...sizes('jobs', 'jobs', 10_000, 2000, { countOf: { http: 2000 } }),
  'transactions, singly': { feature: 'transactions', count: 60, ...single },
  ...sizes('transactions', 'transactions', 10_000, 600),
  ...sizes('typed write', 'typedWrite', 20_000, 1000),
  ...sizes('typed read', 'typedRead', 50_000, 2000),
  ...sizes('search for a text', 'search', 300_000, 4000, { filter: { text: 'customer-996"' } }),
  ...sizes('search for a key', 'search', 300_000, 4000, { filter: { key: 'customer-996' } }),
  ...sizes('search with CEL', 'search', 100_000, 2000, {
    filter: { cel: 'value.customer == "customer-996"' },
  }),
  ...sizes('redrive dead letters', 'redrive', 3000, 500),
  'list 300 topics': { feature: 'listTopics', ...list },
  'list 200 groups': { feature: 'listGroups', ...list },
  'list 50 queues': { feature: 'listQueues', ...list },
} as Readonly<Record<string, Load>>;

const PARTITIONS = 6;

/** Makes the topics that the loads need. Those that are only read are made once. */
export class Topics {
  readonly #relevo: Relevo;
  readonly #made = new Map<string, Promise<string>>();

  constructor(relevo: Relevo) {
    this.#relevo = relevo;
  }

  async for(load: Load, group: string): Promise<string> {
    const { feature, size, count } = load;
    const isTyped = feature.startsWith('typed');
    if (feature.startsWith('list'))
      return this.#made.getOrInsertComputed('lists', () => this.#toList());
    if (feature === 'redrive') return this.#withDeadLetters(load, group);
    const filledCount = /write|transactions/i.test(feature) ? 0 : count;
    return this.#made.getOrInsertComputed(`${isTyped} ${size} ${filledCount}`, () =>
      this.#filled(filledCount, size, isTyped),
    );
  }

  /** Writes what MQTT's subscribers of `name/#` get. */
  async publish({ count, size }: Load, name: string): Promise<void> {
    await this.#write(count, size, ({ key, text }) => ({
      topic: 'mqtt',
      key: `${name}/${key}`,
      value: text,
    }));
  }

  #write(count: number, size: string, recordOf: (order) => object) {
    const producer = this.#relevo.producer();
    return inCalls(ordersOf(count, size), 2000, (some) => producer.send(some.map(recordOf)));
  }

  async #filled(count: number, size: string, isTyped = false): Promise<string> {
    const name = randomUUID();
    const topic = isTyped ? defineTopic(name, { value: orderSchema(z) }) : name;
    await this.#relevo.admin.createTopic({ topic, partitions: PARTITIONS });
    await this.#write(count, size, ({ key, order, text }) => ({
      topic,
      key,
      value: isTyped ? order : text,
    }));
    return name;
  }

  async #withDeadLetters({ count, size }: Load, group: string): Promise<string> {
    const topic = await this.#filled(count, size);
    const deadLetterTopic = `${topic}-dead`;
    await this.#relevo.admin.createTopic({ topic: deadLetterTopic, partitions: 1 });
    const queue = this.#relevo.queue({ group, topics: [topic] });
    const handler = () => Promise.reject(new UnrecoverableError('no such customer'));
    const running = queue.run({ concurrency: 200, deadLetterTopic, handler });
    const letters = this.#relevo.consumer({ topics: [deadLetterTopic], from: 'earliest' });
    await Promise.race([running, counting(letters, count)]);
    await queue.close();
    return topic;
  }

  async #toList(): Promise<string> {
    const { admin } = this.#relevo;
    const topic = await this.#filled(100, 'small');
    const names = (count: number, kind: string) =>
      Array.from({ length: count }, (_, at) => `${kind}-${at}`);
    const each = (all: string[], make: (name: string) => Promise<unknown>) =>
      inCalls(all, 25, (some) => Promise.all(some.map(make)));
    await each(names(300, 'topic'), (name) => admin.createTopic({ topic: name, partitions: 3 }));
    await each(names(200, 'group'), (group) =>
      admin.resetGroupOffsets({ group, topics: [{ topic }], to: 'earliest', execute: true }),
    );
    await each(names(50, 'queue'), (group) =>
      counting(this.#relevo.queue({ group, topics: [topic] }), 1),
    );
    return topic;
  }
}
