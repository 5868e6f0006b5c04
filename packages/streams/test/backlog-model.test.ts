/** Live, as a backlog and with restarts, a random topology gives the results of a plain computation over sorted arrays. */
import { Prng } from '@relevo/simulation/prng';
import { expect, test } from 'vitest';
import { HAS_FIXED_SEEDS, historySeeds } from '../../../test/lib/history-seeds.ts';
import { drive, values } from './drive.ts';
import { START_MS, below, lateHistory, randomHistory } from './model/history.ts';
import type { Row, Written } from './model/history.ts';
import { STEPS, source } from './model/steps.ts';
import type { ModelRun, ModelStep } from './model/steps.ts';

function randomSteps(random: Prng, hasDisorder: boolean): Map<string, ModelStep> {
  const steps = new Map<string, ModelStep>();
  let isOrdered = !hasDisorder;
  for (const length = 2 + below(random, 5); steps.size < length;) {
    const kind = random.pick([...Object.keys(STEPS), 'keyBy', 'keyBy', 'keyBy', 'table', 'table']);
    const name = `${kind}${steps.size}`;
    const step = STEPS[kind](random, name);
    if (step.needsOrder && !isOrdered) continue;
    isOrdered &&= !step.endsOrder;
    steps.set(name, step);
  }
  return steps;
}

const topicsOf = (steps: Map<string, ModelStep>): string[] => [
  'in',
  ...[...steps].flatMap(([name, { hasTopic }]) => (hasTopic ? name : [])),
];
const byTime = (rows: Row[]): Row[] => rows.toSorted((a, b) => a.timestamp - b.timestamp);
const line = ({ n }, { key, timestamp }): string => `${timestamp - START_MS} ${key} ${n}`;

test.each(historySeeds(16))('history %i', async (seed) => {
  const random = new Prng(seed);
  const [partitions, hasDisorder] = [random.pick([1, 2, 3, 3]), random.chance(0.4)];
  const steps = randomSteps(random, hasDisorder);
  const history = randomHistory(random, topicsOf(steps), { partitions, hasDisorder });
  expect(await compareWithModel(steps, history, { partitions, seed })).toBe(0);
});

test.each(historySeeds(9, 13))(
  'history %i with late records, under the plain rule',
  async (seed) => {
    const random = new Prng(seed);
    const [untimed, timed] = [
      ['keyBy', 'keyBy', 'filter', 'mapAsync', 'merge'],
      ['window', 'session', 'join'],
    ];
    const some = (from: string[]) =>
      Array.from({ length: below(random, 3) }, () => random.pick(from));
    const kinds = [...some(untimed), timed[seed % 3], ...some([...untimed, ...timed])];
    const steps = new Map(kinds.map((kind, at) => [kind + at, STEPS[kind](random, kind + at)]));
    const partitions = random.pick([1, 2, 3, 3]);
    const history = lateHistory(random, topicsOf(steps), partitions);
    const late = await compareWithModel(steps, history, { partitions, seed, lateness: 'plain' });
    if (HAS_FIXED_SEEDS) expect(late / history.length).toBeGreaterThanOrEqual(0.02);
  },
);

/** Returns the number of late records. */
async function compareWithModel(
  steps: Map<string, ModelStep>,
  history: Written[],
  { partitions, seed, ...options },
): Promise<number> {
  const build = (app): void => {
    let stream = source(app, 'in');
    for (const [name, step] of steps) {
      stream = step.build(stream, app);
      stream.map(line).to(`${name}-out`);
    }
  };

  const driver = drive(build, { idle: false, ...options }, { partitions, seed, now: START_MS });
  for (const { topic, wallMs, key, value, timestamp } of history) {
    await driver.advance(wallMs - driver.now);
    await driver.send(topic, { key, value, timestamp });
  }
  if (options.lateness === 'plain') await driver.compareWithBacklog();
  // Two records in each partition agree on a time that closes all windows.
  await driver.advance('2d');
  const last = Array.from({ length: 2 * partitions }, (_, at) => ({
    value: {},
    partition: at >> 1,
  }));
  for (const topic of topicsOf(steps)) await driver.send(topic, last);

  const shape = `${[...steps.keys()].join(' ')}, ${partitions} partitions`;
  const rowsOf = (name: string): Row[] => byTime(history.filter(({ topic }) => topic === name));
  const run: ModelRun = { late: [], isMixed: false };
  let rows = rowsOf('in');
  for (const [name, step] of steps) {
    rows = byTime(step.compute(rows, rowsOf(name), run));
    run.isMixed ||= /keyBy|merge|join/.test(name);
    const lines: string[] = values(driver, `${name}-out`);
    expect(lines.sort(), `${name} of ${shape}`).toEqual(
      rows.map((row) => line(row.value, row)).sort(),
    );
  }
  expect(driver.metrics().recordsLate, shape).toBe(run.late.length);
  const named = (late: Row[]) => late.map(({ key, value }) => `${key} ${value.n}`).sort();
  if (run.late.length > 0) expect(named(driver.read('late')), shape).toEqual(named(run.late));
  await driver.compareWithBacklog().catch(({ message }) => expect.fail(`${shape}: ${message}`));
  return run.late.length;
}
