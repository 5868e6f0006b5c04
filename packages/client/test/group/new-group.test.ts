/** A group without committed offsets says where it starts. */
import { loggerWithFields } from '../../src/client-logger.ts';
import { expect, test } from 'vitest';
import { groupScenario } from './group-world.ts';

test.each([
  ['latest', 'at the end'],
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

/** As in a JavaScript program, where no type demands `from`. */
const NO_FROM = { from: undefined };

test(
  'without from, a new group is refused if its topics have records, and nothing is committed',
  groupScenario(async (scene) => {
    await scene.write(0, 1);
    for (const name of ['first', 'second']) {
      const { consumer } = await scene.instance(name, NO_FROM);
      await expect(consumer.start()).rejects.toMatchObject({
        code: 'INVALID_ARGUMENT',
        message: expect.stringMatching(/"billing" is new.*"orders" has records.*from: 'earliest'/),
      });
      await consumer.closed;
    }
    const processor = scene.admin.processor({ group: 'billing', topics: ['orders'], ...NO_FROM });
    await expect(processor.run({ handler: () => undefined })).rejects.toThrow('"billing" is new');
  }),
);

test(
  'without from, a group starts on empty topics, and later skips nothing of a further topic',
  groupScenario(async (scene) => {
    await scene.admin.admin.createTopic({ topic: 'refunds', partitions: 1 });
    await scene.write(0, 8);
    const first = await scene.instance('first', { ...NO_FROM, topics: ['refunds'] });
    await first.consumer.start();
    await first.consumer.close();
    void scene.readAll(await scene.instance('second', NO_FROM));
    await scene.untilRead(8);
  }),
);
