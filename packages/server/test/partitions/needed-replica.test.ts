import { brokerId } from '@relevo/base/ids';
import { TOPIC_DEFAULTS } from '@relevo/controller/topic-config';
import { needOf } from '@relevo/server/partitions/integrity/needed-replica';
import type { Need } from '@relevo/server/partitions/integrity/needed-replica';
import { expect, test } from 'vitest';
import { PartitionWorld } from './partition-world.ts';
import { ALL, inSync, replicated } from './replicated-world.ts';

interface Case {
  readonly minIsr: number;
  /** Fenced in this order. */
  readonly gone: readonly number[];
  readonly damaged: number;
  readonly need: Need;
}

/** Broker 1 leads unless it is fenced. */
const CASES: readonly Case[] = [
  { minIsr: 2, gone: [], damaged: 1, need: 'none' },
  { minIsr: 2, gone: [], damaged: 2, need: 'none' },
  { minIsr: 2, gone: [3], damaged: 1, need: 'none' },
  { minIsr: 2, gone: [3], damaged: 2, need: 'follows' },
  { minIsr: 1, gone: [3], damaged: 2, need: 'none' },
  // The two others can never be enough.
  { minIsr: 3, gone: [], damaged: 2, need: 'none' },
  { minIsr: 2, gone: [3, 2], damaged: 1, need: 'leads' },
  { minIsr: 1, gone: [3, 2], damaged: 1, need: 'leads' },
  // Not in the in-sync set.
  { minIsr: 2, gone: [3], damaged: 3, need: 'none' },
];

test.each(CASES)(
  'min.insync.replicas $minIsr, $gone gone: $damaged is needed: $need',
  async ({ minIsr, gone, damaged, need }) => {
    const world = new PartitionWorld();
    await world.run(async () => {
      await replicated(world, 1, 1, { 'min.insync.replicas': String(minIsr) });
      await inSync(world, ALL);
      for (const id of gone) world.fence(id);
      const partition = world.partition(damaged, 'orders');
      expect(needOf(world.image, partition, brokerId(damaged), TOPIC_DEFAULTS)).toBe(need);
    });
  },
);
