import type { InjectableIoPorts } from '@relevo/base/ports';
import { CoordinatorAppendScheduler } from '#compiled/coordinators/append-scheduler';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

test.each([
  { commitMs: 0, nextMs: 100 },
  { commitMs: 300, nextMs: 300 },
  { commitMs: 5_000, nextMs: 1_000 },
])('an append waits for the last round, but not for long: %o', ({ commitMs, nextMs }) => {
  const world = new SimulationWorld({ seed: 1, limitMs: 10_000 });
  return world.run(async () => {
    const ports = await new Promise<InjectableIoPorts>((resolve) =>
      world.process('broker').boot(resolve),
    );
    const rounds = new CoordinatorAppendScheduler(ports, 1_000);
    const startMs = world.nowMs;
    rounds.next((done) => done());
    rounds.next((done) => ports.timers.after(commitMs, done));
    await world.sleep(100);
    await new Promise((resolve) => rounds.next(resolve));
    expect(world.nowMs - startMs).toBeCloseTo(nextMs, -2);
  });
});
