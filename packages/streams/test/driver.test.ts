import { describe, expect, test } from 'vitest';
import { drive, numbers } from './drive.ts';

let calls = 0;

const MISTAKES = {
  'a sum in a variable': (stream) => {
    let sum = 0;
    stream.map((value) => (sum += value)).to('out');
  },
  'a set of seen keys in a variable': (stream) => {
    const seen = new Set();
    stream.filter((_, { key }) => !seen.has(key) && seen.add(key)).to('out');
  },
  'a counter in a module': (stream) => stream.map(() => calls++).to('out'),
  'random numbers': (stream) => stream.keyBy(() => Math.random()).to('out'),
  'the real clock': (stream) => stream.mapAsync(async () => performance.now()).to('out'),
  'a variable that only reaches a store': (stream) => {
    let sum = 0;
    stream.map((value) => (sum += value)).toTable('rows');
  },
  'a variable that a restart leaves empty': (stream) => {
    let first;
    stream.map((value) => (value === 0 ? (first = [value]) : first).length).to('out');
  },
};

describe.each(Object.entries(MISTAKES))('%s', (_, build) => {
  const send = (options) =>
    drive((app) => build(app.stream('in')), {}, options).send('in', numbers(60, 3));

  test('passes without a seed, and is found by each of 20 seeds', async () => {
    await send({});
    for (let seed = 0; seed < 20; seed++)
      await expect(send({ seed })).rejects.toThrow(
        new RegExp(`seed ${seed}, .* state in variables`),
      );
  });
});

test('a seed repeats its faults, which are of all kinds', async () => {
  const faultsOf = async (seed: number) => {
    const driver = drive((app) => app.stream('in').groupByKey().count('n').to('out'), {}, { seed });
    await driver.send('in', numbers(500, 7));
    return driver.faults;
  };
  const faults = await faultsOf(1);
  expect(Math.min(...Object.values(faults))).toBeGreaterThan(0);
  expect(await faultsOf(1)).toEqual(faults);
  expect(await faultsOf(2)).not.toEqual(faults);
});

test('partitions of a topic that is not read are refused', () => {
  expect(() => drive((app) => app.table('clicks'), {}, { partitions: { click: 3 } })).toThrow(
    /"click".*"clicks"/,
  );
});
