/** Faults of the store, and the manual's answers to them. Only a record without another copy may be lost. */
import { expect } from 'vitest';
import { discardScratch, makePoint } from './backup-steps.ts';
import { dropBelow, valuesIn } from './model.ts';
import type { ModelTopic } from './model.ts';
import type { Year } from './year.ts';

/** Manifest pages and pins have two copies, of which a year destroys at most one. */
const twinsOf = (key: string) =>
  key.replace('/indexes/', '/ranges/').replace(/^(pins\/\w+).*/, '$1');

const localStartOf = async ({ stage }: Year, { name }: ModelTopic) =>
  Number(await stage.offset(name, 'earliestLocal'));

export async function damageObject(year: Year) {
  const { stage, prng, world } = year;
  const { store } = stage;
  const kinds = prng.chance(0.6)
    ? /\/ranges\//
    : /\/(indexes|tails|redacted|metadata|points)\/|^pins/;
  const choose = () =>
    prng.shuffled(
      store.keys().filter((one) => kinds.test(one) && !year.damaged.includes(twinsOf(one))),
    );
  // The model follows losses only in the live topics of the first cluster.
  await discardScratch(year);
  year.deleted = [];
  const [key] = choose();
  if (key === undefined) return;
  const intact = store.objects.get(key);
  if (prng.chance(0.5)) store.objects.delete(key);
  else store.damage(key, prng.integer(0, intact.length - 1));
  year.damaged.push(twinsOf(key));
  year.print?.({ timeMs: world.nowMs, damaged: key });
  // A segment whose upload was read back just before the damage still leaves the disks.
  await world.sleep(100);

  const values = key.includes('/ranges/') ? valuesIn(intact) : [];
  const atRisk = new Map<ModelTopic, number>();
  for (const topic of year.topics.filter(({ isTable }) => !isTable)) {
    const localStart = await localStartOf(year, topic);
    // The object may also have nothing but markers and aborted records.
    const firstOffset = key.includes('/ranges/') ? Number.parseInt(key.split('/')[4]) : Infinity;
    const firstSafe = topic.records.find(
      ({ offset, value }) => offset >= firstOffset && !values.includes(value),
    );
    if (firstOffset < localStart)
      atRisk.set(topic, Math.min(localStart, firstSafe?.offset ?? Infinity));
  }
  if (atRisk.size === 0) return world.count('damages left unnoticed');
  await giveUpLosses(year, atRisk);
}

/** Runs the commands that the status prints. `limits` has the first offset of each topic that must stay. */
async function giveUpLosses(year: Year, limits: ReadonlyMap<ModelTopic, number>) {
  const { stage, world } = year;
  for (let tries = 0; tries < 6; tries++) {
    const { problems } = await stage.backups.verify((await makePoint(year)).id);
    if (problems.length === 0) return;
    year.print?.({ timeMs: world.nowMs, problems });
    await world.sleep(1000);
    const status = (await stage.backups.status()).problems.join();
    for (const [, name, before] of status.matchAll(
      /delete-records (\w+) --partition 0 --before (\d+)/g,
    )) {
      const topic = year.topics.find((one) => one.name === name);
      if (topic === undefined) continue;
      expect(Number(before), status).toBeLessThanOrEqual(limits.get(topic) ?? 0);
      await stage.admin.deleteRecords({ topic: name, before: Number(before) });
      dropBelow(topic, Number(before));
      world.count('only copies given up');
    }
  }
  throw new Error(`the damage stays: ${(await stage.backups.status()).problems.join()}`);
}

export async function loseStore(year: Year) {
  const { stage, world } = year;
  await discardScratch(year);
  stage.store.objects.clear();
  year.deleted = [];
  year.points = [];
  await world.sleep(100);
  const starts = await Promise.all(year.topics.map((topic) => localStartOf(year, topic)));
  await world.sleep(1000);
  const plan = await stage.backups.planReset();
  for (const [at, topic] of year.topics.entries()) {
    const { endOffset = 0 } = plan.find((loss) => loss.topic === topic.name) ?? {};
    expect(endOffset, `the loss of ${topic.name}`).toBeLessThanOrEqual(starts[at]);
    dropBelow(topic, endOffset);
  }
  await stage.backups.reset({ acceptLoss: true });
  await world.sleep(200);
}
