/** `log verify` and `doctor` say what a real broker finds. `injured-broker.long.test.ts` tries all files. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { relevo } from './host.ts';
import { QUORUM_FILE, RECORDS_FILE, StoredBroker } from './injured-broker.ts';

describe.each(['stopped', 'killed'] as const)('the data of a %s broker', (end) => {
  let stored: StoredBroker;
  beforeAll(async () => {
    stored = await StoredBroker.make(end);
  });
  afterAll(() => stored.remove());

  test('is ok for log verify, which changes nothing', async () => {
    stored.injure('', 'intact');
    const before = stored.contents();
    expect(await stored.verify()).toMatchObject({ exitCode: 0 });
    expect(stored.contents()).toEqual(before);
    expect(await stored.firstErrorOfStart()).toBeUndefined();
  });

  test.each([
    [QUORUM_FILE, 'truncated', /was durable/],
    [QUORUM_FILE, 'zeroed', /was durable/],
    [QUORUM_FILE, 'missing', /was durable/],
    ['quorum', 'missing', /the files of the voter are gone/],
    ['quorum/quorum-state', 'missing', /the files of the voter are gone/],
    ['meta.properties', 'zeroed', /meta.properties is damaged/],
    [RECORDS_FILE, 'its last epoch flipped', /epoch.* 16\b/],
  ] as const)(
    'with %s %s is damaged, for log verify and for a start',
    async (file, injury, says) => {
      stored.injure(file, injury);
      expect(await stored.verify()).toMatchObject({
        exitCode: 1,
        stdout: expect.stringMatching(says) as string,
      });
      expect(await stored.firstErrorOfStart()).toBeDefined();
    },
  );

  // After a kill, recovery finds the damage at the start.
  if (end === 'killed') return;
  test('fails the doctor if records of its only replica are damaged, and no consumer has noticed', async () => {
    stored.injure(RECORDS_FILE, 'flipped');
    const broker = await stored.start();
    onTestFinished(() => broker.stop());
    const diagnosis = await vi.waitUntil(async () => {
      const outcome = await relevo(['doctor', '--bootstrap', broker.address]);
      return outcome.exitCode === 1 && outcome.stdout;
    }, 60_000);
    expect(diagnosis).toMatch(/FAIL +partitions +broker 1: records cannot be read.* orders-0: /);
  });
});
