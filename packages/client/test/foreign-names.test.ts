import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { Relevo } from '@relevo/client';
import { ModelCluster } from './model-cluster.ts';

const topics = ['orders'];
const member = { group: 'billing', topics, from: 'earliest' } as const;
const handler = (): void => undefined;

type Call = (client: Relevo, options: object) => unknown;

const CASES: readonly (readonly [what: string, call: Call, hints: Record<string, string>])[] = [
  [
    'connect',
    (_, options) => Relevo.connect(options),
    { connection: '"bootstrap"', logCreator: '"logger"' },
  ],
  [
    'a producer',
    (client, options) => client.producer(options),
    { createPartitioner: '"partitioner"', retry: '"deliveryTimeoutMs"' },
  ],
  [
    'a record',
    (client, options) => client.producer().send({ topic: 'orders', ...options }),
    { data: '"value"', delay: '"deliverAt"', acks: 'relevo.producer()' },
  ],
  [
    'send',
    (client, options) => client.producer().send({ topic: 'orders' }, options),
    { attempts: 'relevo.queue()', priority: '"prioritized"' },
  ],
  [
    'a consumer',
    (client, options) => client.consumer({ topics, ...options }),
    { groupId: '"group"', fromBeginning: `"from": 'earliest'`, eachMessage: '"handler" to run' },
  ],
  [
    'a member',
    (client, options) => client.consumer({ ...member, ...options }),
    { fromBeginning: '"from"', sessionTimeout: 'the brokers set it' },
  ],
  [
    'run',
    (client, options) => client.consumer(member).run(options),
    { eachMessage: '"handler"', eachBatch: '"batchHandler"', autoCommit: 'relevo.consumer()' },
  ],
  [
    'retry',
    (client, retry) => client.consumer(member).run({ handler, retry }),
    { retries: '"attempts"' },
  ],
  [
    'a processor',
    (client, options) => client.processor(options),
    { eachMessage: '"handler"', fromBeginning: '"from"', handler: 'to run()', retry: 'to run()' },
  ],
  [
    'a queue',
    (client, options) => client.queue(options),
    {
      backoffMs: '"retry"',
      ordering: '"by"',
      lockDuration: '"lockMs"',
      limiter: '"rateLimit"',
      removeOnComplete: 'retention.ms',
    },
  ],
  [
    'createTopic',
    (client, options) => client.admin.createTopic({ topic: 'a', ...options }),
    { configEntries: '"config"' },
  ],
];

test.each(CASES)('%s says what replaces an option of KafkaJS or BullMQ', async (_, call, hints) => {
  const world = new SimulationWorld({ seed: 1 });
  await world.run(async () => {
    const cluster = new ModelCluster(world);
    cluster.createTopic('orders', 1);
    const client = await cluster.connect();
    const given = async (name: string): Promise<unknown> => call(client, { [name]: true });
    for (const [name, hint] of Object.entries(hints))
      await expect(given(name)).rejects.toThrow(hint);
    await expect(given('constructor')).rejects.toThrow('"constructor" (valid names: ');
    await client.close();
  });
});
