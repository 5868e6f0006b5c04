import { describe, expect, test } from 'vitest';
import { groupScenario, upTo } from './group-world.ts';

describe('run', () => {
  test(
    'handles records with the same key in order, and others at the same time',
    groupScenario(async (scene) => {
      await scene.write(0, 100, 1);
      const { consumer } = await scene.instance('a');
      const busy = new Map<string, number>();
      let atOnce = 0;
      let most = 0;
      const running = consumer.run({
        concurrency: 5,
        by: 'key',
        handler: async (record) => {
          const key = record.key ?? '';
          expect(busy.has(key)).toBe(false);
          busy.set(key, record.offset);
          most = Math.max(most, ++atOnce);
          await scene.world.sleep(1 + (record.offset % 7));
          atOnce--;
          busy.delete(key);
          scene.note('a', record);
        },
      });
      await scene.untilRead(100);
      await consumer.close();
      await running;
      expect(most).toBe(5);
      for (const key of upTo(10)) {
        const offsets = scene.reads.filter(({ offset }) => offset % 10 === key);
        expect(offsets.map(({ offset }) => offset)).toEqual(upTo(10).map((n) => n * 10 + key));
      }
    }),
  );

  test(
    'tries again with a backoff, then writes to the dead-letter topic; the others go on',
    groupScenario(async (scene) => {
      await scene.admin.admin.createTopic({ topic: 'orders.dead', partitions: 1 });
      await scene.write(0, 8);
      const { consumer } = await scene.instance('a');
      const attempts: number[] = [];
      const running = consumer.run({
        retry: { attempts: 3, initialMs: 1_000 },
        deadLetterTopic: 'orders.dead',
        handler: (record, { attempt }) => {
          if (record.value === '2') {
            attempts.push(attempt);
            throw new Error('no such customer');
          }
          scene.note('a', record);
        },
      });
      await scene.untilRead(7);
      const letters = scene.admin.consumer({ topics: ['orders.dead'], from: 'earliest' });
      for await (const letter of letters) {
        const headers = Object.fromEntries(
          letter.headers.map(([name, value]) => [name, String(value)]),
        );
        expect(String(letter.value)).toBe('2');
        expect(headers).toMatchObject({
          'dead-letter.topic': 'orders',
          'dead-letter.partition': '2',
          'dead-letter.offset': '0',
          'dead-letter.group': 'billing',
          'dead-letter.attempts': '3',
          'dead-letter.error': 'no such customer',
        });
        break;
      }
      await consumer.close();
      await running;
      expect(attempts).toEqual([1, 2, 3]);
    }),
  );

  test(
    'goes on after a seek past a record that fails, however many records wait behind it',
    groupScenario(async (scene) => {
      await scene.write(0, 600, 1);
      const { consumer } = await scene.instance('a');
      let isStuck = false;
      const running = consumer.run({
        retry: { attempts: 1_000 },
        handler: (record) => {
          isStuck = record.value === '5';
          if (isStuck) throw new Error('no such customer');
          scene.note('a', record);
        },
      });
      await scene.world.until('the handler fails', () => isStuck, 30_000);
      await consumer.seek({ topic: 'orders', partition: 0, offset: 6 });
      await scene.untilRead(599);
      await consumer.close();
      await running;
      expect(scene.values()).toEqual(upTo(600).filter((value) => value !== 5));
    }),
  );

  test(
    'fails without a dead-letter topic, and the record is not committed',
    groupScenario(async (scene) => {
      await scene.write(0, 10, 1);
      const { consumer } = await scene.instance('a');
      const running = consumer.run({
        retry: { attempts: 1 },
        handler: ({ offset }) => {
          if (offset === 5) throw new Error('no such customer');
        },
      });
      await expect(running).rejects.toMatchObject({
        code: 'HANDLER_FAILED',
        message: expect.stringContaining('orders-0 at offset 5: the handler failed once: no such'),
      });
      const next = await scene.instance('b');
      void scene.readAll(next);
      await scene.untilRead(5);
      expect(scene.values('b')).toEqual([5, 6, 7, 8, 9]);
      await next.consumer.close();
    }),
  );

  test(
    'gives up a partition when its handlers have finished, and commits what they did',
    groupScenario(async (scene) => {
      await scene.write(0, 400);
      const [a, b] = [await scene.instance('a'), await scene.instance('b')];
      const run = (instance: typeof a): Promise<void> =>
        instance.consumer.run({
          concurrency: 4,
          batchRecords: 5,
          batchHandler: async (records) => {
            await scene.world.sleep(20);
            for (const record of records) scene.note(instance.name, record);
          },
        });
      const running = [run(a)];
      await scene.untilRead(50);
      running.push(run(b));
      await scene.untilRead(400);
      await Promise.all([a.consumer.close(), b.consumer.close()]);
      await Promise.all(running);
      expect(scene.values('b').length).toBeGreaterThan(50);
      expect(scene.values()).toEqual(upTo(400));
    }),
  );
});
