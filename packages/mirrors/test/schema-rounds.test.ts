import { EMPTY_IMAGE } from '@relevo/controller/image';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { SchemaSyncScheduler } from '#compiled/schema-sync-scheduler';

test('the last fraction of a pause between rounds is no busy wait', async () => {
  const world = new SimulationWorld({ seed: 1 });
  await world.run(async () => {
    const { clock, timers } = await new Promise((resolve) => world.process('broker').boot(resolve));
    const copiedMs = [];
    const schemaCopy = {
      copy: () => Promise.resolve(copiedMs.push(clock.monotonicMs())),
      subjectsMsOf: () => 0,
    };
    const rounds = new SchemaSyncScheduler(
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

test('two brokers do not wait for each other when the coordinator changes back', async () => {
  const world = new SimulationWorld({ seed: 1 });
  await world.run(async () => {
    const { clock, timers } = await world.boot('brokers');
    const brokers = new Map([0, 1].map((id) => [id, { id, fenced: id === 0 }]));
    const deps = {
      clock,
      timers,
      image: () => ({ ...EMPTY_IMAGE, brokers }),
      schemaCopy: { copy: () => Promise.resolve(['copied']), subjectsMsOf: () => 0 },
      brokerCalls: { call: (id) => rounds[id].next() },
    };
    const link = { name: 'other', registry: {} };
    const rounds = [0, 1].map((nodeId) => new SchemaSyncScheduler(link, { ...deps, nodeId }));
    await rounds[1].next();
    const asked = rounds[0].next().catch(() => rounds[0].next());
    // Broker 1 is in its pause when broker 0 becomes the coordinator.
    await world.sleep(500);
    brokers.set(0, { id: 0, fenced: false });
    expect(await world.within('a round ends', 5_000, asked)).toEqual(['copied']);
  });
});
