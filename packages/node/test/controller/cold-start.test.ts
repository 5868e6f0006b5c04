/** After a crash of all brokers, partitions go straight to their preferred leaders. */
import { MetadataFreshness } from '#compiled/lifecycle/metadata-freshness';
import { brokerId } from '@relevo/base/ids';
import { expect, test } from 'vitest';
import { ControllerWorld } from './controller-world.ts';

/** Kills both brokers and starts broker 1 again. Broker 2 is the preferred leader of all partitions. */
function restarted(partitions: number, scenario: (cluster: ControllerWorld) => Promise<void>) {
  const cluster = new ControllerWorld({ controllers: [1] });
  return cluster.run(async () => {
    await cluster.start([1, 2]);
    const assignment = Array.from({ length: partitions }, () => [2, 1].map(brokerId));
    await cluster.create('wide', { assignment });
    await cluster.until('all are led', () => leaders(cluster).join() === '2');
    cluster.quorum.lead(undefined);
    await Promise.all([cluster.kill(1), cluster.kill(2)]);
    await cluster.boot([1]);
    cluster.quorum.lead(brokerId(1));
    await scenario(cluster);
  });
}

const leaders = (cluster: ControllerWorld): number[] => [
  ...new Set(
    cluster
      .image()
      .topicsByName.get('wide')
      ?.partitions.map(({ leader }) => leader),
  ),
];

const untilServing = (cluster: ControllerWorld): Promise<number> =>
  cluster.until('broker 1 serves', () => !cluster.node(1).lifecycle.fenced);

test('the first broker waits for the preferred leader of many partitions', () =>
  restarted(1000, async (cluster) => {
    await cluster.world.sleep(500);
    await cluster.boot([2]);
    expect(await untilServing(cluster)).toBeLessThan(200);
    expect(leaders(cluster)).toEqual([2]);
  }));

test.each([
  [100, 0],
  [1000, 1],
  [4100, 3],
])('with %i partitions, a broker that stays away delays the other by %i s', (partitions, seconds) =>
  restarted(partitions, async (cluster) => {
    expect(await untilServing(cluster)).toBeCloseTo(1000 * seconds, -3);
    await cluster.until('broker 1 leads all', () => leaders(cluster).join() === '1');
  }),
);

test('a starting broker holds back metadata until the last slice of the elections', () =>
  restarted(4100, async (cluster) => {
    const { lifecycle, publisher, ports } = cluster.node(1);
    const controller = { committedIndex: () => Promise.resolve(cluster.image().index) };
    const freshness = new MetadataFreshness({
      timers: ports.timers,
      lifecycle,
      publisher,
      controller,
    });
    await new Promise((resolve) => lifecycle.onFenced(resolve));
    expect(leaders(cluster)).toEqual([1, -1]);
    await freshness.untilFirstElections();
    expect(leaders(cluster)).toEqual([1]);
  }));
