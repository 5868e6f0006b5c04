/** Retention by time counts from the later of a record's timestamp and its arrival. */
import { expect, test } from 'vitest';
import { TIERED, numbers, staged, type Stage } from '../stages/archive-stage.ts';

const RETENTION_MS = 30_000;
const KEPT = { 'retention.ms': RETENTION_MS };

const old = () => ({ timestamp: Date.UTC(2020, 0) });

/** Imports old events, and runs `meanwhile` halfway through their retention. They go neither early nor late. */
async function expectKept(stage: Stage, meanwhile: () => unknown, topic = 't') {
  const { world } = stage;
  const beganMs = world.nowMs;
  const until = (share: number) => world.sleep(beganMs + share * RETENTION_MS - world.nowMs);
  await stage.write('t', 0, 100, old);
  await until(0.4);
  await meanwhile();
  await until(0.95);
  expect(await stage.read(topic)).toEqual(numbers(0, 100));
  await until(1.25);
  expect(await stage.offset(topic, 'earliest')).toBe(100);
}

test.each([
  ['by default', {}, KEPT],
  ['in a tiered topic', {}, { ...KEPT, ...TIERED }],
  ['under a deadline for erasure', { 'erasure.deadline.ms': '40000' }, KEPT],
])('old events stay for retention.ms %s', (_, settings, config) =>
  staged(settings, async (stage) => {
    await stage.create('t', config);
    await expectKept(stage, () => stage.restart());
  }),
);

test('a power cut right after the acknowledgement does not make them old', () =>
  staged({}, async (stage) => {
    await stage.create('t', KEPT);
    await stage.write('t', 0, 5, old);
    await stage.restart();
    await stage.world.sleep(RETENTION_MS / 2);
    expect(await stage.read('t')).toEqual(numbers(0, 5));
  }));

test('a move to another broker does not make them younger', () =>
  staged({}, async (stage) => {
    const { admin } = stage;
    await admin.createTopic({ topic: 't', assignment: [[0]], config: KEPT });
    await expectKept(stage, async () => {
      await admin.moves.start({ partitions: [{ topic: 't', partition: 0, replicas: [1] }] });
    });
    expect((await admin.describeTopic('t')).partitions[0].replicas).toEqual([1]);
  }));

test('a restore does not make them younger', () =>
  staged({ 'backup.restore.pause.ms': '0' }, async (stage) => {
    await stage.create('t', KEPT);
    const restore = async () => {
      const { id } = await stage.backups.create();
      await stage.backups.restoreTopic(id, { topic: 't', as: 'copy' });
    };
    await expectKept(stage, restore, 'copy');
  }));

test('a trickle of equally old events does not keep the first ones', () =>
  staged({}, async (stage) => {
    await stage.create('t', { 'retention.ms': 5000, 'segment.ms': 5000 });
    for (const at of numbers(0, 20)) {
      await stage.write('t', at, at + 1, old);
      await stage.world.sleep(1000);
    }
    const start = await stage.offset('t', 'earliest');
    expect(start).toBeGreaterThan(5);
    expect(start).toBeLessThanOrEqual(15);
  }));
