import { expect, test } from 'vitest';
import { checkRecordLosses } from '#compiled/checkers/losses';
import type { RecordLossEvidence, SendCheckedForLoss } from '#compiled/checkers/losses';
import { runScenario } from '#compiled/scenarios';
import { drawSwarmPlan } from '#compiled/swarm/draw-plan';

/** Capitals have acks=all. Each send was acknowledged in epoch 0, at its position in `sent`. A digit in `log` begins an epoch. */
function anomalies(sent: string, log: string, more: Partial<RecordLossEvidence> = {}): string {
  const sends = Array.from(sent, (value, offset): SendCheckedForLoss => {
    const acks = value < 'a' ? 'all' : 'leader';
    return { value, acks, outcome: 'acknowledged', receipt: { offset, leaderEpoch: 0 } };
  });
  const epochs = log.split(/\d/);
  const records = epochs.flatMap((values, leaderEpoch) =>
    Array.from(values, (value) => ({ value, leaderEpoch })),
  );
  const evidence = {
    sends,
    log: records,
    leaderEpoch: epochs.length - 1,
    uncleanElections: [],
    truncations: 0,
    ...more,
  };
  return [...checkRecordLosses(evidence)].map((line) => line.split(':')[0]).join();
}

const unclean = (keptEnd: number) => ({ uncleanElections: [{ leaderEpoch: 1, keptEnd }] });

test.each([
  ['nothing is lost', 'AbC', 'AbC', {}, ''],
  ['acks=1 is lost with its leader', 'Ab', 'A1', {}, ''],
  ['acks=1 is lost by a leader that stays', 'Ab', 'A', {}, 'lost-write'],
  ['acks=all is lost in a clean election', 'AB', 'A1', {}, 'lost-write'],
  ['an unclean leader lacks a record', 'AB', 'A1', { ...unclean(1), truncations: 1 }, ''],
  ['an unclean leader loses a record that it had', 'AB', 'A1', unclean(2), 'lost-write'],
  ['a consumer is rewound after a clean election', 'Ab', 'A1', { truncations: 1 }, 'dirty-read'],
  ['a record is invented', 'A', 'AX', {}, 'phantom'],
  ['acks=1 is repeated', 'a', 'a1a', {}, ''],
  ['acks=all is repeated', 'A', 'A1A', unclean(1), 'duplicate'],
  ['acks=all is reordered', 'AB', '1BA', unclean(0), 'nonmonotonic-send'],
  ['a receipt names another record', 'ab', 'aa', {}, 'inconsistent-offsets'],
])('%s', (_, sent, log, more, found) => {
  expect(anomalies(sent, log, more)).toBe(found);
});

test('the swarm loses committed records in an unclean election, and its checkers accept that', async () => {
  const steps = [{ kind: 'uncleanElection', atMs: 300, lastsMs: 0, node: 0, seed: 1 }] as const;
  const { coverage } = await runScenario('swarm', 1, {
    swarmPlan: { ...drawSwarmPlan(1, 'lossy'), workloads: ['lossy'], topics: [], steps },
  });
  expect(coverage?.['unclean election: committed records are lost']).toBe(1);
  expect(coverage?.['lost with acks=all']).toBeGreaterThan(0);
});
