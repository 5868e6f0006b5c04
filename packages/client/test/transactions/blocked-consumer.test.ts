import { expect, test } from 'vitest';
import { loggerWithFields } from '../../src/client-logger.ts';
import { groupScenario } from '../group/group-world.ts';

const FIRST = { topic: 'orders', partition: 0 };

test(
  'a consumer says how many records wait behind an open transaction',
  groupScenario(async (scene) => {
    const warnings: unknown[] = [];
    const warn = (...line: unknown[]): void => void warnings.push(line);
    const logger = loggerWithFields({ debug() {}, info() {}, warn, error: warn }, {});
    const a = await scene.instance('a', {}, { logger });
    void scene.readAll(a);
    await scene.admin.producer().transaction(async (tx) => {
      await tx.send({ ...FIRST, value: '0' });
      await scene.write(1, 100, 1);
      await scene.world.sleep(15_000);
      expect(a.consumer.lag(FIRST)).toBe(100);
      expect(a.client.metrics().lag).toContainEqual({ ...FIRST, records: 100 });
      expect(a.client.health()).toMatchObject({
        isReady: true,
        readers: [{ state: 'stalled', problems: [{ cause: 'transaction', ...FIRST }] }],
      });
    });
    await scene.untilRead(100);
    expect(a.consumer.lag(FIRST)).toBe(0);
    const why = expect.stringMatching(/100 records .* open transaction .* offset 0/);
    expect(warnings).toMatchObject([[expect.any(String), { partition: 'orders-0', why }]]);
  }),
);
