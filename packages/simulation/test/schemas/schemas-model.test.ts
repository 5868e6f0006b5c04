/** Concurrent changes of the registry at all brokers, while nodes are killed, paused and cut off. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { imageHash } from '@relevo/controller/metadata/image-hash';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { HAS_FIXED_SEEDS, historySeeds } from '../../../../test/lib/history-seeds.ts';
import { REFUSE, directCalls, encoded, recordOf } from '../stages/schemas-stage.ts';

const SUBJECTS = ['a-value', 'b-value'];
const TYPES = [
  { type: 'int', default: 0 },
  { type: 'string', default: '' },
];

/** Only faults may excuse a failure. */
const excused =
  (...codes: string[]) =>
  (error) => {
    if (
      error.name !== 'RpcError' ||
      (error.code && !ERROR_CODE_TABLE[error.code].retriable && !codes.includes(error.code))
    )
      throw error;
  };

test.each(historySeeds(2))('no id has two meanings, and none is lost: seed %i', async (seed) => {
  const world = new SimulationWorld({ seed, limitMs: 600_000 });
  await world.run(async () => {
    const cluster = new SimulatedCluster(world, {
      brokers: 4,
      voters: [0, 1, 2],
      snapshotEntries: 25,
    });
    await cluster.start();
    const relevo = await bootSimulatedClient(world, 'client', cluster.addresses);
    const { admin } = relevo;
    const producer = relevo.producer({ lingerMs: 0 });
    const brokers = await directCalls({ world, cluster });
    const { random } = await world.boot('dice');
    const below = (limit: number) => Math.floor(random.float() * limit);
    for (const topic of ['a', 'b'])
      await admin.createTopic({ topic, partitions: 4, config: REFUSE });
    await admin.schemas.alter({ compatibility: 'FULL_TRANSITIVE' });

    const meanings = new Map<number, string>();
    const acknowledged = [];
    const refused = [];
    const sends = [];
    const see = (id: number, text: string) => {
      expect(meanings.get(id) ?? text).toBe(text);
      meanings.set(id, text);
    };
    let isOver = false;
    // All start at the same moments with the same field name, so that they race with types that exclude each other.
    const next = async () => {
      await world.sleep(400 - (world.nowMs % 400));
      return { name: `f${Math.round(world.nowMs / 400)}`, ...TYPES[below(2)] };
    };
    const register = async (broker: (typeof brokers)[number]) => {
      const [subject, field] = [SUBJECTS[below(2)], await next()];
      const added = await broker.register(subject, recordOf(field)).catch((error) => {
        if (error.code === 'INCOMPATIBLE_SCHEMA') refused.push({ subject, field });
        else excused()(error);
      });
      if (!added) return;
      see(added.id, recordOf(field));
      acknowledged.push({ subject, id: added.id, version: added.version });
      const value = encoded(added.id, 0);
      sends.push(
        producer
          .send({ topic: subject[0], partition: below(4), value })
          .catch((error) => world.fail(error)),
        ...brokers
          .flatMap((other) => [
            other.get({ id: added.id }).then(({ text }) => see(added.id, text), excused()),
            other.send(subject[0], [value]).catch(excused()),
          ])
          .map((done) => done.catch((error) => world.fail(error))),
      );
    };
    const churn = async () => {
      const text = recordOf(await next());
      await brokers[below(4)]
        .register('churn', text)
        .then(({ id }) => see(id, text), excused('INCOMPATIBLE_SCHEMA'));
      for (const permanent of [false, true])
        await brokers[below(4)]
          .remove('churn', permanent)
          .catch(excused('RESOURCE_NOT_FOUND', 'POLICY_VIOLATION'));
    };
    const repeat = async (step: () => Promise<void>) => {
      for (let count = 0; count < 1000; count++) if (!isOver) await step();
    };
    const faults = async () => {
      for (let round = 0; round < 5; round++) {
        const id =
          round % 2 === 0 ? Math.max(0, (await admin.describeCluster()).controllerId) : below(4);
        await world.sleep(1200 - (world.nowMs % 400) + random.float() * 15);
        const [process, kind] = [cluster.process(id), round === 0 ? 0 : below(3)];
        let heal = () => cluster.boot(id);
        if (kind === 0) await process.kill({ unsynced: 'lose' });
        else if (kind === 1) heal = world.cut(cluster.hostOf(id), cluster.hosts);
        else {
          process.pause();
          heal = () => process.resume();
        }
        await world.sleep(below(3000));
        heal();
        await cluster.untilReady();
      }
      isOver = true;
    };
    await Promise.all([
      faults(),
      repeat(churn),
      repeat(churn),
      ...brokers.map((broker) => repeat(() => register(broker))),
    ]);
    await Promise.all(sends);
    for (const id of cluster.ids) await cluster.process(id).kill({ unsynced: 'lose' });
    await cluster.start();

    const stored = [];
    const types = new Map<string, string>();
    for (const { subject, versions } of await admin.schemas.list()) {
      for (const [at, { id, version }] of subject === 'churn' ? [] : versions.entries()) {
        const { text } = await admin.schemas.get({ id });
        const [{ name, type }] = JSON.parse(text).fields;
        see(id, text);
        expect([version, types.get(subject + name)]).toEqual([at + 1, undefined]);
        types.set(subject + name, type);
        stored.push({ subject, id, version });
      }
    }
    if (HAS_FIXED_SEEDS) expect(acknowledged.length).toBeGreaterThan(10);
    expect(stored).toEqual(expect.arrayContaining(acknowledged));
    expect(new Set(meanings.values()).size).toBe(meanings.size);
    for (const { subject, field } of refused)
      expect(types.get(subject + field.name) ?? field.type).not.toBe(field.type);
    await world.until(
      'equal images',
      () => new Set(cluster.ids.map((id) => imageHash(cluster.parts(id).image()))).size === 1,
      10_000,
    );
  });
});
