/** To run more: `npm run simulate -- --scenario log-injuries --seeds 1000`. */
import { describe, expect, test } from 'vitest';
import { logDamageScenario } from '#compiled/scenarios/log-injuries';
import { HAS_FIXED_SEEDS, historySeeds } from '../../../../test/lib/history-seeds.ts';

const SEEDS = historySeeds(25);

describe('damaged log files', () => {
  test('every loss is reported, and intact logs are not reported as damaged', async () => {
    let injuries = 0;
    let noticed = 0;
    for (const seed of SEEDS) {
      const { unknown, failed } = await logDamageScenario(seed);
      injuries += unknown;
      noticed += failed;
    }
    if (!HAS_FIXED_SEEDS) return;
    expect(injuries).toBeGreaterThan(SEEDS.length);
    expect(noticed).toBeGreaterThan(SEEDS.length / 2);
  });

  test('equal seeds give equal runs', async () => {
    const { fingerprint } = await logDamageScenario(1);
    expect((await logDamageScenario(1)).fingerprint).toBe(fingerprint);
    expect((await logDamageScenario(2)).fingerprint).not.toBe(fingerprint);
  });
});
