/** Applications of earlier releases go on, and are still kept apart from a moved step. Release 0.4 stored no revisions of a topology. */
import { join } from 'node:path';
import * as client from '@relevo/client';
import * as library from '@relevo/streams';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { until } from '../../lib/wait.ts';
import {
  PREVIOUS_COMMIT,
  RELEASES,
  earlierVersion,
  earlierWriter,
  hasCommit,
} from '../../upgrade/earlier-version.ts';

const json = { value: client.serializers.json() };

describe.skipIf(!hasCommit(RELEASES[20]))('an application of an earlier release', () => {
  let cluster;
  let earlier;
  let relevo: client.Relevo;
  const releases = { older: undefined, old: undefined, new: { ...client, ...library } };

  beforeAll(async () => {
    earlier = { older: earlierWriter(RELEASES[20]), old: earlierVersion(PREVIOUS_COMMIT) };
    for (const [release, { folder }] of Object.entries(earlier)) {
      const load = (name) => import(join(folder, 'packages', name, 'dist/index.js'));
      releases[release] = { ...(await load('client')), ...(await load('streams')) };
    }
    cluster = await startCluster({ brokers: 1 });
    relevo = await client.Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  });

  afterAll(async () => {
    await relevo?.close();
    await cluster?.stop();
    for (const one of Object.values(earlier ?? {})) one.remove();
  });

  /** Sums prices with their tax, which is added before or after the repartition topic. */
  async function launch(release, id, { taxesFirst = true, isBroken = false } = {}) {
    const { Relevo, streams } = releases[release];
    const own = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
    onTestFinished(() => own.close());
    const app = streams({ id, stateDir: join(earlier.old.folder, 'state') });
    const tax = (stream, isHere) => (isHere ? stream.map((price) => price + 20) : stream);
    const joined = tax(
      app.stream(id).keyBy(() => 'all'),
      taxesFirst,
    ).leftJoin(app.table(`${id}-users`), (price) => {
      if (isBroken) throw new Error('a bug');
      return price;
    });
    tax(joined, !taxesFirst)
      .groupByKey()
      .reduce('sum', (sum, price) => sum + price)
      .to(`${id}-sums`);
    const running = app.run(own);
    // The tests that expect a failure await it later.
    running.catch(() => undefined);
    return Object.assign(app, { running });
  }

  async function start(...args: Parameters<typeof launch>) {
    const app = await launch(...args);
    await app.ready();
    return app;
  }

  async function order(id) {
    for (const topic of [id, `${id}-users`])
      await relevo.admin.createTopic({ topic, partitions: 2, ifNotExists: true });
    await relevo
      .producer(json)
      .send(Array.from({ length: 10 }, (_, at) => ({ topic: id, partition: at % 2, value: 100 })));
  }

  async function expectOrders(id, length) {
    const sums = [];
    const options = { topics: [`${id}-sums`], from: 'earliest', ...json } as const;
    for await (const { value } of relevo.consumer(options)) if (sums.push(value) === length) break;
    expect(sums).toEqual(Array.from({ length }, (_, index) => 120 * (index + 1)));
  }

  test('goes on through a rolling upgrade and back, and a moved step must wait for it', async () => {
    const id = 'rolling';
    await order(id);
    const old = await start('old', id);
    await expect(start('new', id, { taxesFirst: false })).rejects.toThrow(/old instances run/);
    const upgraded = await start('new', id);
    await order(id);
    await expectOrders(id, 20);
    await old.close();
    const rolledBack = await start('old', id);
    await order(id);
    await expectOrders(id, 30);
    await rolledBack.close();
    await upgraded.ready();
    await upgraded.close();
    await start('new', id, { taxesFirst: false });
    await order(id);
    await expectOrders(id, 40);
  });

  test('has its waiting records taken over, but not by a moved step', async () => {
    const id = 'waiting';
    await order(id);
    await expect((await launch('older', id, { isBroken: true })).running).rejects.toThrow('a bug');
    await expect(start('new', id, { taxesFirst: false })).rejects.toThrow(/records wait/);
    const app = await start('new', id);
    await until('the sum', async () => (await app.store('sum').get('all')) === 1_200);
    await expectOrders(id, 10);
  });
});
