/** What the operator does with points. Each one that `verify` calls intact must restore. */
import { SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import { expect } from 'vitest';
import type { Stage } from '../stages/archive-stage.ts';
import type { ModelPoint } from './model.ts';
import { transact } from './topic-steps.ts';
import { POINT_RETENTION_MS, compare } from './year.ts';
import type { Year } from './year.ts';

const RESTORE = { timeoutMs: 20_000 };

export async function makePoint(year: Year) {
  const madeMs = year.world.nowMs;
  const { id } = await year.stage.backups.create();
  const point = { id, madeMs, secret: year.secrets[0], topics: structuredClone(year.topics) };
  year.points.push(point);
  return point;
}

async function isIntact(year: Year, { id, secret }: ModelPoint) {
  const check = await year.stage.backups.verify(id).catch((error) => error);
  const isRefused = check instanceof Error || check.problems.length > 0;
  if (!year.secrets.includes(secret)) expect(isRefused, 'a point without its secret').toBe(true);
  else if (year.damaged.length === 0) expect(check).toMatchObject({ problems: [] });
  year.world.count(isRefused ? 'points refused' : 'points intact');
  return !isRefused;
}

/** Each check makes its damage known, so a later point must be intact. */
export async function newIntactPoint(year: Year) {
  for (let tries = 0; tries < 5; tries++) {
    const point = await makePoint(year);
    if (await isIntact(year, point)) return point;
    await year.world.sleep(1000);
  }
  throw new Error(`no new point is intact: ${(await year.stage.backups.status()).problems.join()}`);
}

async function intactPoint(year: Year) {
  const { points, prng, world } = year;
  const [young] = prng.shuffled(
    points.filter(({ madeMs }) => world.nowMs - madeMs < POINT_RETENTION_MS - 3000),
  );
  return young && (await isIntact(year, young)) ? young : newIntactPoint(year);
}

async function powerOff({ cluster }: Stage) {
  for (const id of cluster.ids) await cluster.process(id).kill({ unsynced: 'lose' });
}

export async function restoreTopic(year: Year) {
  if (year.topics.length > 4) return;
  const point = await intactPoint(year);
  const [topic] = year.prng.shuffled(point.topics);
  if (topic === undefined) return;
  const name = `copy${year.serial()}`;
  await year.stage.backups.restoreTopic(point.id, { ...RESTORE, topic: topic.name, as: name });
  year.revive({ ...topic, name });
  for (const value of topic.written) year.copied.add(value);
  year.world.count('topics restored');
}

/** Like `relevo backup drill`, the broker writes nothing to the real store. */
export async function drill(year: Year) {
  const point = await intactPoint(year);
  const store = new SimulatedObjectStore(year.world);
  for (const [key, bytes] of year.stage.store.objects) store.objects.set(key, bytes);
  const other = await year.startAnother(store);
  await other.backups.restoreCluster(point.id, RESTORE);
  await compare(other, point.topics);
  await other.relevo.close();
  await powerOff(other);
}

export async function restoreBeside(year: Year) {
  if (year.scratch !== undefined) return discardScratch(year);
  const stage = await year.startAnother(year.stage.store);
  const point = structuredClone(await intactPoint(year));
  await stage.backups.restoreCluster(point.id, RESTORE);
  year.scratch = { stage, point };
}

/** It reads its topics only now, after all that the first cluster has deleted and erased. */
export async function discardScratch(year: Year) {
  if (year.scratch === undefined) return;
  const { stage, point } = year.scratch;
  await compare(stage, point.topics);
  await stage.relevo.close();
  await powerOff(stage);
  year.scratch = undefined;
  year.world.count('second clusters read');
}

/** Tries to release every other folder. That of a running cluster must be refused. */
export async function releaseFolders({ stage, scratch, world }: Year) {
  const living = (await scratch?.stage.backups.status())?.generation;
  for (const { generation, state } of await stage.backups.folders()) {
    if (generation === living)
      await expect(stage.backups.release(generation)).rejects.toThrow('shows life');
    else if (state === 'silent') {
      await stage.backups.release(generation);
      world.count('folders released');
    }
  }
}

/** All disks are lost in the middle of a transaction, whose producer then tries to commit. */
export async function loseCluster(year: Year) {
  const { stage, world } = year;
  let point: ModelPoint;
  const choosePoint = async () => (point = await intactPoint(year));
  let restored: Promise<void> | undefined;
  const restore = async () => {
    await powerOff(stage);
    for (const id of stage.cluster.ids) stage.cluster.process(id).disk.wipe();
    await stage.cluster.start();
    await world.sleep(3000);
    await stage.backups.restoreCluster(point.id, RESTORE);
  };
  const refusal = await transact(year, choosePoint, () => (restored = restore())).catch(
    (error) => error,
  );
  if (restored === undefined) throw refusal;
  await restored;
  expect(refusal, 'the commit of a forgotten producer').toBeInstanceOf(Error);
  if (year.hasProduced) {
    // All topics of the point may have been erased from the backups.
    for (const { name } of point.topics.slice(0, 1)) {
      const sent = stage.producer.send({ topic: name, key: 'k0', value: 'fenced' });
      await expect(sent, 'a forgotten producer').rejects.toMatchObject({ code: 'PRODUCER_FENCED' });
    }
    stage.producer = stage.relevo.producer({ compression: 'none' });
    year.hasProduced = false;
  }
  year.topics = [];
  year.deleted = [];
  year.points = [];
  for (const topic of point.topics) year.revive(topic);
  await world.sleep(500);
  world.count('clusters restored');
}

export async function changeSecret(year: Year) {
  const [first] = year.secrets;
  year.secrets = year.secrets.length > 1 ? [first] : [first + 1, first];
}
