import { EMPTY_IMAGE } from '@relevo/controller/image';
import { World } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { SchemaRounds } from '#compiled/schema-rounds';

test('the last fraction of a pause between rounds is no busy wait', async () => {
  const world = new World({ seed: 1 });
  await world.run(async () => {
    const { clock, timers } = await new Promise((resolve) => world.process('broker').boot(resolve));
    const copiedMs = [];
    const schemaCopy = {
      copy: () => Promise.resolve(copiedMs.push(clock.monotonicMs())),
      subjectsMsOf: () => 0,
    };
    const rounds = new SchemaRounds(
      { name: 'other', registry: {} },
      { clock, timers, nodeId: 0, image: () => EMPTY_IMAGE, schemaCopy },
    );
    await rounds.next();
    await world.sleep(999.5);
    // Simulated time stands still while a process is busy, so a busy wait would never end.
    await rounds.next();
    expect(copiedMs[1] - copiedMs[0]).toBeGreaterThanOrEqual(1_000);
  });
});
