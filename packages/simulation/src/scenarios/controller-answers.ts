/**
 * Queries an isolated or paused controller while the other controllers create topics. Each answer
 * must have been true at some time between the request and the response (invariant K3).
 */
import { uuidFromBytes } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import type { RpcChannel } from '@relevo/base/ports';
import { AdminService } from '@relevo/rpc/gen/client/admin';
import type { CreateTopicRequest } from '@relevo/rpc/gen/client/admin';
import {
  ControllerAdminService,
  namedTopicCreation,
} from '@relevo/rpc/gen/cluster/controller-admin';
import { LinearizableRegisterModel } from '../checkers/register.ts';
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { runOutage } from '../faults/outages.ts';
import type { NodeOutageKind } from '../faults/outages.ts';
import { callAtRandomIntervals, repeatUntilStopped, scriptedScenario } from '../workloads/rig.ts';

/** The deadline of one attempt to create a topic. It is short, so that a hung attempt is soon retried. */
const WRITE = { deadlineMs: 40 };
/** The deadline of a query is long enough to outlast a freeze of the controller that was asked. */
const ASK = { deadlineMs: 20_000 };
const FAULTS: readonly NodeOutageKind[] = ['isolate', 'isolate', 'deaf', 'mute', 'pause'];

export const controllerLinearizableReadsScenario: Scenario = scriptedScenario(
  'controller-answers',
  async ({ world, prng, start }) => {
    const { cluster } = await start();
    const { transport } = await world.boot('asker');
    const channels = cluster.addresses.map((address) => transport.dial(address));
    const topics: { readonly name: string; readonly exists: LinearizableRegisterModel<boolean> }[] =
      [];
    const topicCount = new LinearizableRegisterModel(0);
    /** The broker that has a fault now, or -1. No topics are created through it. */
    let victim = -1;

    // Keep creating topics. Delete none, because a delayed create request could bring the topic
    // back.
    const stopWriting = repeatUntilStopped(async () => {
      const name = `topic-${topics.length}`;
      const exists = new LinearizableRegisterModel(false);
      const done = [
        exists.write(true, world.nowMs),
        topicCount.write(topics.length + 1, world.nowMs),
      ];
      topics.push({ name, exists });
      for (;;) {
        const channel = prng.pick(channels.filter((_, id) => id !== victim));
        if (
          (await existsAlready(
            channel.call(AdminService.createTopic, creation(name, false), WRITE),
          )) !== undefined
        )
          break;
        await world.sleep(5);
      }
      for (const finish of done) finish(world.nowMs);
      world.tally.acknowledged++;
      await world.sleep(prng.between(0, 60));
    });

    async function judge<Value>(
      what: string,
      register: LinearizableRegisterModel<Value>,
      asked: Promise<Value | undefined>,
    ): Promise<void> {
      const askedMs = world.nowMs;
      const answer = await asked;
      if (answer === undefined) return;
      world.count('checked: answers');
      const possible = register.possibleValues(askedMs, world.nowMs);
      assertInSimulation(
        possible.includes(answer),
        `K3: ${what} was ${possible.join(' or ')} since ${askedMs.toFixed(1)} ms, but the answer is ${String(answer)}`,
      );
    }

    /** Queries one controller and checks its answer. These calls are never forwarded to another node. */
    async function ask(channel: RpcChannel, id: number): Promise<void> {
      // Ask about one of the newest topics, because a stale controller would not know those.
      const [topic] = topics.slice(-prng.integer(1, 4));
      if (topic === undefined || prng.chance(0.3)) {
        const described = channel.call(ControllerAdminService.describeCluster, {}, ASK);
        return judge(
          `for node ${id}, the count of topics`,
          topicCount,
          described.then((answer) => answer.topics, noAnswer),
        );
      }
      // Find out whether the controller knows the topic, by creating it with `validateOnly`.
      const request = namedTopicCreation({
        topicId: uuidFromBytes(prng.bytes(16)),
        request: creation(topic.name, true),
      });
      const validated = channel.call(ControllerAdminService.createTopic, request, ASK);
      return judge(
        `for node ${id}, "${topic.name} exists"`,
        topic.exists,
        existsAlready(validated),
      );
    }

    const askers = channels.map((channel, id) =>
      callAtRandomIntervals(world, prng, () => ask(channel, id)),
    );
    for (let round = prng.integer(1, 3); round > 0; round--) {
      await world.sleep(prng.between(100, 800));
      victim = cluster.controller;
      await runOutage(cluster, victim, prng.pick(FAULTS), prng.between(500, 3_000));
      victim = -1;
    }
    await world.within('the writer is done', LIVENESS_TIMEOUT_MS, stopWriting());
    await Promise.all(askers.map((stop) => stop()));
  },
);

/** Whether a creation found that the topic already exists. Undefined if it failed for another reason. */
const existsAlready = (call: Promise<unknown>): Promise<boolean | undefined> =>
  call.then(
    () => false,
    (error: unknown) =>
      (error instanceof RpcError && error.code === 'TOPIC_ALREADY_EXISTS') || noAnswer(error),
  );

/** Turns an RpcError into undefined, which means "no answer to check". Rethrows other errors. */
function noAnswer(error: unknown): undefined {
  if (!(error instanceof RpcError)) throw error;
  return undefined;
}

const creation = (name: string, validateOnly: boolean): CreateTopicRequest => ({
  name,
  partitions: 1,
  replicationFactor: 1,
  config: new Map(),
  validateOnly,
  assignment: [],
});
