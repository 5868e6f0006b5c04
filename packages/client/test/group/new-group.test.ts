/** A group without committed offsets says where it starts. */
import { loggerWithFields } from '../../src/client-logger.ts';
import { expect, test } from 'vitest';
import { groupScenario } from './group-world.ts';

test.each([
  ['latest', "at the end; set from: 'earliest' to read the records that are already there"],
  ['earliest', 'at the beginning'],
  [{ offset: 0 }, 'at {"offset":0}'],
] as const)('from %j: one line at level info, and none when the group continues', (from, where) =>
  groupScenario(async (scene) => {
    const lines: unknown[] = [];
    const keep = (...line: unknown[]): void => void lines.push(line);
    const logger = loggerWithFields(
      { debug: () => undefined, info: keep, warn: keep, error: keep },
      {},
    );
    for (const [round, name] of ['first', 'second'].entries()) {
      const instance = await scene.instance(name, { from }, { logger });
      const reading = scene.readAll(instance);
      await scene.world.until(
        'it has started',
        () =>
          [0, 1, 2, 3].every(
            (partition) => instance.consumer.position({ topic: 'orders', partition }) !== undefined,
          ),
        30_000,
      );
      await scene.write(round * 4, round * 4 + 4);
      await scene.untilRead(round * 4 + 4);
      await instance.consumer.close();
      await reading;
    }
    const partitions = ['orders-0', 'orders-1', 'orders-2', 'orders-3'];
    expect(lines).toEqual([
      [
        `the group has no committed offsets, so it starts ${where}`,
        { group: 'billing', partitions },
      ],
    ]);
  })(),
);
