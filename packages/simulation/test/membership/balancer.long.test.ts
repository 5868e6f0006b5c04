/** The balancer in whole clusters: nobody types a command unless the test does. */
import type { ClusterImage } from '@relevo/controller/image';
import { targetReplicasOf } from '@relevo/controller/moves/moves';
import { AdminService } from '@relevo/rpc/gen/client/admin';
import { BalancerService, MovesService } from '@relevo/rpc/gen/client/moves';
import { InvariantCheckedCluster } from '#compiled/cluster/checked-cluster';
import {
  simulatedBrokerGrpcAddress,
  simulatedBrokerHost,
} from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import type { RpcChannel } from '@relevo/base/ports';
import { expect, test } from 'vitest';

const CALL = { deadlineMs: 20_000 };

interface Setup {
  readonly brokers: number;
  /** The brokers that run when the topic is created. */
  readonly first: number;
  readonly partitions?: number;
  readonly replicationFactor?: number;
  readonly settings?: Record<string, string>;
}

class Stage {
  readonly events: string[] = [];
  readonly ended: [number, unknown][] = [];
  readonly world = new SimulationWorld({ seed: 1, onLog: ({ event }) => this.events.push(event) });
  readonly cluster: InvariantCheckedCluster;
  settings: Record<string, string>;
  /** The partitions that have moved, and the most at one time. */
  readonly moved = new Set<number>();
  mostMoving = 0;
  dial!: (broker: number) => RpcChannel;

  constructor({ brokers, settings = {} }: Setup) {
    this.settings = settings;
    this.cluster = new InvariantCheckedCluster(this.world, {
      brokers,
      voters: [0, 1, 2],
      settings: () => ({ 'process.roles': 'broker,controller', ...this.settings }),
      components: () => [{ name: 'moves', imageChanged: (_, image) => this.#watch(image) }],
      onEnded: (id, reason) => void this.ended.push([id, reason]),
    });
  }

  #watch(image: ClusterImage): void {
    const partitions = image.topicsByName.get('orders')?.partitions ?? [];
    const moving = [...partitions.keys()].filter((at) => partitions[at]?.move !== undefined);
    for (const partition of moving) this.moved.add(partition);
    this.mostMoving = Math.max(this.mostMoving, moving.length);
  }

  get image(): ClusterImage {
    return this.cluster.image;
  }

  /** By broker id. */
  count(what: 'replicas' | 'isr' | 'leader'): number[] {
    const all = this.cluster.partitions('orders').flatMap((partition) => [partition[what]].flat());
    return this.cluster.ids.map((id) => all.filter((one) => one === id).length);
  }

  until(what: 'replicas' | 'isr' | 'leader', counts: readonly number[]): Promise<void> {
    const isThere = (): boolean => this.count(what).join() === counts.join();
    return this.cluster.until(() => (isThere() ? [] : [`${what}: ${this.count(what).join()}`]));
  }

  kill(id: number): Promise<void> {
    return this.cluster.process(id).kill({ unsynced: 'keep' });
  }

  rebalance(through: number, more: object = {}) {
    const request = { execute: false, bytesPerSecond: 0, cancel: false, ...more };
    return this.dial(through).call(BalancerService.rebalance, request, CALL);
  }

  decommission(through: number, brokerId: number, cancel = false) {
    const request = { brokerId, cancel, force: false };
    return this.dial(through).call(BalancerService.decommissionBroker, request, CALL);
  }

  /** Each partition has one record, of 1 to 4 KB. */
  async expectRecords(through: number): Promise<void> {
    const relevo = await bootSimulatedClient(this.world, 'reader', [
      simulatedBrokerGrpcAddress(through),
    ]);
    const consumer = relevo.consumer({ topics: ['orders'], from: 'earliest' });
    const seen = new Set<number>();
    for await (const { partition } of consumer) {
      if (seen.add(partition).size === this.cluster.partitions('orders').length) break;
    }
    await relevo.close();
  }
}

const sizeOf = (partition: number): number => 1000 * (1 + ((partition * 7) % 4));

async function staged(setup: Setup, act: (stage: Stage) => Promise<void>): Promise<void> {
  const stage = new Stage(setup);
  const { world, cluster } = stage;
  const { first, partitions = 12, replicationFactor = 3 } = setup;
  await world.run(async () => {
    await cluster.start(cluster.ids.slice(0, first));
    const { transport } = await world.boot('operator');
    stage.dial = (broker) => transport.dial(simulatedBrokerGrpcAddress(broker));
    const relevo = await bootSimulatedClient(world, 'client', cluster.addresses.slice(0, first));
    await relevo.admin.createTopic({ topic: 'orders', partitions, replicationFactor });
    const producer = relevo.producer();
    await Promise.all(
      Array.from({ length: partitions }, (_, partition) =>
        producer.send({ topic: 'orders', partition, value: 'x'.repeat(sizeOf(partition)) }),
      ),
    );
    await relevo.close();
    await act(stage);
  });
}

test('a new broker gets its share with the fewest moves, a few at a time; a restart then moves nothing', async () => {
  const settings = { 'balancer.moves.per.broker': '2' };
  await staged({ brokers: 4, first: 3, partitions: 24, settings }, async (stage) => {
    const { cluster, world } = stage;
    await cluster.start([3]);
    await stage.until('leader', [6, 6, 6, 6]);
    await world.sleep(3000);
    expect(stage.count('isr')).toEqual([18, 18, 18, 18]);
    expect([stage.moved.size, stage.mostMoving]).toEqual([18, 2]);
    const bytes = cluster.ids.map((id) =>
      cluster
        .partitions('orders')
        .reduce((sum, { isr }, at) => sum + (isr.some((one) => one === id) ? sizeOf(at) : 0), 0),
    );
    expect(Math.max(...bytes)).toBeLessThanOrEqual(1.1 * Math.min(...bytes));
    expect(stage.image.balancer.rebalance).toBe('none');

    const before = cluster.partitions('orders').map(({ replicas }) => replicas);
    await cluster.stop(3);
    await world.sleep(7000);
    await cluster.start([3]);
    await world.sleep(7000);
    expect(cluster.partitions('orders').map(({ replicas }) => replicas)).toEqual(before);
  });
});

const DELAY = { 'balancer.lost.broker.delay.ms': '10000' };

test('one of four brokers is killed for good: after the delay, every partition has three in-sync replicas', async () => {
  await staged({ brokers: 4, first: 4, settings: DELAY }, async (stage) => {
    await stage.kill(stage.cluster.controller);
    const live = stage.cluster.ids.filter((id) => stage.cluster.process(id).alive);
    await stage.world.sleep(9000);
    expect(stage.count('replicas')).toEqual([9, 9, 9, 9]);
    const whole = stage.cluster.ids.map((id) => (live.includes(id) ? 12 : 0));
    await stage.until('replicas', whole);
    expect(stage.count('isr')).toEqual(whole);
    await stage.expectRecords(3);
  });
});

test('nothing is rebuilt while many brokers are away, nor at once when one of them returns', async () => {
  await staged({ brokers: 5, first: 5, partitions: 10, settings: DELAY }, async (stage) => {
    await Promise.all([stage.kill(3), stage.kill(4)]);
    await stage.world.sleep(11_000);
    expect((await stage.rebalance(0)).notes.join()).toContain('broker 4 is away');
    await stage.cluster.start([3]);
    await stage.world.sleep(8000);
    expect(stage.count('replicas')).toEqual([6, 6, 6, 6, 6]);
    await stage.cluster.until(() => (stage.count('replicas')[4] === 0 ? [] : ['4 has replicas']));
  });
});

test('a balancer that only suggests moves nothing; an executed rebalance goes on under the next controller', async () => {
  const settings = { 'balancer.mode': 'suggest', 'balancer.moves.per.broker': '1' };
  await staged({ brokers: 4, first: 3, settings }, async (stage) => {
    const { cluster, world } = stage;
    await cluster.start([3]);
    await world.until(
      'it suggests',
      () => stage.events.includes('the balancer suggests moves'),
      30_000,
    );
    const plan = await stage.rebalance(3);
    expect(plan.notes).toEqual([
      'balancer.mode is suggest, so these moves do not start by themselves',
    ]);
    expect(plan.moves.filter(({ bytes }) => bytes > 0)).toHaveLength(9);
    expect(stage.count('replicas')).toEqual([12, 12, 12, 0]);

    await stage.rebalance(3, { execute: true });
    await world.until('a move has begun', () => stage.count('replicas')[3] === 1, 5000);
    const { controller } = cluster;
    await stage.kill(controller);
    await world.sleep(3000);
    expect(stage.count('replicas')[3]).toBeLessThan(9);
    await cluster.start([controller]);
    await stage.until('replicas', [9, 9, 9, 9]);
    await stage.until('leader', [3, 3, 3, 3]);
    await stage.expectRecords(3);
  });
});

test('3 → 6 → 3 brokers, with none of the first three; one of them is dead, and the mode is off', async () => {
  await staged({ brokers: 6, first: 3, settings: { 'balancer.mode': 'off' } }, async (stage) => {
    const { cluster, world } = stage;
    await cluster.start([3, 4, 5]);
    await world.sleep(3000);
    await stage.kill(1);
    await Promise.all([0, 1, 2].map((id) => stage.decommission(4, id)));
    await expect(stage.decommission(4, 5)).rejects.toThrow('has replication factor 3');
    const left = (): string => [...stage.image.brokers.keys()].sort((a, b) => a - b).join();
    await cluster.until(() => (left() === '3,4,5' && stage.ended.length === 2 ? [] : [left()]));
    expect(stage.count('isr')).toEqual([0, 0, 0, 12, 12, 12]);
    expect(
      cluster
        .node(4)
        ?.quorum()
        ?.voters.map(({ id }) => id)
        .sort((a, b) => a - b),
    ).toEqual([3, 4, 5]);
    for (const id of [0, 2]) await cluster.stop(id);
    await stage.until('leader', [0, 0, 0, 4, 4, 4]);
    await stage.expectRecords(4);
    expect((await stage.decommission(4, 0)).notes).toEqual([
      'broker 0 has already been decommissioned',
    ]);

    // Neither the broker that has heard of it nor the one that was dead comes back; an empty directory does.
    stage.settings = {
      'balancer.mode': 'off',
      'controller.quorum.bootstrap.servers': simulatedBrokerGrpcAddress(4),
    };
    cluster.voters = [3, 4, 5];
    for (const id of [0, 1]) cluster.reconfigure(id);
    for (const id of [0, 1]) cluster.boot(id);
    await world.until('both have ended', () => stage.ended.length === 4, 30_000);
    for (const [, reason] of stage.ended) expect(reason).toMatchObject({ kind: 'decommissioned' });
    expect(left()).toBe('3,4,5');
    await cluster.stop(0);
    cluster.wipe(0);
    await cluster.start([0]);
    expect(left()).toBe('0,3,4,5');
  });
});

test('a move whose target is lost gets another one; a decommission can be cancelled', async () => {
  const settings = { ...DELAY, 'balancer.mode': 'off' };
  await staged({ brokers: 6, first: 4, settings }, async (stage) => {
    const { cluster, world } = stage;
    await cluster.start([4, 5]);
    await world.sleep(2000);
    await stage.decommission(0, 5);
    await stage.decommission(0, 5, true);
    cluster.process(4).pause();
    await stage.decommission(0, 3);
    await world.sleep(5000);
    expect(stage.count('replicas')[4]).toBeGreaterThan(0);
    const { decommissions } = await stage
      .dial(0)
      .call(MovesService.listMoves, { topics: [] }, CALL);
    expect(decommissions).toMatchObject([{ brokerId: 3 }]);
    await cluster.until(() => (stage.image.brokers.size === 5 ? [] : ['3 is registered']));
    expect(stage.ended.map(([id]) => id)).not.toContain(5);
    expect(cluster.partitions('orders').map(({ isr }) => isr.length)).toEqual(Array(12).fill(3));
  });
});

test('a rebalance that is executed again gives its limit to the moves that run', async () => {
  await staged({ brokers: 4, first: 3 }, async (stage) => {
    await stage.cluster.start([3]);
    await stage.rebalance(0, { execute: true, bytesPerSecond: 1 });
    await stage.until('replicas', [12, 12, 12, 9]);
    await stage.rebalance(0, { execute: true, bytesPerSecond: 1e6 });
    await stage.until('replicas', [9, 9, 9, 9]);
  });
});

test('a slow rebalance does not hold up the rebuilding of a lost broker', async () => {
  const settings = { ...DELAY, 'balancer.moves.per.broker': '1' };
  await staged({ brokers: 5, first: 4, settings }, async (stage) => {
    await stage.cluster.start([4]);
    await stage.rebalance(0, { execute: true, bytesPerSecond: 1 });
    await stage.world.until('a move has begun', () => stage.count('replicas')[4] === 1, 5000);
    await stage.kill(3);
    await stage.world.until('3 is empty', () => stage.count('replicas')[3] === 0, 30_000);
    for (const { isr } of stage.cluster.partitions('orders')) expect(isr).toHaveLength(3);
  });
});

test('a cancelled decommission does not cancel a change of the replication factor', async () => {
  await staged({ brokers: 5, first: 5 }, async (stage) => {
    const change = { topic: 'orders', replicationFactor: 4, force: false, bytesPerSecond: 1 };
    await stage.dial(0).call(MovesService.setReplicationFactor, change, CALL);
    await stage.decommission(0, 4);
    await stage.world.sleep(2000);
    await stage.decommission(0, 4, true);
    await stage.world.sleep(500);
    const factors = stage.cluster.partitions('orders').map((one) => targetReplicasOf(one).length);
    expect(factors).toEqual(Array(12).fill(4));
  });
});

test('bad input changes nothing; can-stop names what would become unavailable', async () => {
  await staged({ brokers: 3, first: 3, partitions: 30 }, async (stage) => {
    const canStop = (brokerId: number) =>
      stage.dial(0).call(BalancerService.canStop, { brokerId }, CALL);
    const { topicsById, decommissioning, balancer } = stage.image;
    const unknown = {
      code: 'BROKER_ID_NOT_REGISTERED',
      message: expect.stringContaining('0, 1, 2'),
    };
    await expect(stage.decommission(0, 7)).rejects.toMatchObject(unknown);
    await expect(canStop(7)).rejects.toMatchObject(unknown);
    await expect(stage.decommission(0, -1)).rejects.toThrow('-1 is not a broker id');
    await expect(stage.decommission(0, 2)).rejects.toThrow('add a broker, or lower the factor');
    await expect(stage.rebalance(0, { execute: true, bytesPerSecond: -1 })).rejects.toThrow(
      'not a valid limit',
    );
    expect(await stage.rebalance(0, { execute: true })).toMatchObject({ moves: [], notes: [] });
    expect(stage.image).toMatchObject({ topicsById, decommissioning, balancer });

    expect(await canStop(1)).toEqual({ canStop: true, reasons: [] });
    await stage.cluster.stop(2);
    await stage.world.sleep(2000);
    expect(await canStop(2)).toEqual({ canStop: true, reasons: [] });
    const { reasons } = await canStop(1);
    expect(reasons).toHaveLength(20);
    expect([reasons[0], reasons[1], reasons[19]]).toEqual([
      'the controllers would lose their majority: 1 of 3 would be up',
      'orders-0 would refuse writes with acks=all: 1 in sync, and min.insync.replicas is 2',
      'and 12 more',
    ]);
  });
});

test.each([
  { roles: 'broker,controller', isGivenUp: false, voters: [0, 1, 3] },
  { roles: 'controller', isGivenUp: false, voters: [0, 1, 3] },
  { roles: 'broker,controller', isGivenUp: true, voters: [0, 1] },
])(
  'a decommission says that it shrinks the quorum; a later $roles gets the vote, unless it is given up: $isGivenUp',
  async ({ roles, isGivenUp, voters }) => {
    await staged({ brokers: 4, first: 3, partitions: 2, replicationFactor: 2 }, async (stage) => {
      const { cluster, world } = stage;
      const describe = () => stage.dial(0).call(AdminService.describeCluster, {}, CALL);
      const { notes } = await stage
        .dial(0)
        .call(BalancerService.planDecommission, { brokerId: 2, force: false }, CALL);
      expect(notes.join()).toContain('the quorum shrinks from 3 to 2 voters');
      expect(stage.image.decommissioning.size).toBe(0);
      expect((await stage.decommission(0, 2)).notes).toEqual(notes);
      await world.until('it has left', () => stage.ended.length === 1, 30_000);
      for (const id of [2, 1, 0]) await stage.kill(id);
      await cluster.start([0, 1]);
      expect((await describe()).vacantVotes).toEqual([2]);

      if (isGivenUp)
        await stage.dial(0).call(AdminService.removeVoter, { nodeId: 2, directoryId: '' }, CALL);
      stage.settings = { 'process.roles': roles };
      cluster.reconfigure(3);
      cluster.boot(3);
      await world.sleep(4000);
      expect(await describe()).toMatchObject({
        voters: voters.map((id) => ({ id })),
        vacantVotes: [],
      });
    });
  },
);

test('partitions that wait for a broker that is down for good go on without it, as the errors advise', async () => {
  await staged(
    {
      brokers: 5,
      first: 5,
      partitions: 1,
      replicationFactor: 1,
      settings: { 'balancer.mode': 'off' },
    },
    async (stage) => {
      const { cluster, world } = stage;
      const [follower, dead, leader] = [(cluster.controller + 1) % 3, 3, 4];
      const relevo = await bootSimulatedClient(world, 'writer', cluster.addresses);
      const { admin } = relevo;
      const producer = relevo.producer();
      const topics = {
        lone: [dead],
        leaderless: [dead, follower],
        refusing: [follower, leader, dead],
      };
      const isrOf = (topic: string) => cluster.partitions(topic)[0]?.isr.join();
      await admin.deleteTopic('orders');
      for (const [topic, replicas] of Object.entries(topics)) {
        const config = { 'min.insync.replicas': topic === 'refusing' ? 2 : 1 };
        await admin.createTopic({ topic, assignment: [replicas], config });
        await producer.send({ topic, value: 'before' });
      }
      const repair = world.cut(
        simulatedBrokerHost(follower),
        [leader, dead].map(simulatedBrokerHost),
      );
      await relevo.producer({ acks: 'leader' }).send({ topic: 'refusing', value: 'not copied' });
      await stage.kill(follower);
      for (const other of [leader, dead])
        world.network.breakConnections(simulatedBrokerHost(follower), simulatedBrokerHost(other));
      repair();
      await world.until('the follower has left', () => isrOf('leaderless') === '3', 10_000);
      await stage.kill(dead);
      await world.until('the leader is alone', () => isrOf('refusing') === '4', 10_000);
      await stage.kill(leader);
      await cluster.start([leader, follower]);
      await world.until(
        'it refuses writes',
        () => stage.events.some((event) => event.startsWith('refusing writes')),
        30_000,
      );

      await expect(admin.brokers.decommission(dead)).rejects.toThrow(
        'set unclean.leader.election.enable on the topic, and move the partition',
      );
      for (const topic of Object.keys(topics))
        await admin.alterTopicConfig({ topic, set: { 'unclean.leader.election.enable': true } });
      await admin.moves.start({
        partitions: [{ topic: 'lone', partition: 0, replicas: [leader] }],
      });
      await admin.brokers.decommission(dead);
      await admin.brokers.waitUntilRemoved(dead, { timeoutMs: 30_000 });
      const after = await Promise.all(
        Object.keys(topics).map((topic) => producer.send({ topic, value: 'after' })),
      );
      expect(after.map(({ offset }) => offset)).toEqual([0, 1, 1]);
    },
  );
});
