/** With the default back-off, handlers outlast an outage of what they depend on. */
import { HANDLER_RETRY, backoffMs } from '@relevo/base/retry';
import { serializers } from '@relevo/client';
import type { HandlerContext, HandlingOptions, Relevo } from '@relevo/client';
import { describe, expect, test } from 'vitest';
import { upTo } from '../group/group-world.ts';
import { handlerScenario } from './handler-world.ts';

type Handler = (record: { readonly offset: number }, context: HandlerContext) => unknown;

interface Reader {
  run(options: HandlingOptions & { handler: Handler }): Promise<void>;
  close(): Promise<void>;
}

const HOUR_MS = 3_600_000;
const INPUT = {
  group: 'billing',
  topics: ['orders'],
  value: serializers.json<number>(),
  from: 'earliest',
} as const;

function databaseIsAway(): never {
  throw new Error('connect ECONNREFUSED');
}

test('even the shortest waits add up to more than an hour', () => {
  const waits = upTo(HANDLER_RETRY.attempts - 1).map((attempt) =>
    backoffMs(HANDLER_RETRY, attempt, { float: () => 1 }),
  );
  expect(waits.reduce((sum, ms) => sum + ms)).toBeGreaterThan(HOUR_MS);
});

describe.each<[string, (client: Relevo) => Reader]>([
  ['a group', (client) => client.consumer(INPUT)],
  ['a queue', (client) => client.queue(INPUT)],
  ['a processor', (client) => client.processor(INPUT)],
])('%s', (_, create) => {
  test.for([10_000, HOUR_MS])('outlasts an outage of %i ms, and stays live', (outageMs) =>
    handlerScenario(async (scene, { client, consumer }) => {
      const { world } = scene;
      await consumer.close();
      await scene.write(0, 50, 1);
      const backMs = world.nowMs + outageMs;
      const done: number[] = [];
      create(client)
        .run({
          handler: ({ offset }) => (world.nowMs < backMs ? databaseIsAway() : done.push(offset)),
        })
        .catch((error: Error) => world.fail(error));
      await world.sleep(outageMs - 1);
      const health = client.health();
      await world.sleep(Math.min(2 * outageMs, 301_000));
      expect(done.toSorted((a, b) => a - b)).toEqual(upTo(50));
      expect(health).toMatchObject({ isLive: true, reasons: [] });
    })(),
  );

  test(
    'closes at once during a long back-off, and the next instance does the work',
    handlerScenario(async (scene, { client, until }) => {
      await scene.write(0, 20, 1);
      const reader = create(client);
      let attempts = 0;
      const running = reader.run({
        by: 'key',
        handler: ({ offset }, { attempt }) => {
          if (offset > 0) return;
          attempts = attempt;
          databaseIsAway();
        },
      });
      await until(() => attempts === 10);
      const startMs = scene.world.nowMs;
      await reader.close();
      await running;
      expect(scene.world.nowMs - startMs).toBeLessThan(1_000);
      const done: number[] = [];
      void create(client).run({ handler: ({ offset }) => done.push(offset) });
      await until(() => done.includes(0));
    }),
  );

  test(
    'gives up a record that cannot be deserialized at once',
    handlerScenario(async (scene, { client, deadLetters }) => {
      await client.producer().send({ topic: 'orders', value: '{' });
      const startMs = scene.world.nowMs;
      void create(client).run({ deadLetterTopic: 'failed', handler: databaseIsAway });
      await deadLetters(1);
      expect(scene.world.nowMs - startMs).toBeLessThan(5_000);
    }),
  );
});

test(
  'a seek does not wait for the back-off of the record that it leaves',
  handlerScenario(async (scene, { consumer, until }) => {
    await scene.write(0, 2, 1);
    let [attempts, isDone] = [0, false];
    void consumer.run({
      handler: ({ offset }, { attempt }) => {
        attempts = attempt;
        isDone = offset > 0 || databaseIsAway();
      },
    });
    await until(() => attempts === 10);
    await consumer.seek({ topic: 'orders', partition: 0, offset: 1 });
    await scene.world.until('the next record is handled', () => isDone, 1_000);
  }),
);

test(
  'a rebalance does not wait for a long back-off',
  handlerScenario(async (scene, { consumer, until }) => {
    await scene.write(0, 40);
    let attempts = 0;
    void consumer.run({
      by: 'key',
      handler: ({ offset }, { attempt }) => {
        attempts = Math.max(attempts, attempt);
        if (offset === 0) databaseIsAway();
      },
    });
    await until(() => attempts === 10);
    const next = await scene.instance('b');
    void scene.readAll(next);
    await scene.untilRead(20, 5_000);
  }),
);
