import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { AdaptiveFetchSize } from '../src/consumer/adaptive-fetch-size.ts';

const FULL = 2 ** 21;

test('the size of answers follows the bandwidth, and not the wait for a broker', () => {
  const world = new SimulationWorld({ seed: 1, limitMs: 3_600_000 });
  return world.run(async () => {
    const { timers } = await world.boot('app');
    const window = new AdaptiveFetchSize(timers, FULL);
    let missing = 0;
    window.watch({ missingBytes: () => missing });
    async function sizeAt(bytesPerMs: number, waitMs = 0) {
      for (let count = 0; count < 40; count++) {
        await world.sleep(waitMs);
        missing = window.bytes;
        await world.sleep(missing / bytesPerMs);
        window.answered(missing, waitMs + missing / bytesPerMs);
        missing = 0;
      }
      return window.bytes;
    }
    const narrow = await sizeAt(40);
    expect(narrow).toBeGreaterThan(10_000);
    expect(narrow).toBeLessThan(50_000);
    expect(await sizeAt(1e6, 3_001)).toBe(FULL);
    await sizeAt(10_000);
    expect(window.isFast).toBe(false);
    await sizeAt(100_000);
    expect(window.isFast).toBe(true);
    window.stop();
  });
});
