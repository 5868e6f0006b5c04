import type { RpcChannel, InjectableIoPorts } from '@relevo/base/ports';
import { AdminService, describeTopicsRequest } from '@relevo/rpc/gen/client/admin';
import { GroupsService } from '@relevo/rpc/gen/client/groups';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import type { SimulatedClusterOptions } from '@relevo/simulation/simulated-cluster';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { outcomeOf } from '../../../server/test/gateway/plain-world.ts';

const CALL = { deadlineMs: 10_000 };

async function running(
  options: SimulatedClusterOptions,
  scenario: (
    world: SimulationWorld,
    cluster: SimulatedCluster,
    channel: RpcChannel,
  ) => Promise<void>,
): Promise<void> {
  const world = new SimulationWorld({ seed: 1, limitMs: 600_000 });
  const cluster = new SimulatedCluster(world, options);
  await world.run(async () => {
    let ports: InjectableIoPorts | undefined;
    world.process('client').boot((made) => (ports = made));
    await world.until('the client runs', () => ports !== undefined, 100);
    const channel = ports?.transport.dial(cluster.addresses[0] ?? '');
    if (channel !== undefined) await scenario(world, cluster, channel);
  });
}

const find = (channel: RpcChannel): Promise<string> =>
  outcomeOf(channel.call(GroupsService.findCoordinator, { group: 'billing' }, CALL));

const serves = (cluster: SimulatedCluster, id: number) => (): boolean =>
  cluster.node(id) !== undefined && cluster.node(id)?.unready() === undefined;

test('the state of groups gets all its replicas, or is not created yet', () =>
  running({}, async (world, cluster, channel) => {
    cluster.bootAll();
    const allServe = (): boolean => cluster.ids.every((id) => serves(cluster, id)());
    await world.until('all brokers serve', allServe, 60_000);
    await cluster.stop(2);
    expect(await find(channel)).toMatch(
      /^COORDINATOR_NOT_AVAILABLE: __consumer_offsets.*needs 3 live brokers, but there are 2 .*offsets\.topic\.replication\.factor/,
    );
    cluster.boot(2);
    await world.until('all brokers serve again', allServe, 60_000);
    let outcome = '';
    for (let attempt = 0; attempt < 100 && outcome !== 'acknowledged'; attempt++) {
      outcome = await find(channel);
      await world.sleep(20);
    }
    expect(outcome).toBe('acknowledged');
    const request = describeTopicsRequest({ topics: ['__consumer_offsets'] });
    const { topics } = await channel.call(AdminService.describeTopics, request, CALL);
    const [described] = topics;
    const partitions = described?.topic?.partitions ?? [];
    expect(partitions).toHaveLength(50);
    expect(partitions.every(({ replicas }) => replicas.length === 3)).toBe(true);
    const policy = described?.config.find(({ name }) => name === 'cleanup.policy');
    expect(policy?.value).toBe('compact');
  }));
