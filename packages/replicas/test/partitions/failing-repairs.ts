import { onTestFinished, vi } from 'vitest';
import type { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';

/** Makes each repair in this test give up, so that a damaged log must be copied again as a whole. */
export function failRepairs(world: PartitionWorld): void {
  const run = vi.spyOn(Object.getPrototypeOf(world.partition(1, 'orders').log.repair), 'run');
  run.mockResolvedValue({ kind: 'impossible', why: 'the test forbids it' });
  onTestFinished(() => run.mockRestore());
}
