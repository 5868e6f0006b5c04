/** The pace against a model of a broker whose clients wait longer the faster it copies. */
import { ExcessClientLatencyMonitor } from '#compiled/excess-client-latency-monitor';
import { ReplicaCopyThrottle, REPLICA_COPY_GRANT_INTERVAL_MS } from '#compiled/copy-throttle';
import { expect, test } from 'vitest';

const MIB = 2 ** 20;
const START_MS = 5000;

/** Copies from the fifth second on. Returns the MiB of each second. */
function copied(seconds: number, waitMs: (mibPerSecond: number, second: number) => number) {
  const [latency, pace] = [new ExcessClientLatencyMonitor(), new ReplicaCopyThrottle()];
  const mib = Array.from({ length: seconds }, () => 0);
  let recent = 0;
  for (let nowMs = 0; nowMs < seconds * 1000; nowMs += REPLICA_COPY_GRANT_INTERVAL_MS) {
    const second = Math.floor(nowMs / 1000);
    latency.observe(waitMs(recent, second), nowMs);
    if (nowMs < START_MS) continue;
    pace.adjust(latency.latencyRatio(nowMs), nowMs, nowMs);
    let bytes = 0;
    while (bytes < 100 * MIB) {
      const grant = pace.grant([], false, nowMs);
      if (grant === undefined) break;
      for (const budget of grant.budgets) budget.spend(grant.bytes);
      latency.noteCopying(grant.bytesPerSecond, nowMs);
      bytes += grant.bytes;
    }
    recent = 0.7 * recent + (0.3 * (bytes / MIB) * 1000) / REPLICA_COPY_GRANT_INTERVAL_MS;
    mib[second] = (mib[second] ?? 0) + bytes / MIB;
  }
  return mib;
}

test('it finds the pace that clients tolerate, and does not get used to the slowdown', () => {
  // Waits are half as long again at 55 MiB/s, and twice as long at 100.
  const mib = copied(600, (rate) => 10 + rate / 10);
  for (const second of [8, 65, 595]) {
    expect(mib[second]).toBeGreaterThan(45);
    expect(mib[second]).toBeLessThan(70);
  }
});

test('when clients get slower for another reason, it backs off, but not for good', () => {
  const mib = copied(60, (rate, second) => (second < 22 ? 10 : 1000) * (1 + rate / 100));
  expect(mib[23]).toBeLessThan(5);
  expect(Math.min(...mib.slice(6))).toBeGreaterThan(0.9);
  expect(mib[45]).toBeGreaterThan(30);
});

test('waits that vary widely by themselves do not keep it at its floor', () => {
  let [seed, calls] = [1, 0];
  const mib = copied(100, (rate) => {
    if (calls++ % 10 === 0) seed = (seed * 48_271) % (2 ** 31 - 1);
    return Math.exp((6 * seed) / 2 ** 31) * (10 + rate / 10);
  });
  expect(mib.reduce((sum, each) => sum + each) / 95).toBeGreaterThan(25);
});
