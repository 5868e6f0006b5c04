/** The plain rule for late records. `backlog-model.test.ts` checks it with random topologies. */
import { PartitionEventTimeClock } from '#compiled/task/partition-clock';
import { tumbling } from '@relevo/streams';
import { expect, test } from 'vitest';
import { drive, values } from './drive.ts';

const NOW = Date.UTC(2030, 0);
const PLAIN = { lateness: 'plain', idle: false };
const at = (...seconds: number[]) =>
  seconds.map((value) => ({ key: 'k', value, timestamp: NOW + value * 1_000 }));
const count = (stream) =>
  stream
    .groupByKey()
    .window(tumbling('1m', { grace: '10s', late: 'late' }))
    .count('n')
    .to('out');
const counting = (options) =>
  drive((app) => count(app.stream('in')), options, { now: NOW, seed: 1 });

test('the comparison with a backlog leads to the plain rule, which passes it', async () => {
  const [lenient, plain] = [counting({ idle: false }), counting(PLAIN)];
  for (const driver of [lenient, plain])
    for (const record of at(-300, -290, -200, -280)) await driver.send('in', record);
  await expect(lenient.compareWithBacklog()).rejects.toThrow(
    /late records: 0 .* 1 .*lateness: 'plain'/,
  );
  await plain.compareWithBacklog();
  expect(values(plain, 'late')).toEqual([-280]);
});

test("a partition's first record moves its time if the next 16 agree, as it would live", async () => {
  const driver = counting({ idle: false });
  const agreeing = Array.from({ length: 17 }, (_, index) => index - 200);
  await driver.send('in', at(...agreeing, -280));
  expect(values(driver, 'late')).toEqual([-280]);
});

test.each([
  [3_600, [-1]],
  [3_601, []],
])('a timestamp %i s ahead of the clock makes %j late', async (ahead, late) => {
  const driver = counting(PLAIN);
  await driver.send('in', at(ahead, -1));
  expect(values(driver, 'late')).toEqual(late);
});

test('with idle, a quiet topic still closes its windows', async () => {
  const driver = counting({ lateness: 'plain' });
  await driver.send('in', at(0));
  await driver.advance('80s');
  expect(values(driver)).toMatchObject([{ start: NOW, value: 1 }]);
});

test('the result of a timer is as late as the record that set it, although another partition lags', async () => {
  const delay = {
    onRecord: (_, step) => step.setTimer(step.timestamp + 1_000),
    onTimer: (step) => step.emit((step.timestamp - NOW) / 1_000),
  };
  const build = (app) => count(app.stream('in').merge(app.stream('slow')).process('delay', delay));
  for (const topics of [
    ['in', 'slow'],
    ['slow', 'in'],
  ]) {
    const driver = drive(build, PLAIN);
    for (const topic of topics) await driver.send(topic, topic === 'in' ? at(200, 5) : at(300));
    expect(values(driver, 'late')).toEqual([6]);
  }
});

test.each([
  ['{"time":-1,"last":70,"lastRead":99,"delay":null,"order":70,"highest":-1,"run":0}', 70],
  ['{"time":65,"last":65,"lastRead":99,"delay":34,"order":65,"highest":71,"run":0}', 71],
])(
  'it goes on from the highest timestamp that the lenient rule has stored: %s',
  (stored, timeMs) => {
    expect(new PartitionEventTimeClock(stored, 1_000, 'plain').timeMs).toBe(timeMs);
  },
);
