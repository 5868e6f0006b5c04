/**
 * An operator's year: a seeded sequence of all that can happen to a cluster and its store. After each
 * step, every topic equals the model, and no erased value is left after its deadline.
 */
import { SimulationWorld } from '@relevo/simulation/world';
import * as backups from './backup-steps.ts';
import * as faults from './fault-steps.ts';
import * as topics from './topic-steps.ts';
import { DEADLINE_MS, Year } from './year.ts';

type Step = (year: Year) => Promise<unknown>;

const STEP_COUNT = 40;

const wait: Step = ({ world, prng }) => world.sleep(prng.pick([600, 2000, 7000]));
const cutPower: Step = ({ stage }) => stage.restart();

const WEIGHTS: [Step, number][] = [
  [topics.create, 4],
  [topics.write, 16],
  [topics.transfer, 4],
  [topics.switchTiering, 5],
  [topics.deleteRecords, 4],
  [topics.expire, 1],
  [topics.deleteTopic, 3],
  [topics.undo, 5],
  [topics.erase, 2],
  [backups.makePoint, 6],
  [backups.restoreTopic, 4],
  [backups.drill, 1],
  [backups.restoreBeside, 2],
  [backups.releaseFolders, 3],
  [backups.loseCluster, 2],
  [backups.changeSecret, 3],
  [faults.damageObject, 6],
  [faults.loseStore, 1],
  [wait, 6],
  [cutPower, 1],
];

/** Returns how often each notable state was reached. `RELEVO_YEAR_LOG=1` prints the steps and the logs. */
export async function runYear(seed: number) {
  const print = process.env['RELEVO_YEAR_LOG']
    ? (line: object) => process.stdout.write(`${JSON.stringify(line)}\n`)
    : undefined;
  const world = new SimulationWorld({ seed, limitMs: 900_000, onLog: print });
  const year = new Year(world, print);
  const { prng } = year;
  // Each year leaves out some kinds of step, so that the others meet more often.
  const steps = WEIGHTS.flatMap(([step, weight]) =>
    step === topics.write || prng.chance(0.8) ? Array.from({ length: weight }, () => step) : [],
  );
  const take = async (step: Step) => {
    print?.({ timeMs: world.nowMs, step: step.name });
    await step(year);
    if (year.topics.length === 0) await topics.create(year);
    await year.check();
  };
  await world.run(async () => {
    await year.stage.start();
    for (const step of [topics.create, topics.create, topics.create, topics.write])
      await take(step);
    for (let count = 0; count < STEP_COUNT; count++) await take(prng.pick(steps));
    await take(backups.discardScratch);
    if (year.hasDeadline) await take(outlastDeadline);
    // Empty caches, and a last restore, show what the store really has.
    await take(cutPower);
    await take(backups.drill);
  });
  return world.coverage;
}

/** The operator ends the holds that the status would name. */
async function outlastDeadline(year: Year) {
  for (let waitedMs = 0; waitedMs < DEADLINE_MS; waitedMs += 4000) {
    await year.world.sleep(4000);
    await backups.releaseFolders(year);
    await backups.makePoint(year);
    await year.checkErasure();
  }
}
