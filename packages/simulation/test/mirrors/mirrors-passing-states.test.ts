/** The commands of mirrors wait while a leader or coordinator changes, and report what lasts. */
import { expect, test } from 'vitest';
import { mirrored } from '../stages/mirrors-stage.ts';
import type { MirrorStage } from '../stages/mirrors-stage.ts';

const EXECUTE = { execute: true };

/** Only broker 2 of the source has topic "t". */
const withLoneReplica = (run: (stage: MirrorStage) => Promise<void>) =>
  mirrored(
    async (stage) => {
      await stage.source.admin.createTopic({ topic: 't', assignment: [[2]] });
      await stage.source.write('t', 0, 5);
      await run(stage);
    },
    { sourceBrokers: 3 },
  );

/** Runs a command `afterMs` after the crash of the source's broker 2, which returns 2 s later. */
async function duringRestart({ source, world }: MirrorStage, afterMs: number, command) {
  await source.cluster.process(2).kill({ unsynced: 'keep' });
  await world.sleep(afterMs);
  const restart = world.sleep(2000).then(() => source.cluster.start([2]));
  return (await Promise.all([command(), restart]))[0];
}

test.each([0, 5000])('commands wait for a broker that has crashed %i ms before', (afterMs) =>
  withLoneReplica(async (stage) => {
    const { mirrors } = stage;
    for (const command of [
      () => stage.create(),
      () => mirrors.alter('old', stage.definition({ excludedTopics: ['debug'] })),
      () => mirrors.promote('old', { quietMs: 1 }),
      () => mirrors.switch('old', EXECUTE),
    ])
      expect(await duringRestart(stage, afterMs, command)).toMatchObject({ blockers: [] });
    expect(await stage.target.read('t')).toHaveLength(5);
  }),
);

test('no plan is blocked, and no status fails, while leaders and coordinators move', () =>
  mirrored(
    async (stage) => {
      const { source, target, mirrors, world } = stage;
      for (const topic of ['t', 'u']) await source.create(topic, {});
      await source.write('t', 0, 5);
      const to = { offsets: [{ topic: 't', partition: 0, offset: 3 }] };
      await source.admin.resetGroupOffsets({ group: 'g', to, ...EXECUTE });
      await stage.create({ topics: ['t'], refreshMs: 200 });
      await stage.untilMoment();
      const other = stage.definition({ topics: ['u'] });
      const problemsOf = ({ problems, topics }) => [...problems, topics[0].problem].filter(Boolean);
      let troubled = 0;
      for (const { cluster } of [source, target])
        for (const id of cluster.ids) {
          await cluster.process(id).kill({ unsynced: 'keep' });
          const looks = [0, 100, 300, 1000, 2000].map(async (afterMs) => {
            await world.sleep(afterMs);
            const [plan, now, settled] = await Promise.all([
              mirrors.create('other', other, { validateOnly: true }),
              mirrors.status('old'),
              mirrors.settledStatus('old'),
            ]);
            troubled += problemsOf(now).length;
            expect([...plan.blockers, ...problemsOf(settled)]).toEqual([]);
          });
          await Promise.all([...looks, world.sleep(1500).then(() => cluster.start([id]))]);
          await world.sleep(1000);
        }
      expect(troubled).toBeGreaterThan(0);
    },
    {
      sourceBrokers: 3,
      targetBrokers: 3,
      target: { 'default.replication.factor': '2', 'min.insync.replicas': '1' },
    },
  ));

test('a switch waits for the copy of a topic that is new at the source', () =>
  mirrored(async (stage) => {
    await stage.source.create('t', {});
    await stage.create();
    await stage.untilMoment();
    await stage.source.create('new', {});
    expect((await stage.mirrors.switch('old', EXECUTE)).topics).toHaveLength(2);
  }));

test('a state that does not pass is reported', () =>
  withLoneReplica(async (stage) => {
    const { source, mirrors, world } = stage;
    await stage.create();
    await source.cluster.process(2).kill({ unsynced: 'keep' });
    await world.sleep(5000);
    await expect(mirrors.switch('old')).rejects.toThrow('LEADER_NOT_AVAILABLE');
    await expect(mirrors.switch('old', { timeoutMs: 2000 })).rejects.toThrow(
      'LEADER_NOT_AVAILABLE',
    );
    expect((await mirrors.settledStatus('old')).topics[0].problem).toContain('leader');
  }));

test('a failover does not take a source for dead whose leader is just returning', () =>
  withLoneReplica(async (stage) => {
    const { source, mirrors, world } = stage;
    await stage.create();
    await stage.untilMoment();
    await source.cluster.process(2).kill({ unsynced: 'keep' });
    const restart = world.sleep(200).then(() => source.cluster.start([2]));
    await expect(mirrors.failover('old')).rejects.toThrow('still answers');
    await restart;
  }));
