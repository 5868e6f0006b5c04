/** A second machine starts with the id of a node, an empty disk and an address of its own. No other node is reconfigured. */
import { defined } from '@relevo/base/assert';
import { errorMessageOf } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import { METADATA_VERSION } from '@relevo/controller/cluster/features';
import { SimulatedCluster } from '#compiled/cluster/simulated-cluster';
import type { SimulatedClusterOptions } from '#compiled/cluster/simulated-cluster';
import { bootSimulatedClient } from '#compiled/workloads/workload';
import { SimulationWorld } from '#compiled/world/simulation-world';
import { expect, test } from 'vitest';

const ID = 2;
const OLD = 'broker-2:9093';
const NEW = 'new-0:9093';

async function stage(
  world: SimulationWorld,
  options: SimulatedClusterOptions,
  own: Record<string, string> = {},
) {
  const exits: string[] = [];
  const ending = (machines: () => SimulatedCluster) => (id: number, reason: unknown) => {
    exits.push(`${machines().hostOf(id)}: ${errorMessageOf(reason)}`);
    void machines().process(id).kill({ unsynced: 'keep' });
  };
  const cluster: SimulatedCluster = new SimulatedCluster(world, {
    ...options,
    onEnded: ending(() => cluster),
  });
  const machine: SimulatedCluster = new SimulatedCluster(world, {
    ...options,
    name: 'new',
    brokers: 1,
    onEnded: ending(() => machine),
    settings: () => ({
      'cluster.id': 'simulated',
      'node.id': `${ID}`,
      'process.roles': cluster.config(ID)['process.roles'].join(),
      'controller.quorum.voters': cluster.voters.map((id) => `${id}@broker-${id}:9093`).join(),
      ...own,
    }),
  });
  await cluster.start();
  const client = await bootSimulatedClient(world, 'client', cluster.addresses);
  await client.admin.createTopic({ topic: 'orders', assignment: [[ID, 0, 1]] });
  const producer = client.producer();
  const send = (topic = 'orders') =>
    world.within('a record is acknowledged', 60_000, producer.send({ topic, value: 'a' }));
  await send();
  const image = () => defined(cluster.parts(0), 'broker 0').image();
  const partition = (topic = 'orders') => image().topicsByName.get(topic)?.partitions[0];
  const voter = () =>
    cluster
      .node(0)
      ?.quorum()
      ?.voters.find(({ id }) => id === ID);
  const until = (what: string, holds: () => boolean) => world.until(what, holds, 60_000);
  const untilWhole = (address: string) =>
    until(`node ${ID} votes and is in sync at ${address}`, () => {
      const votes = !cluster.voters.includes(ID) || voter()?.address === address;
      const isThere = image().brokers.get(brokerId(ID))?.peerAddress === address;
      return votes && isThere && partition()?.isr.length === 3;
    });
  const kill = (id: number) => cluster.process(id).kill({ unsynced: 'lose' });
  const replace = async () => {
    await kill(ID);
    await machine.start();
    await untilWhole(NEW);
  };
  return {
    cluster,
    machine,
    client,
    exits,
    send,
    partition,
    voter,
    until,
    untilWhole,
    kill,
    replace,
  };
}

function play(
  script: (it: Awaited<ReturnType<typeof stage>> & { world: SimulationWorld }) => Promise<void>,
  options: SimulatedClusterOptions = {},
  own: Record<string, string> = {},
): Promise<void> {
  const world = new SimulationWorld({ seed: 1, limitMs: 600_000 });
  return world.run(async () => script({ ...(await stage(world, options, own)), world }));
}

test('a broker without a vote is replaced, and the old machine is refused when it returns', () =>
  play(
    async ({ cluster, exits, replace, until, untilWhole }) => {
      await replace();
      cluster.boot(ID);
      await until('the old machine exits', () => exits.length > 0);
      expect(exits).toEqual([
        expect.stringContaining(`broker-2: another broker with id 2 is alive at ${NEW}`),
      ]);
      await untilWhole(NEW);
    },
    { voters: [0] },
  ));

test('the vote of a replaced voter counts, and the old machine does not get it back', () =>
  play(async ({ cluster, exits, replace, voter, until, kill, send }) => {
    const before = voter();
    await replace();
    const after = voter();
    expect(after?.directoryId).not.toBe(before?.directoryId);
    cluster.boot(ID);
    await until('the old machine exits', () => exits.length > 0);
    expect(exits).toEqual([
      expect.stringContaining(`broker-2: another broker with id 2 is alive at ${NEW}`),
    ]);
    expect(voter()?.directoryId).toBe(after?.directoryId);
    await kill(1);
    await kill(0);
    await cluster.start([0]);
    expect(await send()).toMatchObject({ offset: 1 });
  }));

test.each(['leader', 'follower'])(
  'a controller with the id of a running %s gets no vote, and is told why',
  (old) =>
    play(
      async ({ world, cluster, machine, voter, until, kill }) => {
        const leader = () => cluster.node(0)?.quorum()?.controllerId ?? -1;
        while ((leader() === ID) !== (old === 'leader')) {
          const id = leader();
          await kill(id);
          await cluster.start([id]);
        }
        const before = voter();
        machine.boot(0);
        const why = `another node 2 is running at ${OLD}: stop it, or give this one another node.id`;
        await until('it is told', () => machine.node(0)?.unready()?.endsWith(why) === true);
        await world.sleep(5000);
        expect(voter()).toMatchObject({ directoryId: before?.directoryId, address: OLD });
      },
      {},
      { 'process.roles': 'controller' },
    ),
);

test('a machine that got the id by mistake leads nothing that it lacks, and the right one returns with its records', () =>
  play(async ({ cluster, machine, client, replace, partition, untilWhole, send }) => {
    await client.admin.createTopic({ topic: 'solo', assignment: [[ID]] });
    await send('solo');
    await replace();
    expect(partition('solo')).toMatchObject({ leader: -1, isr: [] });
    await machine.process(0).kill({ unsynced: 'keep' });
    await cluster.start([ID]);
    await untilWhole(OLD);
    await client.admin.alterTopicConfig({
      topic: 'solo',
      set: { 'unclean.leader.election.enable': true },
    });
    expect(await send('solo')).toMatchObject({ offset: 1 });
  }));

test('a machine that the others cannot reach takes no vote away, and says what to correct', () =>
  play(
    async ({ world, machine, voter, kill, until }) => {
      await kill(ID);
      machine.boot(0);
      const why = 'cannot reach node 2 at new-0:1: correct its advertised.grpc';
      await until('it is told', () => machine.node(0)?.unready()?.includes(why) === true);
      await world.sleep(5000);
      expect(voter()?.address).toBe(OLD);
    },
    {},
    { 'advertised.grpc': 'new-0:1' },
  ));

test('before all nodes can follow a relocation, it says what admits it, and that works', () => {
  const features = new Map([[METADATA_VERSION, { min: 0, max: 22 }]]);
  const settings: Record<string, string> = {};
  return play(
    async ({ world, cluster, machine, kill, untilWhole }) => {
      await kill(ID);
      machine.boot(0);
      const advice = `put 2@${NEW} into controller.quorum.voters of all nodes`;
      await world.untilLogged(({ fields }) => String(fields['hint']).includes(advice), 60_000);
      expect(machine.node(0)?.unready()).toContain(advice);
      settings['controller.quorum.voters'] = `0@broker-0:9093,1@broker-1:9093,2@${NEW}`;
      for (const id of [0, 1]) {
        await kill(id);
        cluster.reconfigure(id);
        await cluster.start([id]);
      }
      await untilWhole(NEW);
    },
    { startOptions: () => ({ features }), settings: () => settings },
  );
});

test('a voter that was cut off during the replacement follows the new machine as the leader', () =>
  play(
    async ({ world, cluster, machine, kill, replace, until }) => {
      const leaderOf = (id: number) => cluster.node(id)?.quorum()?.controllerId;
      const rest = [0, 1, 3];
      await world.sleep(2000);
      const repair = cluster.isolate(4, { out: true, into: true }, ['new-0']);
      await replace();
      while (machine.node(0)?.quorum()?.controllerId !== ID) {
        const leader = rest.find((id) => leaderOf(id) === id);
        if (leader === undefined) await world.sleep(500);
        else {
          await kill(leader);
          await cluster.start([leader]);
        }
      }
      repair();
      const addressAt4 = () =>
        cluster
          .node(4)
          ?.quorum()
          ?.voters.find(({ id }) => id === ID)?.address;
      await until('it knows the address', () => addressAt4() === NEW && cluster.serves(4));
    },
    { brokers: 5 },
  ));
