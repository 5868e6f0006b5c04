/** Records that retention has deleted before a group had read them are reported to the operator. */
import { SimulationWorld } from '@relevo/simulation/world';
import type { LogLine } from '@relevo/simulation/world';
import { MissedRecordsReporter } from '#compiled/missed-records-reporter';
import type { GroupStatus } from '#compiled/group-status';
import { expect, test } from 'vitest';

/** One entry per partition: [committed offset, start of the log; undefined: the leader does not answer]. */
type Ends = readonly [committed: number, start: number | undefined];

const statusOf = (group: string, partitions: readonly Ends[]): GroupStatus => ({
  group,
  type: 'consumer',
  state: 'Empty',
  memberCount: 0,
  protocolType: 'consumer',
  epoch: 1,
  assignor: 'uniform',
  rebalances: [],
  members: [],
  partitions: partitions.map(([offset, logStartOffset], partition) => ({
    topic: 'orders',
    partition,
    memberId: undefined,
    assignedMs: 0,
    reason: '',
    committed: { offset, leaderEpoch: 0, metadata: '', committedMs: 0, movedMs: 0 },
    log: logStartOffset === undefined ? undefined : { logStartOffset, highWatermark: 1000 },
    lag: undefined,
    lagMs: undefined,
    stall: undefined,
  })),
});

test('a gap is logged once per group, and its records are counted once', async () => {
  const lines: LogLine[] = [];
  const world = new SimulationWorld({ seed: 1, onLog: (line) => lines.push(line) });
  await world.run(async () => {
    const process = world.process('broker');
    let gaps: MissedRecordsReporter | undefined;
    process.boot((ports) => (gaps = new MissedRecordsReporter(ports)));
    await world.until('it runs', () => gaps !== undefined, 100);
    const review = (...partitions: readonly Ends[]): [number, unknown[]] => {
      lines.length = 0;
      gaps?.review([statusOf('billing', partitions), statusOf('shipping', [[900, 100]])]);
      const missed = process.metrics.values.get('relevo_group_missed_records_total') ?? 0;
      return [missed, lines.map(({ fields }) => [fields['group'], fields['gaps']])];
    };
    expect(review([100, 100], [7, 0])).toEqual([0, []]);
    expect(review([100, 150], [7, 8])).toEqual([
      51,
      [['billing', ['orders-0: 100 to 150', 'orders-1: 7 to 8']]],
    ]);
    expect(review([100, 160], [7, undefined])).toEqual([61, []]);
    expect(review([100, 160], [7, 8])).toEqual([61, []]);
    // It has read on, and is behind again.
    expect(review([160, 160], [8, 8])).toEqual([61, []]);
    expect(review([170, 180], [8, 8])).toEqual([71, [['billing', ['orders-0: 170 to 180']]]]);
  });
});
