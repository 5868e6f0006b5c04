/** An admin change that is delayed does not take effect after its undo (K9). */
import type { Method } from '@relevo/base/ports';
import {
  CreateAclsApi,
  DeleteAclsApi,
  IncrementalAlterConfigsApi,
} from '@relevo/kafka-protocol/gen/apis';
import { AdminService as admin, createTopicRequest } from '@relevo/rpc/gen/client/admin';
import { BalancerService, MovesService, alterMovesRequest } from '@relevo/rpc/gen/client/moves';
import { QueueAdminService } from '@relevo/rpc/gen/client/queue-admin';
import { SecurityService, aclRule, alterSecurityRequest } from '@relevo/rpc/gen/client/security';
import { SIMULATED_KAFKA_LISTENER_SETTINGS } from '@relevo/simulation/kafka/kafka-clients';
import { KafkaBrokerConnection } from '@relevo/simulation/kafka/kafka-link';
import {
  simulatedBrokerGrpcAddress,
  simulatedBrokerHost,
} from '@relevo/simulation/simulated-cluster';
import { SimulationWorld } from '@relevo/simulation/world';
import { InvariantCheckedCluster } from '#compiled/cluster/checked-cluster';
import { expect, test } from 'vitest';

type Call = <Request, Response>(
  method: Method<Request, Response, 'unary'>,
  request: NoInfer<Request>,
) => Promise<Response>;

interface Stage {
  readonly world: SimulationWorld;
  readonly cluster: InvariantCheckedCluster;
  readonly through: (broker: number, deadlineMs?: number) => Call;
}

const VOTERS = [0, 1, 2];
const FORWARDER = 3;
const SPARE = 4;
const RULE = aclRule({
  principal: 'User:a',
  host: '*',
  action: 'read',
  type: 'topic',
  name: 'orders',
});

/** Makes one change of each kind, or undoes it. */
function changes(call: Call, isUndo: boolean): Promise<unknown>[] {
  const setting = (name: string, value: string) =>
    isUndo
      ? { set: new Map<string, string>(), unset: [name] }
      : { set: new Map([[name, value]]), unset: [] };
  const partitions = [{ topic: 'orders', partition: 0, replicas: isUndo ? [] : [1, 2] }];
  return [
    call(MovesService.alterMoves, alterMovesRequest({ partitions })),
    call(isUndo ? admin.addVoter : admin.removeVoter, { nodeId: 2, directoryId: '' }),
    call(BalancerService.decommissionBroker, { brokerId: SPARE, cancel: isUndo, force: false }),
    call(admin.alterTopicConfig, { topic: 'orders', ...setting('retention.ms', '1000') }),
    call(admin.alterBrokerSettings, {
      brokerId: undefined,
      validateOnly: false,
      ...setting('balancer.moves.per.broker', '1'),
    }),
    call(QueueAdminService.alterQueue, {
      group: 'jobs',
      mustExist: false,
      ...setting('share.auto.offset.reset', 'earliest'),
    }),
    // A revocation lists the rules that it has found.
    call(SecurityService.alterSecurity, alterSecurityRequest({ addAcls: isUndo ? [] : [RULE] })),
    isUndo
      ? call(admin.deleteTopic, { name: 'new', topicId: '' })
      : call(
          admin.createTopic,
          createTopicRequest({ name: 'new', partitions: 1, replicationFactor: 1 }),
        ),
  ];
}

function effectsIn(cluster: InvariantCheckedCluster): string[] {
  const { topicsByName, decommissioning, retiredDirectories, brokerSettings, groupSettings, acls } =
    cluster.image;
  const effects = {
    move: cluster.partitions('orders')[0]?.replicas.join() !== '0,1',
    voter: cluster.monitor.quorum.voters.length !== VOTERS.length,
    decommission: decommissioning.size + retiredDirectories.length > 0,
    topicSetting: topicsByName.get('orders')?.config.has('retention.ms'),
    brokerSetting: brokerSettings.size > 0,
    queueSetting: groupSettings.size > 0,
    right: acls.size > 0,
    topic: topicsByName.has('new'),
  };
  return Object.entries(effects).flatMap(([name, isThere]) => (isThere === true ? [name] : []));
}

async function staged(act: (stage: Stage) => Promise<void>): Promise<void> {
  const world = new SimulationWorld({ seed: 1 });
  const cluster = new InvariantCheckedCluster(world, {
    brokers: 5,
    voters: VOTERS,
    snapshotEntries: 5,
    settings: () => ({ ...SIMULATED_KAFKA_LISTENER_SETTINGS, 'balancer.mode': 'off' }),
    onEnded: () => undefined,
  });
  await world.run(async () => {
    await cluster.start();
    const { transport } = await world.boot('operator');
    const channels = cluster.addresses.map((address) => transport.dial(address));
    const through: Stage['through'] =
      (broker, deadlineMs = 30_000) =>
      (method, request) =>
        (channels[broker] ?? transport.dial(simulatedBrokerGrpcAddress(broker))).call(
          method,
          request,
          {
            deadlineMs,
          },
        );
    await through(FORWARDER)(
      admin.createTopic,
      createTopicRequest({ name: 'orders', assignment: [{ replicas: [0, 1] }] }),
    );
    await world.sleep(1_500);
    await act({ world, cluster, through });
  });
}

function freeze({ cluster }: Stage): () => void {
  cluster.process(FORWARDER).pause();
  return () => cluster.process(FORWARDER).resume();
}

test.each([
  { delay: 'a frozen broker', begin: freeze },
  { delay: 'a frozen broker while the controllers restart', begin: freeze, restarts: true },
  {
    delay: 'a cut between broker and controller',
    begin: ({ world }: Stage) =>
      world.cut(simulatedBrokerHost(FORWARDER), VOTERS.map(simulatedBrokerHost)),
  },
  {
    delay: 'a cut between client and broker',
    begin: ({ world }: Stage) => world.cut(simulatedBrokerHost(FORWARDER), ['operator']),
    deadlineMs: 400,
  },
])(
  'changes delayed by $delay do not follow an undo that found nothing to do',
  ({ begin, restarts, deadlineMs }) =>
    staged(async (stage) => {
      const { world, cluster, through } = stage;
      const end = begin(stage);
      const late = Promise.allSettled(changes(through(FORWARDER, deadlineMs), false));
      await world.sleep(500);
      const undone = Promise.allSettled(changes(through(0), true));
      // The answer to a revocation waits for all brokers that are not fenced.
      await world.sleep(200);
      if (restarts === true) {
        await undone;
        for (const id of VOTERS) await cluster.process(id).kill({ unsynced: 'lose' });
        await cluster.start(VOTERS);
      }
      end();
      await Promise.all([late, undone, world.sleep(3_000)]);
      expect(effectsIn(cluster)).toEqual([]);

      await Promise.all(changes(through(FORWARDER), false));
      expect(effectsIn(cluster)).toHaveLength(8);
    }),
);

const set = (call: Call, name: string, value: number): Promise<unknown> =>
  call(admin.alterTopicConfig, {
    topic: 'orders',
    set: new Map([[name, String(value)]]),
    unset: [],
  });

test('changes that are not overtaken succeed: in quick succession, at the same time, or late', () =>
  staged(async (stage) => {
    const { world, cluster, through } = stage;
    await Promise.all(cluster.ids.map((id) => set(through(id), 'retention.ms', 1000 + id)));
    for (const id of cluster.ids) await set(through(id), 'retention.ms', 2000 + id);
    await world.sleep(500);
    const thaw = freeze(stage);
    const late = set(through(FORWARDER), 'retention.ms', 3000);
    await world.sleep(2_000);
    await set(through(0), 'retention.bytes', 4000);
    thaw();
    await late;
    expect(
      Object.fromEntries(cluster.image.topicsByName.get('orders')?.config ?? []),
    ).toMatchObject({
      'retention.ms': '3000',
      'retention.bytes': '4000',
    });
  }));

const kafkaTool = async (world: SimulationWorld, broker: number): Promise<KafkaBrokerConnection> =>
  KafkaBrokerConnection.open({
    ports: await world.boot('tool'),
    address: `${simulatedBrokerHost(broker)}:9092`,
    clientId: 'tool',
    requestTimeoutMs: 30_000,
    choose: (_key, _min, max) => max,
    onWrong: (error) => expect.unreachable(String(error)),
  });

test('a request that changes no rights fences only the rules that it has searched for', () =>
  staged(async (stage) => {
    const { world, cluster, through } = stage;
    const link = await kafkaTool(world, 0);
    const thaw = freeze(stage);
    const late = ['User:a', 'User:b'].map((principal) =>
      through(FORWARDER)(
        SecurityService.alterSecurity,
        alterSecurityRequest({ addAcls: [{ ...RULE, principal }] }),
      ),
    );
    await world.sleep(500);
    const created = link.call(CreateAclsApi, { creations: [] });
    const any = { resourceTypeFilter: 1, patternTypeFilter: 1, operation: 1, permissionType: 1 };
    const filter = {
      ...any,
      resourceNameFilter: null,
      hostFilter: null,
      principalFilter: 'User:b',
    };
    const deleted = link.call(DeleteAclsApi, { filters: [filter] });
    await world.sleep(200);
    thaw();
    await Promise.all([created, deleted]);
    const outcomes = await Promise.all(late.map((one) => one.then(() => 'granted', String)));
    expect(outcomes).toEqual(['granted', expect.stringContaining('overtaken')]);
    expect([...cluster.image.acls.values()]).toMatchObject([{ principal: 'User:a' }]);
  }));

test('changes that a Kafka client sends without waiting do not overtake each other', () =>
  staged(async ({ world, cluster }) => {
    const link = await kafkaTool(world, FORWARDER);
    const heal = world.cut(simulatedBrokerHost(FORWARDER), VOTERS.map(simulatedBrokerHost));
    const codes = ['1000', '2000', '3000'].map(async (value) => {
      const configs = [{ name: 'retention.ms', configOperation: 0, value }];
      const resources = [{ resourceType: 2, resourceName: 'orders', configs }];
      const { responses } = await link.call(IncrementalAlterConfigsApi, {
        resources,
        validateOnly: false,
      });
      return responses[0]?.errorCode;
    });
    await world.sleep(500);
    heal();
    expect(await Promise.all(codes)).toEqual([0, 0, 0]);
    expect(cluster.image.topicsByName.get('orders')?.config.get('retention.ms')).toBe('3000');
  }));
