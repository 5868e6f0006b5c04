/** Live, as a backlog and with restarts, a random topology gives the results of a plain computation over sorted arrays. */
import { Prng } from '@relevo/simulation/prng';
import { expect, test } from 'vitest';
import { historySeeds } from '../../../test/lib/history-seeds.ts';
import { drive, values } from './drive.ts';
import { START_MS, below, randomHistory } from './model/history.ts';
import type { Row } from './model/history.ts';
import { STEPS, source } from './model/steps.ts';
import type { ModelStep } from './model/steps.ts';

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

const byTime = (rows: Row[]): Row[] => rows.toSorted((a, b) => a.timestamp - b.timestamp);
const line = ({ n }, { key, timestamp }): string => `${timestamp - START_MS} ${key} ${n}`;

test.each(historySeeds(16))('history %i', async (seed) => {
  const random = new Prng(seed);
  const [partitions, hasDisorder] = [random.pick([1, 2, 3, 3]), random.chance(0.4)];
  const steps = randomSteps(random, hasDisorder);
  const topics = ['in', ...[...steps].flatMap(([name, { hasTopic }]) => (hasTopic ? name : []))];
  const history = randomHistory(random, topics, { partitions, hasDisorder });
  const build = (app): void => {
    let stream = source(app, 'in');
    for (const [name, step] of steps) {
      stream = step.build(stream, app);
      stream.map(line).to(`${name}-out`);
    }
  };

  const driver = drive(build, { idle: false }, { partitions, seed, now: START_MS });
  for (const { topic, wallMs, ...record } of history) {
    await driver.advance(wallMs - driver.now);
    await driver.send(topic, record);
  }
  // Two records in each partition agree on a time that closes all windows.
  await driver.advance('2d');
  const last = Array.from({ length: 2 * partitions }, (_, at) => ({
    value: {},
    partition: at >> 1,
  }));
  for (const topic of topics) await driver.send(topic, last);

  const shape = `${[...steps.keys()].join(' ')}, ${partitions} partitions, disorder: ${hasDisorder}`;
  const rowsOf = (name: string): Row[] => byTime(history.filter(({ topic }) => topic === name));
  let rows = rowsOf('in');
  for (const [name, step] of steps) {
    rows = byTime(step.compute(rows, rowsOf(name)));
    const lines: string[] = values(driver, `${name}-out`);
    expect(lines.sort(), `${name} of ${shape}`).toEqual(
      rows.map((row) => line(row.value, row)).sort(),
    );
  }
  expect(driver.metrics().recordsLate, shape).toBe(0);
  await driver.compareWithBacklog().catch(({ message }) => expect.fail(`${shape}: ${message}`));
});
