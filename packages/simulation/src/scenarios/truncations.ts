/**
 * Unclean elections while a consumer reads: the only replica with the newest records dies, and one
 * that lacks them becomes the leader. A consumer that has read the lost records must be told where
 * the logs diverge (KIP-320). After it has gone back to that offset, its records must match the
 * log.
 */
import { defined } from '@relevo/base/assert';
import type { PartitionImage } from '@relevo/controller/parts/partitions';
import { formatPartitionState } from '../checkers/partition-metadata-invariant-checker.ts';
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS, simulatedBrokerGrpcAddress } from '../cluster/simulated-cluster.ts';
import { callConsumeRpc } from '../workloads/plain-reader.ts';
import { RewindingReader } from '../workloads/rewinding-reader.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';

export const logTruncationsScenario: Scenario = scriptedScenario(
  'truncations',
  async ({ world, prng, start }) => {
    const rig = await start();
    const { cluster, client } = rig;
    const config = { 'unclean.leader.election.enable': true, 'min.insync.replicas': 1 };
    // Broker 2 has no replica. It stays up, so the controllers keep their quorum while 0 or 1 is
    // down.
    await client.admin.createTopic({ topic: DEFAULT_WORKLOAD_TOPIC, assignment: [[0, 1]], config });
    const reader = new RewindingReader(rig, DEFAULT_WORKLOAD_TOPIC, prng);
    const channel = (await world.boot('plain')).transport.dial(simulatedBrokerGrpcAddress(2));
    const state = (): PartitionImage =>
      defined(cluster.partitions(DEFAULT_WORKLOAD_TOPIC)[0], 'the partition');
    const until = (what: string, holds: () => boolean): Promise<void> =>
      world.until(what, holds, LIVENESS_TIMEOUT_MS, () => formatPartitionState(state()));
    const { tally } = world;

    async function send(min: number, max: number): Promise<void> {
      const producer = client.producer({ lingerMs: 0, deliveryTimeoutMs: LIVENESS_TIMEOUT_MS });
      for (let left = prng.integer(min, max); left > 0; left--)
        await producer.send({ topic: DEFAULT_WORKLOAD_TOPIC, value: `v${tally.acknowledged++}` });
      await producer.close();
    }

    /** Checks that a raw `Consume` call that resumes after a truncated record fails with LOG_TRUNCATED. */
    async function askPlainly(offset: number, leaderEpoch: number): Promise<void> {
      const from = { case: 'offset', value: offset } as const;
      const call = callConsumeRpc(channel, {
        topic: DEFAULT_WORKLOAD_TOPIC,
        from,
        leaderEpoch,
        stopAtEnd: true,
      });
      const { code = 'success' } =
        (await world.within('the Consume call has ended', LIVENESS_TIMEOUT_MS, call)) ?? {};
      assertInSimulation(
        code === 'LOG_TRUNCATED',
        `Consume from ${offset}, after a truncated record of epoch ${leaderEpoch}, ended with ${code}`,
      );
    }

    for (let round = prng.integer(1, 3); round > 0; round--) {
      await send(1, 20);
      const { leader } = state();
      const other = 1 - leader;
      await cluster.process(other).kill({ unsynced: 'keep' });
      await until('the leader is the only in-sync replica', () => state().isr.length === 1);
      await send(1, 20);
      await until(
        'the consumer has caught up',
        () => reader.records.at(-1)?.value === `v${tally.acknowledged - 1}`,
      );
      const [position, leaderEpoch = -1] = [
        reader.records.length,
        reader.records.at(-1)?.leaderEpoch,
      ];
      await cluster.process(leader).kill({ unsynced: 'keep' });
      cluster.boot(other);
      await until('the other replica leads', () => state().leader === other);
      const sent = send(0, 40);
      if (prng.chance(0.5)) await sent;
      cluster.boot(leader);
      await sent;
      await cluster.until(() => cluster.healthProblems());
      await askPlainly(position, leaderEpoch);
    }
    await send(0, 20);
    await reader.finish();
  },
);
