/**
 * Queries leaders while they are paused, isolated or restarted, and afterwards. It asks for the
 * latest offset, fetches at a valid offset, and consumes up to the log end. Each answer must
 * reflect all writes that were acknowledged before the query (invariant P7).
 */
import { errorCodeFromWireNumber, errorMessageOf } from '@relevo/base/errors';
import type { RpcChannel, RpcStreamSender } from '@relevo/base/ports';
import {
  FetchService,
  fetchPartition,
  fetchRequest,
  listOffsetsPartition,
} from '@relevo/rpc/gen/client/fetch';
import type { FetchResponse } from '@relevo/rpc/gen/client/fetch';
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { runOutage } from '../faults/outages.ts';
import type { NodeOutageKind } from '../faults/outages.ts';
import { callConsumeRpc } from '../workloads/plain-reader.ts';
import { callAtRandomIntervals, repeatUntilStopped, scriptedScenario } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import { TopicUnderWriteLoad } from '../workloads/written-topic.ts';

/** The deadline of a query is long enough to outlast a freeze of the broker that was asked. */
const ASK_WITHIN_MS = 20_000;
const LATEST = -1;
/** How many of the last acknowledged records a test read asks for. */
const LAST_RECORDS = 3;

/**
 * Broker sessions that are shorter than the election timeout. If the active controller's node is
 * isolated, a new controller can then fence its broker while that node still believes it is in
 * charge.
 */
const SHORT_SESSIONS = {
  'broker.session.timeout.ms': '450',
  'broker.heartbeat.interval.ms': '100',
  'controller.quorum.election.timeout.ms': '1000',
};

const FAULTS: readonly NodeOutageKind[] = ['deaf', 'isolate', 'kill', 'mute', 'pause', 'pause'];
const CONTROLLER_FAULTS: readonly NodeOutageKind[] = ['isolate', 'isolate', 'isolate', 'pause'];

interface Question {
  readonly channel: RpcChannel;
  readonly topicId: string;
  readonly partition: number;
  /** The offset after the last record that was acknowledged when the query was sent. */
  readonly acknowledgedEnd: number;
}

export const staleReadsScenario: Scenario = scriptedScenario(
  'stale-reads',
  async ({ world, prng, start }) => {
    const settings = prng.chance(0.75) ? SHORT_SESSIONS : {};
    const rig = await start({ settings: () => settings });
    const { cluster } = rig;
    // Give each broker one partition to lead, including the broker that is the active controller.
    const assignment = cluster.ids.map((first) => [first, (first + 1) % 3, (first + 2) % 3]);
    const { topicId } = await rig.client.admin.createTopic({
      topic: DEFAULT_WORKLOAD_TOPIC,
      assignment,
    });
    const topic = new TopicUnderWriteLoad(rig, DEFAULT_WORKLOAD_TOPIC);
    /** The partition that the next fault hits. Most queries go to it. */
    let asked = 0;
    await Promise.all(topic.partitions.map((partition) => topic.write(partition)));
    const writers = topic.partitions.map((partition) =>
      repeatUntilStopped(() =>
        topic
          .write(partition)
          .then(() => world.sleep(prng.between(1, partition === asked ? 15 : 90))),
      ),
    );
    const { transport } = await world.boot('asker');
    const askers = cluster.addresses.map((address) => {
      const channel = transport.dial(address);
      return callAtRandomIntervals(world, prng, async () => {
        const partition = prng.chance(0.8) ? asked : prng.pick(topic.partitions);
        const [acknowledgedEnd, askedMs] = [topic.end(partition), world.nowMs.toFixed(1)];
        const ask = prng.pick([latest, latest, fetchAt, consumeLast]);
        const problem = await ask({ channel, topicId, partition, acknowledgedEnd });
        world.count('checked: answers');
        assertInSimulation(
          problem === undefined,
          `P7: ${address} ${problem}, although ${acknowledgedEnd} records were acknowledged when it was asked at ${askedMs} ms`,
        );
      });
    });
    for (let round = prng.integer(1, 3); round > 0; round--) {
      await world.sleep(prng.between(100, 600));
      const isController = prng.chance(0.7);
      const victim = isController ? cluster.controller : prng.pick(cluster.ids);
      asked = Math.max(
        0,
        cluster.partitions(DEFAULT_WORKLOAD_TOPIC).findIndex(({ leader }) => leader === victim),
      );
      if (isController)
        await runOutage(cluster, victim, prng.pick(CONTROLLER_FAULTS), prng.between(1_500, 4_000));
      else await runOutage(cluster, victim, prng.pick(FAULTS), prng.between(200, 3_500));
    }
    await Promise.all(writers.map((stop) => stop()));
    await Promise.all(askers.map((stop) => stop()));
  },
);

/** Asks for the latest offset, and returns what is wrong with it. Undefined if it is correct or the call fails. */
async function latest({
  channel,
  topicId,
  partition,
  acknowledgedEnd,
}: Question): Promise<string | undefined> {
  const wanted = { topicId, partition, leaderEpoch: -1, timestampMs: LATEST };
  const request = { partitions: [listOffsetsPartition(wanted)] };
  try {
    const within = { deadlineMs: ASK_WITHIN_MS };
    const { partitions } = await channel.call(
      FetchService.listOffsets,
      { ...request, isolation: 0 },
      within,
    );
    const [answer] = partitions;
    if (answer === undefined || answer.error !== 0) return undefined;
    return answer.offset >= acknowledgedEnd
      ? undefined
      : `returned ${answer.offset} as the latest offset`;
  } catch {
    return undefined;
  }
}

async function fetchAt({
  channel,
  topicId,
  partition,
  acknowledgedEnd,
}: Question): Promise<string | undefined> {
  const answer = await new Promise<FetchResponse | undefined>((resolve) => {
    const stream: RpcStreamSender<unknown> = channel.open(FetchService.stream, {
      onMessage: (response) => {
        resolve(response);
        stream.end();
      },
      onEnd: () => resolve(undefined),
    });
    const wanted = { topicId, partition, leaderEpoch: -1, offset: acknowledgedEnd };
    stream.send(
      fetchRequest({
        correlationId: 1,
        partitions: [fetchPartition({ ...wanted, maxBytes: 1 })],
      }),
    );
  });
  const code = errorCodeFromWireNumber(answer?.partitions[0]?.error ?? 0);
  return code === 'OFFSET_OUT_OF_RANGE'
    ? `returned ${code} for offset ${acknowledgedEnd}`
    : undefined;
}

/** Reads the last records through this broker, up to the end at the time of the call. */
async function consumeLast({
  channel,
  partition,
  acknowledgedEnd,
}: Question): Promise<string | undefined> {
  const from = Math.max(0, acknowledgedEnd - LAST_RECORDS);
  let next = from;
  const request = {
    topic: DEFAULT_WORKLOAD_TOPIC,
    partitions: [partition],
    from: { case: 'offset', value: from } as const,
  };
  const ended = await callConsumeRpc(channel, { ...request, stopAtEnd: true }, ({ offset }) => {
    next = Math.max(next, offset + 1);
  });
  if (ended === undefined) {
    return next >= acknowledgedEnd ? undefined : `stopped consuming at ${next}`;
  }
  const { code } = ended;
  const wrong = code === 'UNKNOWN_TOPIC_OR_PARTITION' || code === 'OFFSET_OUT_OF_RANGE';
  return wrong ? `refused to consume from ${from}: ${code} ${errorMessageOf(ended)}` : undefined;
}
