/** The columns of the table. Each event finds the applications with some inputs done, and some unread. */
import { createRequire } from 'node:module';
import { METADATA_VERSION, SUPPORTED_FEATURES } from '@relevo/controller/cluster/features';
import { expect } from 'vitest';
import { storeDirectory } from '../../lib/store-directory.ts';
import { pause, until } from '../../lib/wait.ts';
import { PREVIOUS_COMMIT, earlierVersion } from '../../upgrade/earlier-version.ts';
import type { Scene } from './scene.ts';
import type { Site } from './site.ts';

/** With the shortest deadline, the brokers compact and rewrite their logs every two seconds. */
const ERASING = { 'erasure.deadline.ms': 40_000 };
const EXECUTE = { execute: true, timeoutMs: 60_000 };
const SLOWLY = { everyMs: 250 };
const DELETED_MS = 3000;

export async function promotion(scene: Scene) {
  const { east, west } = await mirroredSites(scene);
  // A promotion needs all writers to stop, and a freeze stops a schedule.
  await east.admin.alterTopicConfig({ topic: 'ticks', set: { 'topic.frozen': true } });
  await west.admin.mirrors.promote('east', { ...EXECUTE, quietMs: 100 });
  await east.cluster.broker(1).kill();
  await scene.work(west);
}

export async function failover(scene: Scene) {
  const { east, west } = await mirroredSites(scene, ERASING);
  const { mirrors } = west.admin;
  // The copy reaches no later moment once the source has deleted a record that it lacks.
  await mirrors.pause('east');
  await east.write('slow', [0]);
  await east.admin.deleteRecords({ topic: 'slow', before: 1 });
  await mirrors.resume('east');
  const goBack = scene.model.moment();

  await scene.work(east, async () => {
    const isCopied = async () => (await west.ids('orders')).length === scene.model.kept.length;
    await until('the copy to pass the moment', isCopied, SLOWLY);
    await mirrors.pause('east');
    await scene.write(east);
    await scene.untilDone(east);
  });
  await east.cluster.broker(1).kill();
  await mirrors.failover('east', { timeoutMs: EXECUTE.timeoutMs });
  goBack();
  await scene.work(west);
  return { east, west };
}

export async function wayBack(scene: Scene) {
  const { east: lost, west } = await failover(scene);
  scene.forgetStops();
  lost.cluster.broker(1).start();
  await lost.cluster.ready();
  const east = await scene.connect(lost.cluster);
  const { mirrors } = east.admin;
  // The reset of the source connector has created its own topics anew, so the old ones are in the way.
  for (const blocker of (await mirrors.rejoin('west', mirrorOf(west))).blockers) {
    expect(blocker).toMatch(/"customers-in\.connect-.* delete it here/);
    await east.admin.deleteTopic(blocker.split('"')[1]);
  }
  await mirrors.rejoin('west', mirrorOf(west), EXECUTE);
  await scene.write(west);
  await untilMoment(east, 'west');
  await mirrors.switch('west', EXECUTE);
  await scene.work(east);
}

export async function restore(scene: Scene) {
  const settings = { ...ERASING, 'archive.store': storeDirectory() };
  const [lost, restored] = await Promise.all([
    scene.site('lost', settings),
    scene.site('restored', { ...settings, 'backup.restore.wait': true }),
  ]);
  await scene.begin(lost);
  await until('a restore point', () => lost.admin.backups.create(), SLOWLY);
  const goBack = scene.model.moment();
  // The deadline lets a point expire within seconds, so the restore comes before the work that it loses.
  await restored.admin.backups.restoreCluster('latest');
  await scene.work(lost);
  await lost.cluster.broker(1).kill();
  goBack();
  await scene.work(await scene.connect(restored.cluster));
}

/** Deletes all topics while the applications are stopped, and then their inputs and outputs while they run. */
export async function undo(scene: Scene) {
  const site = await scene.site('east');
  const { admin, cluster } = site;
  await scene.begin(site);
  const topics = (await admin.listTopics()).filter(({ topic }) => !topic.startsWith('__'));
  for (const { topic } of topics) await admin.deleteTopic(topic);
  await cluster.broker(1).stop();
  cluster.broker(1).start();
  await cluster.ready();
  for (const { topic } of topics) await admin.restoreTopic(topic);

  const again = await scene.connect(cluster);
  const inputsAndOutputs = topics.filter(({ topic }) => !topic.includes('.'));
  await scene.work(again, async () => {
    for (const { topic } of inputsAndOutputs) await admin.deleteTopic(topic);
    await pause(DELETED_MS);
    for (const { topic } of inputsAndOutputs) await admin.restoreTopic(topic);
    await scene.write(again);
    await scene.untilDone(again);
  });
}

/** The applications run on the last release while the brokers are upgraded, and are then upgraded too. */
export async function rollingUpgrade(scene: Scene) {
  const previous = earlierVersion(PREVIOUS_COMMIT);
  scene.atEnd(() => previous.remove());
  const { resolve } = createRequire(previous.cli);
  const load = (name) => import(resolve(`@relevo/${name}`));
  const cluster = await scene.cluster('east', {}, 3, [previous.cli]);
  const site = await scene.connect(cluster, {
    avro: await load('client/avro'),
    client: await load('client'),
    connect: await load('connect'),
    streams: await load('streams'),
  });
  const { admin } = site;
  const isUpgraded = async () =>
    (await admin.describeCluster()).features[0].level ===
    SUPPORTED_FEATURES.get(METADATA_VERSION).max;

  await scene.begin(site);
  await scene.work(site, async () => {
    for (const broker of cluster.brokers) {
      const canStop = async () => (await admin.brokers.canStop(broker.id)).canStop;
      await until('the replicas to be in sync', canStop, SLOWLY);
      expect(await broker.stop()).toBe(0);
      await scene.write(site);
      await scene.untilDone(site);
      broker.start();
      await cluster.ready();
    }
    await until('the new metadata.version', isUpgraded, SLOWLY);
  });
  await scene.work(await scene.connect(cluster));
}

async function mirroredSites(scene: Scene, settings = {}) {
  const [east, west] = await Promise.all(['east', 'west'].map((one) => scene.site(one, settings)));
  await east.create(['slow'], 1);
  await west.admin.mirrors.create('east', mirrorOf(east));
  await scene.begin(east);
  await untilMoment(west, 'east');
  return { east, west };
}

const mirrorOf = ({ cluster }: Site) => ({
  source: { bootstrap: [cluster.kafka] },
  registry: { url: `http://${cluster.broker(1).httpAddress}` },
  options: { topics: ['*'], refreshMs: 1000 },
});

/** Waits until a failover would keep all that the source has now. */
async function untilMoment({ admin }: Site, mirror: string) {
  const nowMs = Date.now();
  let status;
  const isReached = async () =>
    (status = await admin.mirrors.status(mirror)).moment?.timeMs > nowMs;
  const state = () => [status?.problems, status?.warnings];
  await until('a new moment', isReached, { ...SLOWLY, state });
}
