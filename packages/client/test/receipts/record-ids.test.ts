/** Records with ids, against real nodes in the simulator. */
import { expect, test } from 'vitest';
import { ERRORS } from '@relevo/base/errors';
import { ProduceService, recordWithId, sendOnceRequest } from '@relevo/rpc/gen/client/produce';
import { upTo } from '../group/group-world.ts';
import { VERIFIED, scenario, topic } from './receipt-world.ts';

const record = { topic, key: 'k', value: 'v', id: 'order-1' };
const failure = (sent: Promise<unknown>) => sent.catch((error) => error);

test(
  'a repeat gets the first receipt, and other content is refused',
  scenario(async ({ client, admin, world, verify }) => {
    const producer = client.producer({ receiptTokens: true });
    const first = await producer.send({ ...record, deliverAt: 5, headers: { traceparent: 'a' } });
    expect(first).toMatchObject({ offset: 0, isRepeat: false });
    await world.sleep(100);
    const headers = { traceparent: 'b', tracestate: 'c' };
    expect(await producer.send({ ...record, deliverAt: 9, headers })).toEqual({
      ...first,
      isRepeat: true,
    });
    expect(await verify([first])).toEqual([VERIFIED]);
    for await (const stored of client.consumer({ topics: [topic], from: 'earliest' })) {
      expect(stored.headers.join(' ')).toBe('relevo-deliver-at,5 traceparent,a');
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
      { error: ERRORS.DUPLICATE_RESOURCE.number },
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
