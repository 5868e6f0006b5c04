/** Processors that copy "orders" to "invoices", against real nodes in the simulator. */
import { serializers, stringHeaders } from '@relevo/client';
import { expect, test } from 'vitest';
import { groupScenario, outcomeOf, upTo } from '../group/group-world.ts';
import type { GroupWorld } from '../group/group-world.ts';
import { recordsOf, untilCommitted, valuesOf } from './reading.ts';

type Text = string | null;

const scenario: typeof groupScenario = (run, options) =>
  groupScenario(async (scene) => {
    const config = { 'max.message.bytes': 5000 };
    await scene.admin.admin.createTopic({ topic: 'invoices', partitions: 4, config });
    await scene.admin.admin.createTopic({ topic: 'failed', partitions: 1 });
    await run(scene);
  }, options);

async function start(scene: GroupWorld, name: string, options = {}) {
  const { handler, concurrency, by, retry, deadLetterTopic, timeoutMs, aheadBytes, ...setup } =
    options;
  const instance = await scene.instance(name);
  const processor = instance.client.processor<Text, number | null, Text, Text>({
    group: 'billing',
    topics: ['orders'],
    from: 'earliest',
    key: serializers.string,
    value: serializers.json<number>(),
    ...setup,
  });
  const copy = async ({ partition, offset, value }, { send }) => {
    await instance.sleep((offset * 37) % 100);
    send({ topic: 'invoices', partition, value: String(value) });
  };
  const running = processor.run({
    handler: handler ?? copy,
    concurrency,
    by,
    retry,
    deadLetterTopic,
    timeoutMs,
    aheadBytes,
  });
  return { ...instance, processor, outcome: outcomeOf(running) };
}

async function expectCopied(scene: GroupWorld, withinMs?: number): Promise<void> {
  await untilCommitted(scene, withinMs);
  expect(await valuesOf(scene, 'invoices')).toEqual(await valuesOf(scene, 'orders'));
}

/** Returns in the moment when a transaction has begun. */
async function untilOpen({ admin: { admin }, world }: GroupWorld): Promise<void> {
  const endMs = world.nowMs + 2000;
  while ((await admin.transactions.list({ states: ['Ongoing'] })).transactions.length === 0) {
    if (world.nowMs > endMs) throw new Error('no transaction has begun');
  }
}

test(
  'instances that join and leave commit their work first, so no handler runs twice',
  scenario(async (scene) => {
    let calls = 0;
    const options: Options = {
      commitIntervalMs: 60_000,
      handler: async ({ partition, value }, { send }) => {
        calls++;
        await scene.world.sleep(100);
        send({ topic: 'invoices', partition, value: String(value) });
      },
    };
    await scene.write(0, 200);
    const a = await start(scene, 'a', options);
    await scene.world.until('a has begun', () => calls > 20, 10_000);
    const b = await start(scene, 'b', options);
    await scene.world.until('b has partitions', () => b.processor.assignment().length > 0, 10_000);
    await a.processor.close();
    await scene.world.until('all are handled', () => calls >= 200, 20_000);
    await b.client.close();
    await expectCopied(scene);
    expect([calls, await a.outcome, await b.outcome]).toEqual([200, 'ok', 'ok']);
  }),
);

test(
  'it commits by size, and gets past the markers of its input',
  scenario(async (scene) => {
    const records = upTo(30).map((index) => ({
      topic: 'orders',
      partition: 0,
      value: String(index),
    }));
    await scene.admin.producer().transaction((tx) => tx.send(records));
    await start(scene, 'a', { commitRecords: 10, commitIntervalMs: 60_000 });
    await expectCopied(scene, 10_000);
    expect(
      await scene.admin.admin.listOffsets({ topic: 'invoices', partitions: [0] }),
    ).toMatchObject([{ offset: 33 }]);
  }),
);

test(
  'poison records become one dead letter each, and leave no outputs',
  scenario(async (scene) => {
    const values = ['0', '{', '2', '3', '4', '5', '6'];
    await scene.admin
      .producer()
      .send(values.map((value) => ({ topic: 'orders', partition: 0, value })));
    await start(scene, 'a', {
      deadLetterTopic: 'failed',
      retry: { attempts: 2, initialMs: 1 },
      output: { maxRecordBytes: 10_000 },
      handler: ({ value }, { send, attempt }) => {
        const to = { topic: 'invoices', partition: 0 };
        send({ ...to, value: String(value) });
        if (value === 2 || (value === 3 && attempt === 1)) throw new Error('no stock');
        if (value === 4) send({ ...to, value: 'x'.repeat(20_000) });
        // Only the broker knows this limit.
        if (value === 5) send({ ...to, value: 'x'.repeat(6000) });
      },
    });
    await untilCommitted(scene);
    expect(await valuesOf(scene, 'invoices')).toEqual(['0', '3', '6']);
    const letters = await recordsOf(scene, 'failed');
    expect(
      letters.map((letter) => [letter.value, stringHeaders(letter)['dead-letter.error']]),
    ).toEqual([
      ['{', expect.stringContaining('cannot be deserialized')],
      ['2', 'no stock'],
      ['4', expect.stringContaining('maxRecordBytes')],
      ['5', expect.stringContaining('invoices-0')],
    ]);
  }),
);

test(
  'it stops at a poison record without a dead-letter topic, and at a missing topic',
  scenario(async (scene) => {
    await scene.write(0, 5, 1);
    const a = await start(scene, 'a', {
      retry: { attempts: 2 },
      handler: ({ value }, { send }) => {
        send({ topic: 'invoices', partition: 0, value: String(value) });
        if (value === 2) throw new Error('no stock');
      },
    });
    expect(await a.outcome).toBe('HANDLER_FAILED');
    expect(await valuesOf(scene, 'invoices')).toEqual(['0', '1']);
    const b = await start(scene, 'b', {
      handler: (_, { send }) => send({ topic: 'invoice', value: '' }),
    });
    expect(await b.outcome).toBe('UNKNOWN_TOPIC_OR_PARTITION');
    await start(scene, 'c');
    await expectCopied(scene);
  }),
);

test(
  'the successor of a killed instance does not wait for the timeout of its transaction',
  scenario(async (scene) => {
    await scene.write(0, 100);
    const a = await start(scene, 'a', { transactionTimeoutMs: 600_000 });
    await untilOpen(scene);
    await a.process.kill({ unsynced: 'keep' });
    await scene.world.sleep(100);
    expect((await scene.admin.admin.transactions.list()).transactions).toMatchObject([
      { state: 'Ongoing' },
    ]);
    await start(scene, 'b');
    await expectCopied(scene, 8000);
  }),
);

const LONG_SESSION = { settings: { 'group.consumer.session.timeout.ms': '45000' } };

test(
  'a transaction that times out during a block is written again, without its handlers',
  scenario(async (scene) => {
    let calls = 0;
    await scene.write(0, 20);
    const a = await start(scene, 'a', {
      handler: ({ partition, value }, { send }) => {
        calls++;
        send({ topic: 'invoices', partition, value: String(value) });
      },
    });
    await untilOpen(scene);
    a.process.pause();
    await scene.world.sleep(20_000);
    a.process.resume();
    await expectCopied(scene);
    expect(calls).toBe(20);
  }, LONG_SESSION),
);

test(
  'a frozen instance commits nothing when it wakes up, and works again',
  scenario(async (scene) => {
    await scene.write(0, 100);
    const a = await start(scene, 'a');
    await untilOpen(scene);
    a.process.pause();
    const b = await start(scene, 'b');
    await untilCommitted(scene);
    a.process.resume();
    await b.processor.close();
    await scene.write(100, 140);
    await expectCopied(scene);
  }),
);

test(
  'outputs are complete and in order although keys overtake each other and transactions are aborted',
  scenario(async (scene) => {
    const { transactions } = scene.admin.admin;
    await scene.write(0, 800);
    const a = await start(scene, 'a', { by: 'key' });
    for (let round = 0; round < 3; round++) {
      await scene.world.sleep(300);
      let outcome: string;
      // The commit may be on its way already.
      do {
        await untilOpen(scene);
        a.process.pause();
        outcome = await outcomeOf(transactions.abort(`processor:${a.processor.member.id}@billing`));
        a.process.resume();
      } while (outcome === 'INVALID_TXN_STATE');
      expect(outcome).toBe('ok');
    }
    await expectCopied(scene);
  }),
);

test(
  'valid records are no dead letters if their batch is too large and its first answer is lost',
  scenario(async (scene) => {
    const { network } = scene.world;
    const [broker = ''] = scene.cluster.hosts;
    let calls = 0;
    await scene.write(0, 1, 1);
    await start(scene, 'a', {
      deadLetterTopic: 'failed',
      handler: ({ value }, { send }) => {
        send({ topic: 'invoices', partition: 0, key: 'x'.repeat(1000), value: String(value) });
        if (++calls === 11) network.setBlocked(broker, 'a', true);
      },
    });
    await untilCommitted(scene);
    await scene.write(1, 11, 1);
    await scene.world.sleep(300);
    network.breakConnections('a', broker);
    network.setBlocked(broker, 'a', false);
    await expectCopied(scene);
    expect(await valuesOf(scene, 'failed')).toEqual([]);
  }),
);

test(
  'many refused outputs cost only a few handler calls each',
  scenario(async (scene) => {
    let calls = 0;
    await scene.write(0, 40, 1);
    await start(scene, 'a', {
      deadLetterTopic: 'failed',
      handler: (_, { send }) => {
        calls++;
        send({ topic: 'invoices', partition: 0, value: 'x'.repeat(6000) });
      },
    });
    await untilCommitted(scene);
    expect(await valuesOf(scene, 'failed')).toEqual(upTo(40).map(String));
    expect(calls).toBeLessThan(40 * 8);
  }),
);

test(
  'a poison record that fits its topic only when it is compressed becomes a dead letter',
  scenario(async (scene) => {
    const { admin } = scene;
    await admin.admin.alterTopicConfig({ topic: 'failed', set: { 'max.message.bytes': 2000 } });
    const values = ['before', 'x'.repeat(20_000), 'after'];
    const records = values.map((value) => ({ topic: 'orders', partition: 0, value }));
    await admin.producer({ compression: 'gzip' }).send(records);
    await start(scene, 'a', { deadLetterTopic: 'failed' });
    await untilCommitted(scene);
    expect(await valuesOf(scene, 'failed')).toEqual(values);
  }),
);

test(
  'handlers that compute do not make the open transaction time out',
  scenario(async (scene) => {
    let calls = 0;
    const a = await start(scene, 'a', {
      transactionTimeoutMs: 500,
      handler: ({ partition, value }, { send }): void => {
        calls++;
        a.compute(10);
        send({ topic: 'invoices', partition, value: String(value) });
      },
    });
    await scene.write(0, 600);
    await expectCopied(scene, 20_000);
    expect(calls).toBe(600);
  }),
);

test(
  'a group whose name does not fit into a transactional id is refused at once',
  scenario(async (scene) => {
    await expect(start(scene, 'a', { group: 'g'.repeat(1000) })).rejects.toThrow('at most 800');
  }),
);
