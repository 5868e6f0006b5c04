/** Groups, queues and processors take the same options in `run`, and treat handlers alike. */
import { UnrecoverableError, serializers } from '@relevo/client';
import type { ConsumedRecord, HandlerContext, HandlingOptions, Relevo } from '@relevo/client';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { upTo } from '../group/group-world.ts';
import { valuesOf } from '../transactions/reading.ts';
import { forever, handlerScenario } from './handler-world.ts';

type Handler = (record: ConsumedRecord<unknown, number | null>, context: HandlerContext) => unknown;

interface Reader {
  start(): Promise<void>;
  run(options: HandlingOptions & { handler: Handler }): Promise<void>;
  close(): Promise<void>;
}

const input = (from: 'earliest' | 'latest' = 'earliest') => ({
  group: 'billing',
  topics: ['orders'],
  value: serializers.json<number>(),
  from,
});
const KINDS: [string, (client: Relevo, from?: 'latest') => Reader][] = [
  ['a group', (client, from) => client.consumer(input(from))],
  ['a queue', (client, from) => client.queue(input(from))],
  ['a processor', (client, from) => client.processor(input(from))],
];

describe.each(KINDS)('%s', (kind, create) => {
  test.each(['before', 'after'])('with start %s run, follows the options of run', (when) =>
    handlerScenario(async (scene, { client, sleep, until }) => {
      await scene.write(0, 40, 1);
      const reader = create(client);
      const calls: number[] = [];
      let [atOnce, most] = [0, 0];
      if (when === 'before') await reader.start();
      const running = reader.run({
        concurrency: 4,
        by: 'key',
        retry: { attempts: 2, initialMs: 2_000 },
        deadLetterTopic: 'failed',
        handler: async ({ offset }) => {
          calls.push(offset);
          most = Math.max(most, ++atOnce);
          await sleep(50);
          atOnce--;
          if (offset === 3) throw new Error('no such customer');
        },
      });
      await reader.start();
      await until(() => calls.length === 41);
      await reader.close();
      await running;
      expect(most).toBe(4);
      expect(calls.slice(-4)).toEqual([3, 13, 23, 33]);
      expect(await valuesOf(scene, 'failed')).toEqual(['3']);
    })(),
  );

  test(
    'reads all that is sent after start',
    handlerScenario(async (scene, { client, until }) => {
      await scene.write(1000, 1004);
      const first = create(client, 'latest');
      await first.start();
      await first.close();
      await scene.write(0, 20);
      const values: unknown[] = [];
      void create(client, 'latest').run({ handler: ({ value }) => values.push(value) });
      await until(() => values.length === 20);
      expect(new Set(values)).toEqual(new Set(upTo(20)));
    }),
  );

  test(
    'fails an attempt at its timeout, and tells the handler',
    handlerScenario(async (scene, { client, until, deadLetters }) => {
      await scene.write(0, 2, 1);
      const signals: AbortSignal[][] = [[], []];
      void create(client).run({
        timeoutMs: 1_000,
        retry: { attempts: 2 },
        deadLetterTopic: 'failed',
        handler: ({ offset }, { signal }) => {
          signals[offset]?.push(signal);
          return offset === 0 ? forever() : undefined;
        },
      });
      expect(await deadLetters(1)).toEqual([expect.stringMatching(/^0 .*timeoutMs of 1000/)]);
      await until(() => signals.flat().length === 3);
      const reasons = signals.map((all) => all.map(({ reason }) => reason?.code));
      expect(reasons).toEqual([['TIMED_OUT', 'TIMED_OUT'], [undefined]]);
    }),
  );

  test(
    'does not fail an attempt because other handlers block the event loop',
    handlerScenario(async (scene, { client, compute, until }) => {
      await scene.write(0, 4, 1);
      const attempts: number[] = [];
      const running = create(client).run({
        timeoutMs: 1_000,
        concurrency: 4,
        by: 'key',
        handler: async (_, { signal, attempt }) => {
          compute(600);
          await client.producer().send({ topic: 'invoices' }, { signal });
          attempts.push(attempt);
        },
      });
      await Promise.race([running, until(() => attempts.length === 4)]);
      expect(attempts).toEqual([1, 1, 1, 1]);
    }),
  );

  test(
    'skips the retries after an UnrecoverableError',
    handlerScenario(async (scene, { client, deadLetters }) => {
      await scene.write(0, 1);
      const attempts: number[] = [];
      void create(client).run({
        deadLetterTopic: 'failed',
        handler: (_, { attempt }) => {
          attempts.push(attempt);
          throw new UnrecoverableError('not an order');
        },
      });
      expect(await deadLetters(1)).toEqual([expect.stringMatching(/^0 .*not an order/)]);
      expect(attempts).toEqual([1]);
    }),
  );

  test(
    'names a handler that hangs',
    handlerScenario(async (scene, { client, until, warnings }) => {
      await scene.write(0, 2, 1);
      void create(client).run({ handler: ({ offset }) => offset === 1 && forever() });
      await until(() => warnings('takes long').length > 0);
      expect(warnings('takes long')).toMatchObject([{ topic: 'orders', partition: 0, offset: 1 }]);
    }),
  );

  test(
    'makes a dead letter of invalid JSON, and goes on',
    handlerScenario(async (scene, { client, until, deadLetters }) => {
      await client.producer().send({ topic: 'orders', partition: 0, value: '{oops' });
      await scene.write(0, 1);
      const values: unknown[] = [];
      const handler: Handler = ({ value }) => values.push(value);
      const running = create(client).run({ handler, deadLetterTopic: 'failed' });
      await Promise.race([running, until(() => values.length > 0)]);
      expect(await deadLetters(1)).toEqual([expect.stringMatching(/^\{oops .*billing/)]);
      expect(values).toEqual([0]);
    }),
  );

  test(
    'tells of a misspelt dead-letter topic at the start',
    handlerScenario(async (_, { client, until, warnings }) => {
      const reader = create(client);
      const running = reader.run({ handler: () => undefined, deadLetterTopic: 'faild' });
      if (kind === 'a queue') {
        await Promise.all(
          [running, reader.start()].map((it) => expect(it).rejects.toThrow('faild')),
        );
        return;
      }
      await until(() => warnings('dead-letter topic').length > 0);
      expect(warnings('dead-letter topic')).toMatchObject([{ deadLetterTopic: 'faild' }]);
    }),
  );

  test(
    'lets many handlers listen to their signal without a warning of Node.js',
    handlerScenario(async (scene, { client, until }) => {
      await client.producer().send(upTo(20).map(() => ({ topic: 'orders', partition: 0 })));
      const emitted = vi.spyOn(process, 'emitWarning');
      onTestFinished(() => emitted.mockRestore());
      let listening = 0;
      void create(client).run({
        concurrency: 20,
        by: 'key',
        handler: (_, { signal }) => {
          signal.addEventListener('abort', () => listening--);
          listening++;
          return scene.world.sleep(10_000);
        },
      });
      await until(() => listening === 20);
      expect(emitted).not.toHaveBeenCalled();
    }),
  );
});

test(
  'a processor drops the outputs of an attempt that has timed out, also late ones',
  handlerScenario(async (scene, { client, sleep, until }) => {
    await scene.write(0, 1);
    let ended = 0;
    const processor = client.processor(input());
    void processor.run({
      timeoutMs: 1_000,
      handler: async (_, { send, attempt }) => {
        send({ topic: 'invoices', value: `early ${attempt}` });
        await sleep(attempt === 1 ? 1_500 : 900);
        ended++;
        send({ topic: 'invoices', value: `late ${attempt}` });
      },
    });
    await until(() => ended === 2);
    await processor.close();
    expect(await valuesOf(scene, 'invoices')).toEqual(['early 2', 'late 2']);
  }),
);

test(
  'a worker that is closed while it starts rejects start, and ends run',
  handlerScenario(async (_, { client }) => {
    const queue = client.queue(input());
    const starting = expect(queue.start()).rejects.toMatchObject({ code: 'CLOSED' });
    await Promise.all([starting, queue.run({ handler: () => undefined }), queue.close()]);
  }),
);
