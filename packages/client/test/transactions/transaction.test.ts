/** `producer.transaction` and read_committed consumers, against real nodes in the simulator. */
import { describe, expect, test } from 'vitest';
import { groupScenario, outcomeOf, upTo } from '../group/group-world.ts';
import { untilCommitted, valuesOf } from './reading.ts';

const FIRST = { topic: 'orders', partition: 0 };
const order = (value: string, partition = 0) => ({ topic: 'orders', partition, value });

describe('a transaction', () => {
  test(
    'commits sends that nobody awaits, without lingering, and a throw aborts it',
    groupScenario(async (scene) => {
      const producer = scene.admin.producer({ lingerMs: 60_000, batchBytes: 1024 });
      const result = await producer.transaction((tx) => {
        void tx.send([order('a'), order('b', 1)]);
        return 7;
      });
      expect(result).toBe(7);
      const mistake = new Error('no stock');
      const full = 'x'.repeat(1024);
      const thrown = producer.transaction(async (tx) => {
        await tx.send(order(full));
        void tx.send(order('still in the buffer'));
        throw mistake;
      });
      await expect(thrown).rejects.toBe(mistake);
      await producer.transaction(() => undefined);
      await producer.transaction((tx) => void tx.send(order('c')));
      expect(await valuesOf(scene)).toEqual(['a', 'c', 'b']);
      expect(await valuesOf(scene, 'orders', 'read_uncommitted')).toEqual(['a', full, 'c', 'b']);
    }),
  );

  test(
    'is aborted by a failed send, even if nobody looks at it',
    groupScenario(async (scene) => {
      await scene.admin.admin.alterTopicConfig({
        topic: 'orders',
        set: { 'max.message.bytes': 2000 },
      });
      const producer = scene.admin.producer();
      for (const [record, code] of [
        [order('x'.repeat(3000)), 'MESSAGE_TOO_LARGE'],
        [order('x', -1), 'INVALID_ARGUMENT'],
        [{ topic: 'oders', value: 'x' }, 'UNKNOWN_TOPIC_OR_PARTITION'],
      ] as const) {
        const done = producer.transaction(async (tx) => {
          await tx.send(order('before'));
          void tx.send(record);
          void tx.send(order('after'));
        });
        await expect(done).rejects.toMatchObject({ code, outcomeUnknown: false });
      }
      await producer.transaction((tx) => tx.send(order('good')));
      expect(await valuesOf(scene)).toEqual(['good']);
    }),
  );

  test(
    'waits for earlier ones, and close waits for all',
    groupScenario(async (scene) => {
      const producer = scene.admin.producer();
      const all = upTo(10).map((index) =>
        producer.transaction(async (tx) => {
          await scene.world.sleep(10 - index);
          void tx.send(order(String(index)));
        }),
      );
      await Promise.all([...all, producer.close()]);
      expect(await valuesOf(scene)).toEqual(upTo(10).map(String));
      expect(await outcomeOf(producer.transaction(() => 1))).toBe('CLOSED');
    }),
  );

  test(
    'refuses nested calls, sends that would bypass it, and sends after its end',
    groupScenario(async (scene) => {
      const producer = scene.admin.producer();
      const ended = await producer.transaction((tx) => tx);
      const running = producer.transaction(async () => {
        await scene.world.sleep(100);
        const calls = [
          producer.transaction(() => 1),
          producer.send(order('x')),
          ended.send(order('x')),
        ];
        return Promise.all(calls.map(outcomeOf));
      });
      await scene.world.sleep(50);
      await producer.send(order('from elsewhere'));
      expect(await running).toEqual(['INVALID_ARGUMENT', 'INVALID_ARGUMENT', 'CLOSED']);
      const forgotten = producer.transaction((tx) => {
        void tx.send(order('half'));
        void scene.world.sleep(0.01).then(() => void tx.send(order('other half')));
      });
      await expect(forgotten).rejects.toThrow('await all work');
      expect(await valuesOf(scene)).toEqual(['from elsewhere']);
    }),
  );

  test(
    'that times out, is signalled or is aborted by an operator does not harm the next',
    groupScenario(async (scene) => {
      const { client, process, sleep } = await scene.instance('a');
      const producer = client.producer({ transactionalId: 'shop', transactionTimeoutMs: 1000 });
      const frozen = producer.transaction(async (tx) => {
        await tx.send(order('frozen'));
        process.pause();
        void scene.world.sleep(3000).then(() => process.resume());
        await sleep(1);
      });
      expect(await outcomeOf(frozen)).toBe('TRANSACTION_ABORTED');
      expect(await outcomeOf(producer.transaction(() => new Promise(() => undefined)))).toBe(
        'TRANSACTION_ABORTED',
      );
      const stop = new AbortController();
      const stopped = producer.transaction(
        (tx) => tx.send(order('stopped')).then(() => stop.abort()),
        { signal: stop.signal },
      );
      expect(await outcomeOf(stopped)).toBe('ABORTED');
      await producer.transaction(
        async (tx) => {
          await tx.send(order(`attempt ${tx.attempt}`));
          if (tx.attempt < 3) await scene.admin.admin.transactions.abort('shop');
          if (tx.attempt === 2) await tx.send(order('refused', 1));
        },
        { attempts: 3 },
      );
      expect(await valuesOf(scene)).toEqual(['attempt 3']);
    }),
  );

  test(
    'of a fenced producer fails for good',
    groupScenario(async (scene) => {
      const old = scene.admin.producer({ transactionalId: 'shop' });
      let successor = old;
      const zombie = old.transaction(
        async (tx) => {
          await tx.send(order('old'));
          successor = scene.admin.producer({ transactionalId: 'shop' });
          await successor.transaction((other) => other.send(order('new')));
          await tx.send(order('old'));
        },
        { attempts: 5 },
      );
      expect(await outcomeOf(zombie)).toBe('PRODUCER_FENCED');
      expect(await outcomeOf(old.transaction((tx) => tx.send(order('old'))))).toBe(
        'PRODUCER_FENCED',
      );
      await successor.transaction((tx) => tx.send(order('newer')));
      expect(await valuesOf(scene)).toEqual(['new', 'newer']);
    }),
  );

  test(
    'succeeds after a pause in which ids expire, unless its producer has a successor',
    groupScenario(
      async (scene) => {
        const writes = [];
        for (const [name, transactionalId] of [
          ['old', 'shop'],
          ['new', 'shop'],
          ['random'],
        ] as const) {
          const producer = scene.admin.producer({ transactionalId, transactionTimeoutMs: 100 });
          const write = () => outcomeOf(producer.transaction((tx) => tx.send(order(name))));
          expect(await write()).toBe('ok');
          writes.push(write);
        }
        await scene.world.sleep(60_000);
        const outcomes = [];
        for (const write of writes) outcomes.push(await write());
        expect(outcomes).toEqual(['PRODUCER_FENCED', 'ok', 'ok']);
        expect(await valuesOf(scene)).toEqual(['old', 'new', 'random', 'new', 'random']);
      },
      { settings: { 'transactional.id.expiration.ms': '25000' } },
    ),
  );

  test(
    'is aborted as soon as its producer has a successor',
    groupScenario(async (scene) => {
      const zombie = scene.admin.producer({ transactionalId: 'shop' }).transaction(async (tx) => {
        await tx.send(order('old'));
        scene.admin.producer({ transactionalId: 'shop' });
        await scene.world.sleep(500);
      });
      expect(await outcomeOf(zombie)).toBe('PRODUCER_FENCED');
      expect(await valuesOf(scene)).toEqual([]);
    }),
  );

  test(
    'obeys its signal while it cannot begin',
    groupScenario(async (scene) => {
      const instance = await scene.instance('a');
      const heal = await scene.cut(instance);
      const producer = instance.client.producer();
      const stop = new AbortController();
      const stopped = producer.transaction((tx) => tx.send(order('a')), { signal: stop.signal });
      await instance.sleep(100);
      stop.abort();
      expect(await outcomeOf(stopped)).toBe('ABORTED');
      heal();
      await producer.transaction((tx) => tx.send(order('b')));
      expect(await valuesOf(scene)).toEqual(['b']);
    }),
  );

  test(
    'whose commit gets no answer says so, and is settled before the next (C1)',
    groupScenario(async (scene) => {
      const instance = await scene.instance('a');
      const producer = instance.client.producer({ deliveryTimeoutMs: 2000 });
      let heal = (): void => undefined;
      const unanswered = producer.transaction(async (tx) => {
        await tx.send(order('first'));
        heal = await scene.cut(instance);
      });
      await expect(unanswered).rejects.toMatchObject({ code: 'TIMED_OUT', outcomeUnknown: true });
      await expect(producer.transaction((tx) => tx.send(order('never')))).rejects.toMatchObject({
        code: 'TIMED_OUT',
        outcomeUnknown: false,
      });
      heal();
      await scene.world.sleep(5000);
      await outcomeOf(
        producer.transaction((tx) =>
          tx.send(order('aborted')).then(() => Promise.reject(new Error('no'))),
        ),
      );
      expect(await valuesOf(scene)).toEqual(['first']);
    }),
  );

  test(
    'survives a coordinator that hangs, and its function runs once',
    groupScenario(
      async (scene) => {
        await scene.admin.producer({ transactionalId: 'shop' }).transaction(async (tx) => {
          await tx.send(upTo(4).map((partition) => order('a', partition)));
          const { coordinator } = await scene.admin.admin.transactions.describe('shop');
          scene.cluster.process(coordinator).pause();
        });
        expect(await valuesOf(scene)).toEqual(['a', 'a', 'a', 'a']);
      },
      { brokers: 3 },
    ),
  );
});

describe('a read_committed consumer', () => {
  test(
    'from latest gets an open transaction, and its position and lag pass the marker',
    groupScenario(async ({ admin, world }) => {
      const consumer = admin.consumer({ partitions: [FIRST] });
      await admin.producer().transaction(async (tx) => {
        await tx.send(order('a'));
        await consumer.start();
        await world.sleep(1000);
        expect([consumer.position(FIRST), consumer.lag(FIRST)]).toEqual([0, 1]);
      });
      expect(await consumer[Symbol.asyncIterator]().next()).toMatchObject({ value: { offset: 0 } });
      expect([consumer.position(FIRST), consumer.lag(FIRST)]).toEqual([2, 0]);
    }),
  );

  test(
    'of a group commits past aborted records',
    groupScenario(async (scene) => {
      void scene.readAll(await scene.instance('a'));
      await outcomeOf(
        scene.admin.producer().transaction(async (tx) => {
          await tx.send(order('1'));
          throw new Error('no');
        }),
      );
      await untilCommitted(scene);
      expect(scene.reads).toEqual([]);
    }),
  );
});

describe('offsets in a transaction', () => {
  test(
    'are committed with the outputs, and the consumer goes back after an abort',
    groupScenario(async (scene) => {
      await scene.admin.admin.createTopic({ topic: 'invoices', partitions: 1 });
      await scene.write(0, 4, 1);
      const { client, consumer } = await scene.instance('a', { autoCommit: false });
      const producer = client.producer();
      const seen: unknown[] = [];
      for await (const { value } of consumer) {
        expect(seen.push(value)).toBeLessThan(10);
        await outcomeOf(
          producer.transaction(
            async (tx) => {
              await tx.send({ topic: 'invoices', value });
              if (seen.length === 1 || seen.length === 3) throw new Error('no');
            },
            { consumer },
          ),
        );
        if (value !== '3') continue;
        expect(await consumer.committed()).toContainEqual(
          expect.objectContaining({ ...FIRST, offset: 4 }),
        );
        break;
      }
      expect(seen.join('')).toBe('001123');
      expect(await valuesOf(scene, 'invoices')).toEqual(['0', '1', '2', '3']);
    }),
  );

  test(
    'are refused if the consumer has lost the partition, even if it has it again',
    groupScenario(async (scene) => {
      await scene.write(0, 1, 1);
      const instance = await scene.instance('a', { autoCommit: false });
      const { client, consumer, process } = instance;
      const producer = client.producer();
      const records = consumer[Symbol.asyncIterator]();
      const loseAndRejoin = async (): Promise<void> => {
        process.pause();
        await scene.world.sleep(12_000);
        process.resume();
        await scene.world.sleep(1000);
        await scene.untilAssigned([instance], 4);
      };
      await records.next();
      await loseAndRejoin();
      expect(await outcomeOf(producer.transaction((tx) => tx.send(order('x')), { consumer }))).toBe(
        'FENCED_MEMBER_EPOCH',
      );
      expect(await records.next()).toMatchObject({ value: { offset: 0 } });
      const during = producer.transaction((tx) => tx.send(order('x')).then(loseAndRejoin), {
        consumer,
      });
      expect(await outcomeOf(during)).toBe('FENCED_MEMBER_EPOCH');
      expect(await valuesOf(scene)).toEqual(['0']);
    }),
  );

  test(
    'do not pass the records of an earlier transaction of another producer',
    groupScenario(async (scene) => {
      await scene.write(0, 2, 1);
      const { client, consumer, sleep } = await scene.instance('a', { autoCommit: false });
      const records = consumer[Symbol.asyncIterator]();
      const run = (work: () => unknown): Promise<string> =>
        outcomeOf(client.producer().transaction(work, { consumer }));
      await records.next();
      const slow = run(() => sleep(3000).then(() => Promise.reject(new Error('no'))));
      await records.next();
      expect([await run(() => 1), await slow]).toEqual(['FENCED_MEMBER_EPOCH', 'Error: no']);
      expect(await records.next()).toMatchObject({ value: { offset: 0 } });
    }),
  );

  test(
    'count each record once if a loop reads ahead, and keeps that record after a failure',
    groupScenario(async (scene) => {
      await scene.admin.admin.createTopic({ topic: 'invoices', partitions: 4 });
      await scene.write(0, 12);
      const { client, consumer } = await scene.instance('a', { autoCommit: false });
      const producer = client.producer();
      let calls = 0;
      const copy = async (): Promise<void> => {
        let running: Promise<string> | undefined;
        for await (const { partition, value } of consumer) {
          await running;
          running = outcomeOf(
            producer.transaction(
              async (tx) => {
                await tx.send({ topic: 'invoices', partition, value });
                if (++calls % 3 === 0) throw new Error('no');
              },
              { consumer },
            ),
          );
        }
      };
      void copy();
      await untilCommitted(scene);
      expect(await valuesOf(scene, 'invoices')).toEqual(await valuesOf(scene));
    }),
  );

  test(
    'need a consumer that does not commit by itself',
    groupScenario(async (scene) => {
      const { client, consumer } = await scene.instance('a');
      await expect(client.producer().transaction(() => 1, { consumer })).rejects.toThrow(
        'autoCommit: false',
      );
    }),
  );
});
