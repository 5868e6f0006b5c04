/** The first three brokers leave, with their votes, while a producer writes. No file is edited. */
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';

test(
  '3, 6, then 3 brokers restart without any node that their settings name',
  { timeout: 180_000 },
  async () => {
    const cluster = await TestCluster.start({ settings: LONG_TIMEOUTS });
    onTestFinished(() => cluster.destroy());
    const first = [...cluster.brokers];
    const voters = first.map(({ id, address }) => `${id}@${address}`).join();
    const bootstrap = { 'controller.quorum.bootstrap.servers': cluster.bootstrap.join() };
    const later = [
      await cluster.addBroker(bootstrap),
      await cluster.addBroker(bootstrap),
      await cluster.addBroker({ ...bootstrap, 'controller.quorum.voters': voters }),
    ];
    const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
    onTestFinished(() => relevo.close());
    const quorum = async (): Promise<unknown> => {
      const described = await relevo.admin.describeCluster();
      return described.voters.map(({ id }) => id);
    };
    expect(await quorum()).toEqual([1, 2, 3]);
    await relevo.admin.createTopic({ topic: 'orders', assignment: [[1, 2, 3]] });
    const producer = relevo.producer();
    const offsets: number[] = [];
    const send = async (): Promise<number> =>
      offsets.push((await producer.send({ topic: 'orders', value: 'one' })).offset);
    const done = new AbortController();
    const writing = (async () => {
      while (!done.signal.aborted) await send();
    })();

    for (const { id } of first) await relevo.admin.brokers.decommission(id);
    for (const broker of first) expect(await broker.exited(90_000)).toBe(0);
    expect(await quorum()).toEqual([4, 5, 6]);
    done.abort();
    await writing;

    await Promise.all(later.map((broker) => broker.kill()));
    for (const broker of later) broker.start();
    await cluster.ready();
    await send();
    expect(offsets).toEqual(offsets.map((_, at) => at));
    const lines = cluster.brokers.flatMap((broker) => broker.logLines());
    expect(lines.filter(({ level }) => level === 'error')).toEqual([]);
  },
);
