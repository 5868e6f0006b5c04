/** Writes with acks=1 and acks=all to a topic that may have unclean elections, and checks which records get lost. */
import { RelevoError } from '@relevo/client';
import type { Producer } from '@relevo/client';
import { checkRecordLosses, isLostInUncleanElection } from '../checkers/losses.ts';
import type { SendCheckedForLoss } from '../checkers/losses.ts';
import { compareReplicas } from '../checkers/replica-checker.ts';
import { assertInSimulation, failOnAnomalies } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { RewindingReader } from '../workloads/rewinding-reader.ts';
import { repeatUntilStopped } from '../workloads/rig.ts';
import type { SwarmContext } from './steps/step-context.ts';
import { isDataDamageStep } from './swarm-plan.ts';

export const UNCLEAN_ELECTION_TOPIC = 'lossy';

export async function startUncleanElectionWorkload(
  swarm: SwarmContext,
): Promise<() => Promise<void>> {
  const { world, plan, cluster, client } = swarm;
  const prng = world.prng.split('lossy');
  // No unclean elections in runs with disk damage, which could hit the only remaining copy.
  const hasDamage = plan.steps.some(({ kind }) => isDataDamageStep(kind));
  const isUnclean = !hasDamage && plan.steps.some(({ kind }) => kind === 'uncleanElection');
  const { topicId } = await client.admin.createTopic({
    topic: UNCLEAN_ELECTION_TOPIC,
    partitions: 1,
    replicationFactor: prng.pick([2, 2, 3]),
    config: {
      'unclean.leader.election.enable': isUnclean,
      'min.insync.replicas': hasDamage ? 2 : prng.pick([1, 1, 1, 2]),
      // Accept timestamps in the future, because faults make the wall clocks jump.
      'message.timestamp.after.max.ms': Number.MAX_SAFE_INTEGER,
    },
  });
  const at = { topicId, partition: 0 };
  const { partitions: checker } = cluster.monitor;
  const reader = new RewindingReader(swarm, UNCLEAN_ELECTION_TOPIC, prng);
  const sends: SendCheckedForLoss[] = [];
  const unsettled: Promise<void>[] = [];
  const send = async (producer: Producer, acks: SendCheckedForLoss['acks']): Promise<void> => {
    const sent: SendCheckedForLoss = { value: `${acks}-${sends.length}`, acks, outcome: 'pending' };
    sends.push(sent);
    try {
      const receipt = await producer.send({ topic: UNCLEAN_ELECTION_TOPIC, value: sent.value });
      Object.assign(sent, { outcome: 'acknowledged', receipt });
      world.note('ack', acks, `${sent.value} at ${UNCLEAN_ELECTION_TOPIC}-0@${receipt.offset}`);
      const isKnown =
        checker.isCommitted(at, receipt.offset) ||
        isLostInUncleanElection(checker.uncleanElections(at), receipt);
      assertInSimulation(
        acks === 'leader' || isKnown,
        `P6: "${sent.value}" is acknowledged, but not committed`,
      );
    } catch (error) {
      if (!(error instanceof RelevoError)) throw error;
      sent.outcome = error.outcomeUnknown ? 'unknown' : 'failed';
      world.note('send', acks, `${sent.value} ${sent.outcome}: ${error.code}`);
    }
    if (sent.outcome !== 'pending') world.tally[sent.outcome]++;
  };
  const stops = (['leader', 'all'] as const).map((acks) => {
    const producer = client.producer({
      acks,
      lingerMs: 0,
      deliveryTimeoutMs: prng.pick([2_000, LIVENESS_TIMEOUT_MS]),
    });
    return repeatUntilStopped(async () => {
      const sent = send(producer, acks);
      // The acks=1 producer is not idempotent, so it keeps the order by sending one at a time.
      if (acks === 'leader') await sent;
      else unsettled.push(sent);
      await world.sleep(prng.exponential(40));
    });
  });
  return async () => {
    await Promise.all(stops.map((stop) => stop()));
    await Promise.all(unsettled);
    await cluster.untilFullyHealthy();
    await cluster.until(() => {
      const led = cluster.leaderOf(`${UNCLEAN_ELECTION_TOPIC}-0`);
      return led !== undefined && led.highWatermark === led.logEndOffset
        ? []
        : [`${UNCLEAN_ELECTION_TOPIC} is not replicated`];
    });
    const log = await reader.finish();
    const leaderEpoch = cluster.partitions(UNCLEAN_ELECTION_TOPIC)[0]?.leaderEpoch ?? -1;
    const { truncations } = reader;
    const replicas = cluster.intactReplicas(`${UNCLEAN_ELECTION_TOPIC}-0`);
    failOnAnomalies([
      ...checkRecordLosses({
        sends,
        log,
        leaderEpoch,
        truncations,
        uncleanElections: checker.uncleanElections(at),
      }),
      ...compareReplicas(replicas, UNCLEAN_ELECTION_TOPIC, 0, log.length).map(
        (text) => `P1: ${text}`,
      ),
    ]);
    const values = new Set(log.map(({ value }) => value));
    for (const { acks, outcome, value } of sends)
      if (outcome === 'acknowledged' && !values.has(value)) world.count(`lost with acks=${acks}`);
  };
}
