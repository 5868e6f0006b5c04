import { expect, test } from 'vitest';
import { historySeeds } from '../../../../test/lib/history-seeds.ts';
import { numbers } from '../stages/archive-stage.ts';
import { commit, offsetsHistory, offsetsOf, topic } from './mirror-offsets-history.ts';
import { mirrored } from '../stages/mirrors-stage.ts';

test.for(historySeeds(10))('group offsets match the model with seed %i', (seed) =>
  offsetsHistory(seed),
);

test('thousands of groups are copied, and then cause no writes', () =>
  mirrored(async (stage) => {
    const { source, target, world } = stage;
    await source.create(topic, {});
    for (const hundred of numbers(0, 30))
      await Promise.all(numbers(0, 100).map((at) => commit(source, `group-${hundred}-${at}`, 0)));
    await stage.create();
    await world.sleep(10_000);
    expect((await target.admin.listGroups()).groups).toHaveLength(3000);
    expect(await target.offset('__consumer_offsets', 'latest')).toBe(3000);
  }));

test('offsets outlast a long pause, and only temporary ones expire a retention time after the failover', () =>
  mirrored(
    async (stage) => {
      const { source, target, world, mirrors } = stage;
      await source.create(topic, {});
      await commit(source, 'billing', 0);
      await commit(source, 'cache', 0, true);
      await stage.create();
      await world.sleep(3000);
      await mirrors.pause('old');
      await world.sleep(90_000);
      await mirrors.failover('old', { force: true });
      await world.sleep(55_000);
      expect(await offsetsOf(target)).toEqual({ billing: 0, cache: 0 });
      await world.sleep(10_000);
      expect(await offsetsOf(target)).toEqual({ billing: 0 });
    },
    { target: { 'offsets.retention.minutes': '1', 'offsets.retention.check.interval.ms': '1000' } },
  ));
