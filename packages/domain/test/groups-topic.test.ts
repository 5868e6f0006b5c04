import { coordinatorPartitionOfGroup } from '@relevo/domain/groups-topic';
import { expect, test } from 'vitest';

test.each([
  // Java's hashes: 100571, -109829509, -2^31.
  ['end', 50, 21],
  ['billing', 50, 9],
  ['polygenelubricants', 50, 0],
])('group "%s" is in the partition where Kafka has it', (group, count, partition) => {
  expect(coordinatorPartitionOfGroup(group, count)).toBe(partition);
});
