/** Drills of group coordinators, with members of the classic protocol. */
import { assertInSimulation } from '../cluster/run.ts';
import {
  SIMULATED_KAFKA_LISTENER_SETTINGS,
  SimulatedKafkaClientFactory,
} from '../workloads/kafka/simulated-kafka-client-factory.ts';
import { SimulatedKafkaGroupMembership } from '../workloads/kafka/simulated-kafka-group-membership.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import type { FailureDrillFixture, DrillScript } from './failure-drill-fixture.ts';

const OFFSETS = '__consumer_offsets';
const SETTINGS = {
  ...SIMULATED_KAFKA_LISTENER_SETTINGS,
  'offsets.topic.num.partitions': '1',
  'group.initial.rebalance.delay.ms': '500',
};

export const GROUP_DRILLS: Readonly<Record<string, DrillScript>> = {
  'unaware-coordinator': { settings: SETTINGS, run: unawareCoordinator },
  'late-rebalance': {
    settings: {
      ...SETTINGS,
      'broker.session.timeout.ms': '1000',
      'group.initial.rebalance.delay.ms': '1500',
    },
    run: lateRebalance,
  },
  'unwritten-assignment': {
    settings: { ...SETTINGS, 'min.insync.replicas': '3' },
    run: unwrittenAssignment,
  },
};

/** Two clients of one group that know its coordinator. The group has committed offset 1. */
async function connectTwo(
  drill: FailureDrillFixture,
): Promise<readonly [SimulatedKafkaGroupMembership, SimulatedKafkaGroupMembership]> {
  await drill.createTopic([0, 1, 2]);
  const clients = await SimulatedKafkaClientFactory.start(drill.world);
  const connect = async (name: string): Promise<SimulatedKafkaGroupMembership> => {
    const timeouts = { sessionTimeoutMs: 10_000, rebalanceTimeoutMs: 10_000 };
    const client = clients.connect(name, { requestTimeoutsMs: [5_000] });
    const group = new SimulatedKafkaGroupMembership(client, {
      group: 'billing',
      topic: DEFAULT_WORKLOAD_TOPIC,
      ...timeouts,
    });
    await commit(drill, group, 1);
    return group;
  };
  return [await connect('one'), await connect('other')];
}

function commit(
  drill: FailureDrillFixture,
  group: SimulatedKafkaGroupMembership,
  offset: number,
): Promise<void> {
  const repeat = async (): Promise<void> => {
    while ((await group.commit(new Map([[0, offset]]))).length === 0) await drill.world.sleep(100);
  };
  return drill.within(`offset ${offset} is committed`, repeat());
}

/** A group coordinator with a full disk is replaced, but cannot store that news. It must return no stale offset. */
async function unawareCoordinator(drill: FailureDrillFixture): Promise<void> {
  const [one, other] = await connectTwo(drill);
  const old = drill.partitionOf(OFFSETS).leader;
  const { disk } = drill.cluster.process(old);
  drill.world.note('fault', `broker-${old}`, 'the disk is full');
  disk.capacityBytes = disk.usedBytes;
  await commit(drill, other, 2);
  const offsets = await one.committed([0]);
  assertInSimulation(
    offsets?.get(0) !== 1,
    'P7: a replaced coordinator has returned an old offset',
  );
}

/** A group coordinator is isolated while a rebalance is due to end. The rebalance must end once it is reconnected. */
async function lateRebalance(drill: FailureDrillFixture): Promise<void> {
  const [member] = await connectTwo(drill);
  const join = async (): Promise<void> => {
    while ((await member.join()) === undefined) await drill.world.sleep(10);
  };
  const joined = join();
  await drill.world.sleep(200);
  // Cut all links between the brokers, so that no controller can replace the isolated coordinator.
  const cuts = drill.cluster.ids.map((id) => drill.cut(id, (id + 1) % 3));
  await drill.world.sleep(8_000);
  for (const repair of cuts) repair();
  await drill.within('the rebalance ends', joined);
}

/** A coordinator that cannot store an assignment must not hand it out: its successor would not know it (G1). */
async function unwrittenAssignment(drill: FailureDrillFixture): Promise<void> {
  const members = await connectTwo(drill);
  await drill.kill((drill.partitionOf(OFFSETS).leader + 1) % 3);
  await drill.until('it is out of sync', () => drill.partitionOf(OFFSETS).isr.length < 3);
  const join = async (member: SimulatedKafkaGroupMembership): Promise<void> => {
    for (let attempt = 0; attempt < 3; attempt++)
      assertInSimulation(
        (await member.join()) === undefined,
        'G1: a member got an unwritten assignment',
      );
  };
  await Promise.all(members.map(join));
}
