/** All that is sent after `start()` is read, although the consumers begin at the end. */
import { expect, test } from 'vitest';
import { groupScenario, outcomeOf, upTo } from './group-world.ts';
import type { GroupWorld, Instance } from './group-world.ts';

/** Its requests take so long that a writer overtakes them. */
async function distant(scene: GroupWorld, name: string): Promise<Instance> {
  const instance = await scene.instance(name, { from: 'latest' });
  delay(scene, name, 200);
  return instance;
}

function delay(scene: GroupWorld, name: string, minMs: number): void {
  const { network } = scene.world;
  for (const host of scene.cluster.hosts) {
    const link = network.link(network.host(name), network.host(host));
    link.profile = { ...link.profile, minMs };
  }
}

async function expectAllRead(scene: GroupWorld, instances: readonly Instance[]): Promise<void> {
  await scene.write(0, 200);
  for (const instance of instances) void scene.readAll(instance);
  await scene.untilRead(200);
  expect(scene.values()).toEqual(upTo(200));
}

test(
  'by a new group',
  groupScenario(async (scene) => {
    await scene.write(1000, 1004);
    const a = await distant(scene, 'a');
    await a.consumer.start();
    await expectAllRead(scene, [a]);
  }),
);

test(
  'also in the partitions of a member that is still starting',
  groupScenario(async (scene) => {
    const [a, b] = [await distant(scene, 'a'), await scene.instance('b', { from: 'latest' })];
    void a.consumer.start();
    await scene.untilAssigned([a], 4);
    await b.consumer.start();
    await expectAllRead(scene, [a, b]);
  }),
);

test(
  'also in the partitions of a member that hangs before it has started',
  groupScenario(async (scene) => {
    const [a, b] = [await distant(scene, 'a'), await scene.instance('b', { from: 'latest' })];
    void outcomeOf(a.consumer.start());
    await scene.untilAssigned([a], 4);
    delay(scene, 'a', 3_600_000);
    await b.consumer.start();
    await expectAllRead(scene, [b]);
  }),
);

test(
  'start fails if another member stays in the group without committing its start',
  groupScenario(
    async (scene) => {
      const [a, b] = [await distant(scene, 'a'), await scene.instance('b', { from: 'latest' })];
      void outcomeOf(a.consumer.start());
      await scene.untilAssigned([a], 4);
      delay(scene, 'a', 3_600_000);
      await expect(b.consumer.start()).rejects.toThrow('have not committed where they start');
    },
    { settings: { 'group.consumer.session.timeout.ms': '300000' } },
  ),
);

test(
  'by a consumer without a group',
  groupScenario(async (scene) => {
    const consumer = (await distant(scene, 'a')).client.consumer({ topics: ['orders'] });
    await consumer.start();
    await scene.write(0, 1);
    await scene.world.sleep(2_000);
    await scene.write(4, 5);
    expect((await consumer[Symbol.asyncIterator]().next()).value.offset).toBe(0);
  }),
);

test(
  'a member that never commits does not block the start of another',
  groupScenario(async (scene) => {
    await (await scene.instance('a', { autoCommit: false })).consumer.start();
    const b = await scene.instance('b', { from: 'latest' });
    expect(await outcomeOf(b.consumer.start())).toBe('ok');
  }),
);

test(
  'closing ends the wait',
  groupScenario(async (scene) => {
    const a = await distant(scene, 'a');
    const ofGroup = outcomeOf(a.consumer.start());
    await scene.untilAssigned([a], 4);
    const consumer = a.client.consumer({ topics: ['orders'] });
    const alone = outcomeOf(consumer.start());
    await scene.world.until('it has partitions', () => consumer.assignment().length > 0, 1_000);
    await a.client.close();
    expect([await ofGroup, await alone]).toEqual(['CLOSED', 'CLOSED']);
  }),
);
