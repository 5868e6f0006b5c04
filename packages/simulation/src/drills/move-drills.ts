/** Scripted failures during partition reassignments ("moves"). Broker 0 is the only controller. */
import { defined } from '@relevo/base/assert';
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { AdminService } from '@relevo/rpc/gen/client/admin';
import { MovesService, alterMovesRequest } from '@relevo/rpc/gen/client/moves';
import { assertInSimulation } from '../cluster/run.ts';
import {
  LIVENESS_TIMEOUT_MS,
  simulatedBrokerGrpcAddress,
  simulatedBrokerHost,
} from '../cluster/simulated-cluster.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import type { FailureDrillFixture, DrillScript } from './failure-drill-fixture.ts';

/** With this long session, a broker that is cut off from the controller goes on leading. */
const LONG_TIMEOUTS = { 'broker.session.timeout.ms': '20000' };
const CANCEL: readonly number[] = [];

type Move = (replicas: readonly number[], through?: number) => Promise<ErrorCode>;

export const PARTITION_MOVE_DRILLS: Readonly<Record<string, DrillScript>> = {
  'removed-and-added': { ...withMoves(removedAndAdded), settings: LONG_TIMEOUTS },
  'early-new-replica': { ...withMoves(earlyNewReplica), settings: LONG_TIMEOUTS },
  'interrupted-deletion': withMoves(interruptedDeletion),
  'late-cancel': withMoves(lateCancel),
  'late-move': withMoves(lateMove),
  'move-into-one-rack': {
    ...withMoves(moveIntoOneRack),
    booted: [0, 1],
    settings: { 'broker.rack': 'a' },
  },
  'removed-leader': { ...withMoves(removedLeader), settings: LONG_TIMEOUTS },
  'unaware-former-leader': { ...withMoves(unawareFormerLeader), settings: LONG_TIMEOUTS },
  'cancel-removes-leader': { ...withMoves(cancelRemovesLeader), settings: LONG_TIMEOUTS },
};

/** Makes a drill that can move replicas. Moves go through broker 0 by default, which is also the controller. */
function withMoves(run: (drill: FailureDrillFixture, move: Move) => Promise<void>): DrillScript {
  return {
    hasOneVoter: true,
    run: async (drill) => {
      const { transport } = await drill.world.boot('operator');
      const channels = drill.cluster.addresses.map((address) => transport.dial(address));
      await run(drill, async (replicas, through = 0) => {
        const request = alterMovesRequest({
          partitions: [{ topic: DEFAULT_WORKLOAD_TOPIC, partition: 0, replicas }],
        });
        const channel = defined(channels[through], 'the broker');
        const answer = await channel.call(MovesService.alterMoves, request, {
          deadlineMs: LIVENESS_TIMEOUT_MS,
        });
        return errorCodeFromWireNumber(answer.results[0]?.error ?? -1);
      });
    },
  };
}

/**
 * A caught-up new replica is removed, deletes its log, and is added again, while the leader is cut
 * off from the controller. The now empty replica must not get into the ISR.
 */
async function removedAndAdded(drill: FailureDrillFixture, move: Move): Promise<void> {
  const { world } = drill;
  await drill.createTopic([1]);
  let reconnectFollower = drill.cut(1, 2);
  await move([1, 2]);
  await world.sleep(200);
  const reconnectController = drill.cut(1, 0);
  reconnectFollower();
  await drill.until('the new replica has caught up', () => drill.hasAllAcknowledged(2));
  await world.sleep(200);
  reconnectFollower = drill.cut(1, 2);
  await move(CANCEL);
  await drill.until('it has deleted its log', () => !drill.hasAllAcknowledged(2));
  await move([1, 2]);
  await world.sleep(2_000);
  reconnectController();
  await world.sleep(3_000);
  reconnectFollower();
  await drill.untilFullyReplicated();
}

/** The new replica of an idle partition learns of the move before the leader does. */
async function earlyNewReplica(drill: FailureDrillFixture, move: Move): Promise<void> {
  await drill.createTopic([1]);
  const repair = drill.cut(1, 0);
  await move([1, 2]);
  await drill.world.sleep(500);
  repair();
  await drill.untilInSync(2);
}

/** A broker dies while deleting a moved replica. Before it restarts, the partition is assigned to it again. */
async function interruptedDeletion(drill: FailureDrillFixture, move: Move): Promise<void> {
  const { disk } = drill.cluster.replica(2);
  await drill.createTopic([1, 0, 2]);
  drill.hangDisk(2);
  await move([1, 0]);
  await drill.world.sleep(200);
  await drill.cluster.process(2).kill({ unsynced: 'keep' });
  disk.unhang();
  await move([1, 0, 2]);
  await drill.boot(2);
  await drill.untilFullyReplicated();
}

/** Cancelling a reassignment must fail if only one of the new replicas has all records. */
async function lateCancel(drill: FailureDrillFixture, move: Move): Promise<void> {
  await drill.createTopic([1]);
  await drill.kill(2);
  await move([0, 2]);
  await drill.untilInSync(2);
  await drill.kill(1);
  await drill.send();
  assertInSimulation(
    (await move(CANCEL)) !== 'NONE',
    'M1: a cancel has removed the only complete copy',
  );
  await drill.boot(1, 2);
  await drill.until('the move is done', () => drill.partition.replicas.length === 2);
  await drill.untilFullyReplicated();
}

/** A frozen broker reads a reassignment request only after the operator has cancelled it via another broker. */
async function lateMove(drill: FailureDrillFixture, move: Move): Promise<void> {
  const frozen = drill.cluster.process(2);
  await drill.createTopic([1]);
  frozen.pause();
  const late = Promise.allSettled([move([0], 2)]);
  await drill.world.sleep(drill.prng.integer(500, 3_000));
  await move(CANCEL);
  frozen.resume();
  await late;
  assertInSimulation(
    drill.partition.replicas.join() === '1',
    'K9: a move has started after its cancellation',
  );
  await drill.untilFullyReplicated();
}

/** A move must not leave a partition in fewer racks than `min.insync.racks`. */
async function moveIntoOneRack(drill: FailureDrillFixture, move: Move): Promise<void> {
  drill.reconfigure(2, { 'broker.rack': 'b' });
  await drill.boot(2);
  await drill.createTopic([1, 2], { 'min.insync.racks': 2 });
  await move([1, 0]);
  await drill.world.sleep(2_000);
  assertInSimulation(
    drill.partition.isr.includes(2),
    'Z2: a move has left the partition in one rack',
  );
  await drill.untilFullyReplicated();
}

/** A reassignment removes the leader while it is cut off from the controller. It must serve no stale reads. */
async function removedLeader(drill: FailureDrillFixture, move: Move): Promise<void> {
  await drill.createTopic([1, 0, 2]);
  await removeUnaware(drill, () => move([0, 2]));
}

/** While a leader is cut off from the controller, an election replaces it and a reassignment removes its replica. */
async function unawareFormerLeader(drill: FailureDrillFixture, move: Move): Promise<void> {
  await drill.createTopic([1, 0, 2]);
  const channel = (await drill.world.boot('elector')).transport.dial(simulatedBrokerGrpcAddress(0));
  await removeUnaware(drill, async () => {
    await move([0, 2, 1]);
    const election = { topic: DEFAULT_WORKLOAD_TOPIC, partitions: [] };
    await channel.call(AdminService.electPreferredLeaders, election, {
      deadlineMs: LIVENESS_TIMEOUT_MS,
    });
    await move([0, 2]);
  });
}

/** A move is cancelled when one new replica already leads, and another has not caught up. */
async function cancelRemovesLeader(drill: FailureDrillFixture, move: Move): Promise<void> {
  await drill.createTopic([0]);
  await drill.kill(2);
  await move([1, 2]);
  await drill.untilInSync(2);
  await drill.client.admin.electLeaders();
  await drill.untilLedBy(1);
  await drill.send();
  await removeUnaware(drill, () => move(CANCEL));
}

/** Cuts off the leader, broker 1, and calls `remove` to take its replica away. It must report no stale end offset. */
async function removeUnaware(
  drill: FailureDrillFixture,
  remove: () => Promise<unknown>,
): Promise<void> {
  const { world, cluster } = drill;
  const repair = world.cut(simulatedBrokerHost(1), [simulatedBrokerHost(0), 'client']);
  world.network.breakConnections('client', simulatedBrokerHost(1));
  await remove();
  const sent = drill.send();
  for (let left = 30; left > 0; left--) {
    cluster.monitor.partitions.probe(1);
    await world.sleep(100);
  }
  repair();
  await sent;
  await drill.until('the move is done', () => !drill.partition.replicas.includes(1));
  await drill.untilFullyReplicated();
}
