/** Tokens and `admin.verifyReceipts`, against real nodes in the simulator. */
import { describe, expect, test } from 'vitest';
import { defined } from '@relevo/base/assert';
import { createRpcRoute } from '@relevo/base/ports';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { Receipt } from '@relevo/client';
import { formatWriteReceiptToken, parseWriteReceiptToken } from '@relevo/record/receipt-token';
import { AdminService } from '@relevo/rpc/gen/client/admin';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import {
  ProduceService,
  initProducerIdRequest,
  plainRecord,
  recordWithId,
  sendOnceRequest,
  sendRequest,
} from '@relevo/rpc/gen/client/produce';
import { simulatedBrokerGrpcAddress } from '@relevo/simulation/simulated-cluster';
import { outcomeOf, upTo } from '../group/group-world.ts';
import { VERIFIED, scenario, topic } from './receipt-world.ts';

const CALL = { deadlineMs: 30_000 };
const records = (count: number) =>
  upTo(count).map((n) => ({ topic, key: `k${n}`, value: 'v'.repeat(100) }));

describe.each(['CreateTime', 'LogAppendTime'])('with %s, all replicas have', (type) => {
  const config = { 'message.timestamp.type': type, 'max.message.bytes': '4000' };

  test(
    'records of split and of compressed batches',
    scenario(async ({ client, verify }) => {
      const split = await client.producer({ receiptTokens: true }).send(records(1100));
      const zipping = client.producer({
        receiptTokens: true,
        compression: 'gzip',
        batchBytes: 4000,
      });
      const zipped = await zipping.send(records(300));
      expect(await verify([...zipped, ...split.toReversed(), ...zipped])).toEqual([VERIFIED]);
    }, config),
  );

  test(
    'a record that the next leader acknowledged as a duplicate',
    scenario(async ({ world, cluster, write, verify }) => {
      const [first] = await write('a');
      world.network.setBlocked('broker-0', 'client', true);
      const retried = write('b');
      await world.sleep(200);
      await cluster.stop(0);
      expect(await retried).toMatchObject([{ offset: 1, leaderEpoch: first?.leaderEpoch }]);
      world.network.setBlocked('broker-0', 'client', false);
      cluster.boot(0);
      await world.sleep(20_000);
      expect(await verify(await retried)).toEqual([VERIFIED]);
    }, config),
  );

  test(
    'none for a Send call whose delivery time is a delay',
    scenario(async ({ channel }) => {
      const headers = [{ key: 'relevo-deliver-at', value: Buffer.from('60000') }];
      const request = sendRequest({ topic, records: [plainRecord({ headers })] });
      await expect(channel.call(ProduceService.send, request, CALL)).rejects.toThrow('a delay');
    }),
  );

  test(
    'none for a SendOnce call whose delivery time is a delay, unless it passes a stored record on',
    scenario(async ({ channel }) => {
      const headers = [{ key: 'relevo-deliver-at', value: Buffer.from('60000') }];
      const send = (more: object) => {
        const one = recordWithId({ id: 'one', partition: 0, headers, ...more });
        return channel.call(
          ProduceService.sendOnce,
          sendOnceRequest({ topic, records: [one] }),
          CALL,
        );
      };
      await expect(send({})).rejects.toThrow('a delay');
      const { outcomes } = await send({ timestampMs: 5_000 });
      expect(outcomes).toMatchObject([{ isRepeat: false, receipt: { offset: 0 } }]);
    }),
  );

  test(
    'records of Send calls that share a batch, or are repeated',
    scenario(async ({ world, channel, verify }) => {
      const send = async (n: number, more: object): Promise<string[]> => {
        const plain = [0, 1].map((at) => plainRecord({ value: Uint8Array.of(n, at) }));
        const request = sendRequest({ topic, records: plain, receiptTokens: true, ...more });
        const { receipts } = await channel.call(ProduceService.send, request, CALL);
        return receipts.flatMap(({ token }) => token ?? []);
      };
      const shared = await Promise.all(upTo(6).map((n) => send(n, { receiptTokens: n % 2 === 1 })));
      expect(shared.map(({ length }) => length)).toEqual([0, 2, 0, 2, 0, 2]);
      const id = await channel.call(ProduceService.initProducerId, initProducerIdRequest(), CALL);
      const numbers = { ...id, partition: 0, sequence: 0 };
      expect(await verify([...shared.flat(), ...(await send(9, numbers))])).toEqual([VERIFIED]);
      await world.sleep(100);
      expect(await verify(await send(9, numbers))).toEqual([
        type === 'CreateTime' ? VERIFIED : 'verified: equal equal equal',
      ]);
    }, config),
  );
});

test(
  'compaction keeps a record in a rewritten batch, or removes it',
  scenario(
    async ({ world, client, write, verify }) => {
      const zipping = client.producer({ receiptTokens: true, compression: 'gzip' });
      const alone = await write('k0');
      const batch = await zipping.send(records(3));
      const tombstone = await zipping.send({ topic, key: 'k2', value: null });
      const latest = await write('k0');
      for (const n of upTo(30)) {
        await write(String(n).padEnd(10_000));
        await world.sleep(1000);
      }
      expect(await verify([...alone, ...batch.toSpliced(1, 1)])).toEqual([
        'removed: compacted compacted compacted',
      ]);
      expect(await verify([...batch.slice(1, 2), tombstone])).toEqual([
        'verified: equal equal equal',
      ]);
      expect(await verify(latest)).toEqual([VERIFIED]);
    },
    { 'cleanup.policy': 'compact', 'segment.bytes': '65536', 'min.cleanable.dirty.ratio': '0' },
  ),
);

test(
  'deleted records and deleted topics are not reported as lost',
  scenario(async ({ admin, write, verify }) => {
    const receipts = await write('a', 'b');
    await admin.deleteRecords({ topic, before: 1 });
    expect(await verify(receipts)).toEqual(['removed: deleted deleted deleted', VERIFIED]);
    await admin.deleteTopic(topic);
    expect(await verify(receipts)).toEqual(['no-topic:']);
    await admin.createTopic({ topic, partitions: 1 });
    expect(await verify([...receipts, ...(await write('a', 'b'))])).toEqual([
      'no-topic:',
      VERIFIED,
    ]);
  }),
);

test(
  'a record of a transaction is pending, and then verified or aborted',
  scenario(async ({ world, client, verify }) => {
    const producer = client.producer({ receiptTokens: true });
    const receipts: Receipt[] = await producer.transaction((tx) => tx.send(records(1)));
    const aborted = producer.transaction(async (tx) => {
      receipts.push(...(await tx.send(records(1))));
      expect(await verify(receipts)).toEqual([VERIFIED, 'pending: identical identical identical']);
      throw new Error('no stock');
    });
    await expect(aborted).rejects.toThrow('no stock');
    await world.sleep(1000);
    expect(await verify(receipts)).toEqual([VERIFIED, 'aborted: identical identical identical']);
  }),
);

test(
  'mistyped and made-up tokens are not verified',
  scenario(async ({ client, write, verify }) => {
    const token = (await write('a', 'b'))[0]?.token ?? '';
    const claim = defined(parseWriteReceiptToken(token), 'a claim');
    const forged = (change: object) => verify([formatWriteReceiptToken({ ...claim, ...change })]);
    const withoutToken = await client.producer().send(records(1));
    expect(await verify([token.replace(':0:0:', ':0:1:'), ...withoutToken, token])).toEqual([
      'invalid:',
      VERIFIED,
    ]);
    expect(await forged({ offset: 1 })).toEqual(['lost: different different different']);
    expect(await forged({ offset: 2 ** 50 })).toEqual(['lost: missing missing missing']);
    expect(await forged({ leaderEpoch: 9 })).toEqual(['unknown: different different different']);
    expect(await forged({ partition: 1 })).toEqual(['no-topic:']);
    expect(() => client.producer({ receiptTokens: true, acks: 'none' })).toThrow('needs acks');
  }),
);

test(
  'an unclean election loses a record, even if the same one is written there again',
  scenario(async ({ world, cluster, admin, client, verify }) => {
    const config = { 'unclean.leader.election.enable': 'true', 'min.insync.replicas': '1' };
    await admin.createTopic({ topic: 'risky', assignment: [[0, 1]], config });
    const write = () =>
      client.producer({ receiptTokens: true }).send([{ topic: 'risky', value: 'v' }]);
    await cluster.stop(1);
    const receipts = await write();
    expect(await verify(receipts)).toEqual(['degraded: identical unavailable']);
    await cluster.process(0).kill({ unsynced: 'keep' });
    cluster.boot(1);
    await world.sleep(30_000);
    expect(await verify(receipts)).toEqual(['lost: unavailable missing']);
    await write();
    expect(await verify(receipts)).toEqual(['lost: unavailable different']);
  }),
);

describe('a replica does not count', () => {
  test(
    'while a move is still filling it',
    scenario(async ({ world, cluster, admin, write, verify }) => {
      const receipts = await write('a');
      const moveTo = (...replicas: number[]): Promise<void> =>
        admin.moves.start({ partitions: [{ topic, partition: 0, replicas }] });
      await moveTo(0, 1);
      cluster.process(2).disk.hang(/young|journal|paid/);
      await moveTo(0, 2);
      await world.sleep(300);
      expect(await verify(receipts)).toEqual(['verified: identical identical']);
    }),
  );

  test.each(['changed', 'removed'])('if its file was %s', (how) =>
    scenario(async ({ cluster, segment, write, verify }) => {
      const receipts = await write('a');
      expect(await verify(receipts)).toEqual([VERIFIED]);
      const { disk } = cluster.process(2);
      if (how === 'changed') disk.flipBit(segment, 66, 0);
      else disk.port().remove(segment);
      expect(await verify(receipts)).toEqual(['degraded: identical identical damaged']);
    })(),
  );

  test(
    'until it has synced the record',
    scenario(async ({ world, cluster, client, write, verify }) => {
      await verify(await write('a'));
      cluster.process(2).disk.hang(/journal|paid-0/);
      const receipts = await client
        .producer({ receiptTokens: true, acks: 'leader' })
        .send(records(1));
      await world.sleep(300);
      expect(await verify(receipts)).toEqual(['pending: identical identical missing']);
      cluster.process(2).disk.unhang();
      await world.sleep(300);
      expect(await verify(receipts)).toEqual([VERIFIED]);
    }),
  );

  test(
    'if it is silent; a signal ends the wait',
    scenario(async ({ world, cluster, admin, write, verify }) => {
      const receipts = await write('a');
      cluster.process(2).freeze();
      expect(await verify(receipts)).toEqual(['degraded: identical identical unavailable']);
      const stop = new AbortController();
      const outcome = outcomeOf(admin.verifyReceipts(receipts, { signal: stop.signal }));
      await world.sleep(100);
      stop.abort();
      expect(await outcome).toBe('ABORTED');
    }),
  );

  test.each([
    ['failed', []],
    [
      'node 1 answers',
      [createRpcRoute(AdminService.verifyReceipts, async () => ({ nodeId: 1, findings: [] }))],
    ],
  ])('with the reason "%s"', (reason, routes) =>
    scenario(async ({ world, cluster, admin, write }) => {
      const receipts = await write('a');
      await cluster.stop(2);
      await world.sleep(1000);
      const { transport } = await new Promise<InjectableIoPorts>((resolve) =>
        cluster.process(2).boot(resolve),
      );
      // The SDK may ask any bootstrap address for metadata, and every version serves that.
      const { getMetadata } = MetadataService;
      const other = transport.dial(simulatedBrokerGrpcAddress(0));
      const metadata = createRpcRoute(getMetadata, (request) =>
        other.call(getMetadata, request, CALL),
      );
      await transport.listen(simulatedBrokerGrpcAddress(2), [metadata, ...routes]);
      const [check] = await admin.verifyReceipts(receipts);
      expect(check?.verdict).toBe('degraded');
      expect(check?.replicas[2]?.message).toContain(reason);
    })(),
  );
});

test(
  'a broker limits requests, and the SDK still gets all answers',
  scenario(async ({ cluster, channel, write, verify }) => {
    const tokens: string[] = [];
    for (const n of upTo(20)) tokens.push((await write(`k${n}`))[0]?.token ?? '');
    const ask = (asked: string[]) =>
      channel.call(AdminService.verifyReceipts, { tokens: asked }, CALL);
    await expect(ask(['r1:x'])).rejects.toThrow('tokens[0]');
    await expect(ask(upTo(51).flatMap(() => tokens))).rejects.toThrow('at most 1000');
    const { disk } = cluster.process(0);
    disk.latency = { ...disk.latency, read: { meanMs: 50, tailChance: 0, tailMs: 0 } };
    expect((await ask(tokens)).findings.length).toBeLessThan(20);
    await expect(Promise.all(upTo(9).map(() => ask(tokens)))).rejects.toMatchObject({
      code: 'THROTTLED',
    });
    expect(await verify(tokens)).toEqual([VERIFIED]);
  }),
);
