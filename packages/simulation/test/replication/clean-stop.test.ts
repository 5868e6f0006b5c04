/** After a clean stop, two of three brokers take writes at once, unless a log may be short. */
import { FailureDrillFixture } from '#compiled/drills/failure-drill-fixture';
import type { DrillScript } from '#compiled/drills/failure-drill-fixture';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

const MARK = '/var/lib/relevo/.kafka_cleanshutdown';

/** All three have the records. Stopping them in order leaves 2 in sync, and 1 as eligible leader. */
async function drilled(
  run: DrillScript['run'],
  settings: Record<string, string> = {},
): Promise<void> {
  const world = new SimulationWorld({ seed: 1 });
  const script: DrillScript = {
    settings,
    run: async (drill) => {
      await drill.createTopic([0, 1, 2]);
      await drill.send(3);
      await run(drill);
    },
  };
  await world.run(() => new FailureDrillFixture(world, script).run());
}

async function stop(drill: FailureDrillFixture, ...ids: number[]): Promise<void> {
  for (const id of ids) await drill.cluster.stop(id);
}

/** Starts two brokers, and tells whether a write has to wait for the third. */
async function outcomeWith(
  drill: FailureDrillFixture,
  ...ids: number[]
): Promise<'at once' | 'waits'> {
  await drill.boot(...ids);
  const readyMs = drill.world.nowMs;
  await drill.send();
  const tookMs = drill.world.nowMs - readyMs;
  expect(tookMs < 4000 || tookMs > 9000, `${tookMs} ms`).toBe(true);
  return tookMs < 4000 ? 'at once' : 'waits';
}

test.each([
  [0, 1, 2],
  [0, 2, 1],
  [1, 2, 0],
])('brokers %i and %i take writes without %i', (one, other, absent) =>
  drilled(async (drill) => {
    await stop(drill, 0, 1, 2);
    expect(drill.partition).toMatchObject({ isr: [2], elr: [1] });
    expect(await outcomeWith(drill, one, other)).toBe('at once');
    await drill.boot(absent);
    await drill.untilFullyReplicated();
  }),
);

test.each([0, 2])('they wait if broker %i has crashed', (crashed) =>
  drilled(async (drill) => {
    const end = (id: number): Promise<void> => (id === crashed ? drill.kill(id) : stop(drill, id));
    await end(0);
    await drill.untilInSync(2);
    await end(1);
    await end(2);
    expect(await outcomeWith(drill, 0, 2)).toBe('waits');
  }),
);

test('they wait if the recorded ends are damaged', () =>
  drilled(async (drill) => {
    await stop(drill, 0, 1, 2);
    drill.cluster.process(2).disk.shorten(MARK, 30);
    expect(await outcomeWith(drill, 0, 2)).toBe('waits');
  }));

test('a clean stop does not vouch for a log that was short before', () =>
  drilled(async (drill) => {
    await stop(drill, 0);
    await drill.send(3);
    await stop(drill, 1);
    await drill.kill(2);
    drill.shortenLog(2, drill.acknowledged - 2);
    await drill.boot(0, 2);
    await drill.until('the short log leads', () => drill.leads(2));
    await drill.world.sleep(2000);
    await stop(drill, 0, 2);

    await drill.boot(0, 2);
    await drill.world.sleep(6000);
    await drill.boot(1);
    await drill.untilInSync(3);
    expect(drill.cluster.ids.filter((id) => drill.hasAllAcknowledged(id))).toEqual([0, 1, 2]);
    await drill.untilFullyReplicated();
  }));
