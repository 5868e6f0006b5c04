/** Injures each file of a data directory in each way. `log verify` must find what a start finds. */
import { expect, onTestFinished, test } from 'vitest';
import { INJURIES, StoredBroker } from './injured-broker.ts';
import type { Injury } from './injured-broker.ts';

test.each(['stopped', 'killed'] as const)(
  'log verify and a start agree on the data of a %s broker',
  async (end) => {
    const stored = await StoredBroker.make(end);
    onTestFinished(() => stored.remove());
    const differences: string[] = [];
    let damaged = 0;
    for (const file of stored.files()) {
      for (const injury of Object.keys(INJURIES) as Injury[]) {
        if (injury === 'its last epoch flipped' && !file.endsWith('.log')) continue;
        stored.injure(file, injury);
        const { exitCode, stdout, stderr } = await stored.verify();
        const error = await stored.firstErrorOfStart();
        if (error !== undefined) damaged++;
        if ((exitCode === 0) === (error === undefined) && stderr === '') continue;
        differences.push(`${file} ${injury}: start: ${error}; verify: ${stdout}${stderr}`);
      }
    }
    expect(differences).toEqual([]);
    expect(damaged).toBeGreaterThan(20);
  },
  600_000,
);
