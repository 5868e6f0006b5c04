/** Runs and checks HTTP producers with idempotency keys, and HTTP consumer groups. */
import { partitionName } from '@relevo/base/ids';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import { committedRecords } from '../../checkers/logged.ts';
import type { InvariantCheckedCluster } from '../../cluster/checked-cluster.ts';
import { failOnAnomalies } from '../../cluster/run.ts';
import type { SimulatedClusterFixture } from '../rig.ts';
import { bootActor, createWorkloadContext, pollUntilNothingMissing } from '../workload-context.ts';
import {
  checkIdempotencyKeys,
  checkHttpConsumerLeasedReads,
  recordsNeverCommittedByHttpClients,
} from './check-http.ts';
import { sendWithIdempotencyKeys, consumeOverHttp } from './http-clients.ts';
import type { HttpConsumeWorkloadState } from './http-clients.ts';
import type { IdempotencyKeyedRequest, RecordAtLogPosition } from './http-history.ts';

const KEYED = 'payments';
const LOOK_MS = 200;

interface HttpOptions {
  readonly brokers: readonly string[];
  /** Topics that other workloads write in transactions. An HTTP consumer group reads each of them too. */
  readonly transactional: readonly string[];
}

/** The returned function ends the workload, and rejects if it finds an anomaly. */
export async function startHttpWorkload(
  { world, cluster, client }: SimulatedClusterFixture,
  { brokers, transactional }: HttpOptions,
): Promise<() => Promise<void>> {
  const prng = world.prng.split('http');
  const stage = createWorkloadContext(world, brokers);
  await client.admin.createTopic({ topic: KEYED, partitions: prng.integer(1, 3) });
  const requests: IdempotencyKeyedRequest[] = [];
  let isSending = true;
  bootActor({ stage, prng, name: 'http-sender' }, async (actor) => {
    await sendWithIdempotencyKeys(actor, KEYED, requests);
    isSending = false;
  });
  const coordinatorEpoch = (): number | undefined =>
    cluster.partitions(GROUPS_TOPIC)[0]?.leaderEpoch;
  const readings = [KEYED, ...transactional].map((topic): HttpConsumeWorkloadState => ({
    topic,
    takes: [],
    coordinatorEpoch,
  }));
  for (const reading of readings) {
    for (const name of [`${reading.topic}-taker-a`, `${reading.topic}-taker-b`])
      bootActor({ stage, prng, name }, (actor) => consumeOverHttp(actor, reading));
  }
  const missing = (): string[] => {
    if (isSending) return ['a request with an idempotency key does not succeed'];
    const reasons = [...cluster.healthProblems(), ...cluster.unstablePartitions()];
    if (reasons.length > 0) return reasons;
    return readings.flatMap(({ topic, takes }) =>
      recordsNeverCommittedByHttpClients(takes, committedIn(cluster, topic)).map(
        (record) => `${record} of ${topic} is not taken`,
      ),
    );
  };
  function* check(): Generator<string> {
    yield* checkIdempotencyKeys(requests, committedIn(cluster, KEYED));
    for (const { topic, takes } of readings)
      yield* checkHttpConsumerLeasedReads(takes, committedIn(cluster, topic));
  }
  return async () => {
    stage.phase = 'ending';
    await pollUntilNothingMissing(stage, LOOK_MS, missing, check);
    failOnAnomalies(check());
    world.tally.acknowledged += requests.length;
  };
}

function committedIn(cluster: InvariantCheckedCluster, topic: string): RecordAtLogPosition[] {
  const logs = cluster.logs();
  return cluster.partitions(topic).flatMap((_, partition) => {
    const log = logs.get(partitionName(topic, partition)) ?? [];
    const records = topic === KEYED ? log.flatMap((batch) => batch.records) : committedRecords(log);
    return records.map(({ offset, value }) => ({ partition, offset, value }));
  });
}
