/** Records with ids, against real nodes in the simulator. */
import { expect, test } from 'vitest';
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { Receipt } from '@relevo/client';
import { ProduceService, recordWithId, sendOnceRequest } from '@relevo/rpc/gen/client/produce';
import { upTo } from '../group/group-world.ts';
import { VERIFIED, scenario, topic } from './receipt-world.ts';

const record = { topic, key: 'k', value: 'v', id: 'order-1' };
const failure = (sent: Promise<unknown>) => sent.catch((error) => error);

test(
  'a repeat gets the first receipt, and other content is refused',
  scenario(async ({ client, admin, world, verify }) => {
    const producer = client.producer({ receiptTokens: true });
    const first = await producer.send({
      ...record,
      deliverAt: 5e11,
      headers: { traceparent: 'a' },
    });
    expect(first).toMatchObject({ offset: 0, isRepeat: false });
    await world.sleep(100);
    const headers = { traceparent: 'b', tracestate: 'c' };
    expect(await producer.send({ ...record, deliverAt: 9e11, headers })).toEqual({
      ...first,
      isRepeat: true,
    });
    expect(await verify([first])).toEqual([VERIFIED]);
    for await (const stored of client.consumer({ topics: [topic], from: 'earliest' })) {
      expect(stored.headers.join(' ')).toBe('relevo-deliver-at,500000000000 traceparent,a');
      break;
    }
    const others = [{ value: 'w' }, { key: 'kv', value: '' }, { headers: { a: null } }];
    const refused = others.map((other) => failure(producer.send({ ...record, ...other })));
    expect(await producer.send({ ...record, id: 'beside them' })).toMatchObject({ offset: 1 });
    for (const error of await Promise.all(refused))
      expect(error).toMatchObject({ code: 'DUPLICATE_RESOURCE', outcomeUnknown: false });

    await admin.deleteRecords({ topic, before: 2 });
    expect(await producer.send(record)).toMatchObject({ offset: 0, isRepeat: true });
    await admin.deleteTopic(topic, { purge: true });
    await admin.createTopic({ topic, partitions: 1 });
    await world.sleep(100);
    expect(await producer.send(record)).toMatchObject({ offset: 0, isRepeat: false });
  }),
);

test(
  'which ids are valid, and where',
  scenario(async ({ client, channel }) => {
    const producer = client.producer();
    const ids = [0, '0', 0n, 'a:b', 'größe 🙂', 'x'.repeat(255)];
    const receipts = await producer.send(ids.map((id) => ({ ...record, id })));
    expect(receipts.map(({ offset }) => offset)).toEqual([0, 0, 0, 1, 2, 3]);
    expect(receipts.filter(({ isRepeat }) => isRepeat)).toHaveLength(2);
    for (const id of ['', null, 1.5, 2 ** 53, {}, 'x'.repeat(256), '\ud800'])
      await expect(producer.send({ ...record, id } as never)).rejects.toThrow(/\bid (must|has)/);
    await expect(producer.transaction((tx) => tx.send(record))).rejects.toThrow('in a transaction');
    const withGetter = Object.assign(Object.create({ id: 0 }), { topic });
    expect(await producer.send(withGetter)).not.toHaveProperty('isRepeat');

    const call = (...given: string[]) => {
      const request = sendOnceRequest({ topic, records: given.map((id) => recordWithId({ id })) });
      return channel.call(ProduceService.sendOnce, request, { deadlineMs: 5000 });
    };
    expect((await call('0', 'new')).outcomes).toMatchObject([
      { error: ERROR_CODE_TABLE.DUPLICATE_RESOURCE.number },
      { isRepeat: false, receipt: { offset: 5 } },
    ]);
    expect((await call('new')).outcomes).toMatchObject([{ isRepeat: true }]);
    await expect(call('')).rejects.toThrow('needs an id');
  }),
);

test(
  'a key keeps its order with and without ids, and flush and close wait for both',
  scenario(async ({ client }) => {
    const mixed = (name: string) =>
      upTo(12).map((n) => ({
        ...record,
        id: n % 4 === 1 || n % 4 === 2 ? `${name}${n}` : undefined,
      }));
    const offsets: number[] = [];
    for (const [at, options] of [
      {},
      { lingerMs: 60_000 },
      { batchBytes: 1024, bufferBytes: 3000 },
    ].entries()) {
      const producer = client.producer(options);
      for (const end of ['flush', 'close'] as const) {
        const from = offsets.length;
        for (const [n, one] of mixed(`${end}${at}`).entries())
          void producer.send(one).then(({ offset }) => (offsets[from + n] = offset));
        await producer[end]();
        expect(offsets).toEqual(upTo(from + 12));
        expect(producer.bufferedBytes).toBe(0);
      }
    }
  }),
);

test(
  'an unknown outcome is safe to repeat, and the SDK does not count its own retry as a repeat',
  scenario(async ({ client, world }) => {
    const producer = client.producer({ requestTimeoutMs: 300, deliveryTimeoutMs: 3000 });
    await producer.send(record);
    const deafen = (isBlocked: boolean, ...ids: number[]) =>
      ids.forEach((id) => world.network.setBlocked(`broker-${id}`, 'client', isBlocked));
    deafen(true, 0);
    expect(await producer.send({ ...record, id: 1 })).toMatchObject({ offset: 1, isRepeat: false });
    deafen(true, 1, 2);
    expect(await failure(producer.send({ ...record, id: 2 }))).toMatchObject({
      code: 'DELIVERY_TIMED_OUT',
      outcomeUnknown: true,
      message: expect.stringContaining('with the same id'),
    });
    const closed = failure(producer.send({ ...record, id: 2 }));
    await world.sleep(10);
    await producer.close({ timeoutMs: 0 });
    expect(await closed).toMatchObject({ code: 'CLOSED', outcomeUnknown: true });
    deafen(false, 0, 1, 2);
    expect(await client.producer().send({ ...record, id: 2 })).toMatchObject({
      offset: 2,
      isRepeat: true,
    });
  }),
);

test(
  'a send that has failed does not keep the next one from writing',
  scenario(async ({ client, admin, world }) => {
    const freeze = async (isFrozen: boolean) => {
      await admin.alterTopicConfig({ topic, set: { 'topic.frozen': `${isFrozen}` } });
      await world.sleep(100);
    };
    await freeze(true);
    expect(await failure(client.producer().send(record))).toMatchObject({
      code: 'POLICY_VIOLATION',
    });
    await freeze(false);
    expect(await client.producer().send(record)).toMatchObject({ offset: 0, isRepeat: false });
  }),
);

test(
  'the error of an array with a conflict has the receipts of the others, also on a repeat',
  scenario(async ({ client }) => {
    const producer = client.producer();
    await producer.send({ ...record, id: 1, value: 'other' });
    for (const isRepeat of [false, true]) {
      const error = await failure(producer.send(upTo(3).map((id) => ({ ...record, id }))));
      expect(error.code).toBe('DUPLICATE_RESOURCE');
      expect(error.receipts).toMatchObject([
        { offset: 1, isRepeat },
        undefined,
        { offset: 2, isRepeat },
      ]);
      expect(JSON.stringify(error)).not.toContain('offset');
    }
  }),
);

test(
  "ids with one key do not wait for each other's replication, nor for a conflict among them",
  scenario(async ({ client, world }) => {
    const producer = client.producer();
    await producer.send({ ...record, id: 7, value: 'other' });
    const startMs = world.nowMs;
    const error = await failure(producer.send(upTo(1000).map((id) => ({ ...record, id }))));
    expect(world.nowMs - startMs).toBeLessThan(200);
    const receipts: (Receipt | undefined)[] = error.receipts;
    expect(receipts.flatMap((one) => one?.offset ?? [])).toEqual(upTo(1000).slice(1));
  }),
);

test(
  'a record that the leader refuses leaves the others of its key in order',
  scenario(
    async ({ client }) => {
      const records = upTo(5).map((id) => ({ ...record, id, ...(id === 2 && { timestamp: 1 }) }));
      const { code, receipts } = await failure(client.producer().send(records));
      expect(code).toBe('INVALID_TIMESTAMP');
      expect(receipts.map((one?: Receipt) => one?.offset)).toEqual([0, 1, undefined, 2, 3]);
    },
    { 'message.timestamp.before.max.ms': '3600000' },
  ),
);

test(
  'ids without a key that are sent in one turn stay in one partition until they fill a call',
  scenario(async ({ client, admin, world }) => {
    await admin.createTopic({ topic: 'wide', partitions: 20 });
    const producer = client.producer({ batchBytes: 1024 });
    const partitions: number[] = [];
    for (const turn of upTo(6)) {
      const records = upTo(100).map((n) => ({ topic: 'wide', id: `${turn}/${n}`, value: 'v' }));
      const receipts = await producer.send(records);
      // The first array waits for the topic's metadata.
      if (turn > 0) partitions.push(...new Set(receipts.map(({ partition }) => partition)));
      await world.sleep(150);
    }
    expect(partitions).toHaveLength(5);
    expect(new Set(partitions).size).toBeGreaterThan(1);
  }),
);

test(
  'the ticks of 1,000 schedules of one topic are written together',
  scenario(async ({ client, admin, world }) => {
    const producer = client.producer();
    const declare = (n: number) => producer.schedule({ topic }, { name: `s${n}`, everyMs: 20_000 });
    const end = async () => (await admin.listOffsets({ topic }))[0]?.offset;
    await declare(0);
    while ((await end()) === 0) await world.sleep(100);
    await Promise.all(upTo(1000).map(declare));
    await expect(declare(1000)).rejects.toThrow('a topic can have 1000 schedules');
    await world.sleep(15_000);
    while ((await end()) === 1) await world.sleep(20);
    const startMs = world.nowMs;
    while ((await end()) !== 1001) await world.sleep(5);
    expect(world.nowMs - startMs).toBeLessThan(150);
  }),
);
