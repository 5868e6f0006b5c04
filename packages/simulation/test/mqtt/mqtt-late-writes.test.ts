import { outOfOrderMqttWrites } from '#compiled/workloads/mqtt/check-mqtt';
import { expect, test } from 'vitest';

const wills = [{ payload: 'will', outcome: 'due', origin: { device: 'a', connection: 1 } }];

test.each([
  ['m1@a@1 will m1@a@2 m2@b@1', 0],
  ['m1@a@2 m1@a@1', 1],
  ['m1@a@2 will', 1],
  ['will m1@a@1', 1],
])('the partition "%s" has %i late records', (values, count) => {
  expect([...outOfOrderMqttWrites([values.split(' ')], wills)]).toHaveLength(count);
});
