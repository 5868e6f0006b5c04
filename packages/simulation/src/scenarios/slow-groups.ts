/**
 * Tests `group.protects.retention`, which keeps records until slow consumer groups have read them,
 * while leaders and coordinators die and freeze. Each group must get every record (invariant G3).
 * Afterwards, retention must delete the records on all replicas.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { RpcChannel, InjectableIoPorts, Timers } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import { RelevoError } from '@relevo/client';
import { MIN_COMMITTED_OFFSET_REPORT_EVERY_MS } from '@relevo/node/coordinators/min-offset-sender';
import {
  GroupsService,
  commitOffsetsRequest,
  committedOffset,
  fetchOffsetsRequest,
} from '@relevo/rpc/gen/client/groups';
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { runRandomOutage } from '../faults/outages.ts';
import { visitRecordsUntil, repeatUntilStopped, scriptedScenario } from '../workloads/rig.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import { TopicUnderWriteLoad } from '../workloads/written-topic.ts';

const PARTITIONS = 2;
const GROUPS = ['billing', 'shipping'];
/** Two records fill a segment, and retention deletes all segments but the last. */
const RECORD_BYTES = 30_000;
const CONFIG = {
  'segment.bytes': 65_536,
  'retention.bytes': 0,
  'group.protects.retention': true,
};
const CALL_MS = 2_000;

export const groupProtectedRetentionScenario: Scenario = scriptedScenario(
  'slow groups',
  async ({ world, prng, start }) => {
    const settings = {
      'log.retention.check.interval.ms': String(prng.integer(200, 2000)),
      'offsets.topic.num.partitions': '3',
    };
    const rig = await start({ settings: () => settings });
    const { cluster, client } = rig;
    const topic = await TopicUnderWriteLoad.create(rig, {
      topic: DEFAULT_WORKLOAD_TOPIC,
      partitions: PARTITIONS,
      config: CONFIG,
    });
    const ports = await world.boot('groups');
    const readers = GROUPS.flatMap((group) =>
      topic.partitions.map((partition) => ({
        commits: new GroupCommitter(ports, cluster.addresses, group),
        partition,
      })),
    );
    let isWritten = false;

    /** Reads one partition for a group, a few records at a time, each time from the committed offset. */
    async function readSlowly({ commits, partition }: (typeof readers)[number]): Promise<void> {
      const own = world.prng.split(`${commits.group}-${partition}`);
      const name = `group ${commits.group} in ${DEFAULT_WORKLOAD_TOPIC}-${partition}`;
      for (let next = 0; !isWritten || next < topic.end(partition);) {
        await world.sleep(own.integer(0, isWritten ? 100 : 4000));
        const from = await commits.committed(partition);
        assertInSimulation(from === next, `${name}: committed ${next}, found ${from} (G2)`);
        const end = Math.min(from + own.integer(1, isWritten ? 50 : 5), topic.end(partition));
        if (end === from) continue;
        await readOffsetRange(rig, name, { topic: DEFAULT_WORKLOAD_TOPIC, partition, from, end });
        next = end;
        await commits.commit(partition, next);
      }
    }

    await Promise.all(readers.map(({ commits, partition }) => commits.commit(partition, 0)));
    // Wait until the leaders know the groups' offsets. Only then does retention spare unread records.
    await world.sleep(2 * MIN_COMMITTED_OFFSET_REPORT_EVERY_MS);
    const reading = readers.map(readSlowly);
    const writers = topic.partitions.map((partition) =>
      repeatUntilStopped(() =>
        topic.write(partition, RECORD_BYTES).then(() => world.sleep(prng.integer(50, 500))),
      ),
    );
    for (let round = prng.integer(2, 5); round > 0; round--) {
      await world.sleep(prng.integer(500, 8000));
      await runRandomOutage(cluster, prng, 5_000);
    }
    await Promise.all(writers.map((stop) => stop()));
    isWritten = true;
    await Promise.all(reading);
    // Everything is consumed, so wait until retention has deleted all but each replica's last
    // segment.
    for (const endMs = world.nowMs + 2 * LIVENESS_TIMEOUT_MS; ; await world.sleep(1000)) {
      const logs = (
        await client.admin.describeLogDirs({ topics: [DEFAULT_WORKLOAD_TOPIC] })
      ).flatMap((dir) => dir.logs);
      const clean = logs.filter(
        ({ partition, logStartOffset }) => logStartOffset >= topic.end(partition) - 2,
      );
      if (clean.length === PARTITIONS * cluster.ids.length) return;
      assertInSimulation(
        world.nowMs < endMs,
        `records that all groups have read are still there: ${JSON.stringify(logs)}`,
      );
    }
  },
);

/** The committed offsets of a group without members. */
class GroupCommitter {
  readonly group: string;
  readonly #timers: Timers;
  readonly #channels: readonly RpcChannel[];

  constructor(
    { transport, timers }: InjectableIoPorts,
    addresses: readonly string[],
    group: string,
  ) {
    this.group = group;
    this.#timers = timers;
    this.#channels = addresses.map((address) => transport.dial(address));
  }

  async commit(partition: number, offset: number): Promise<void> {
    const offsets = [committedOffset({ topic: DEFAULT_WORKLOAD_TOPIC, partition, offset })];
    const request = commitOffsetsRequest({ group: this.group, memberEpoch: -1, offsets });
    await this.#ask((channel) =>
      channel.call(GroupsService.commitOffsets, request, { deadlineMs: CALL_MS }).then((answer) => {
        if (answer.errors.length > 0) throw new Error(answer.errors[0]?.message);
      }),
    );
  }

  async committed(partition: number): Promise<number> {
    const request = fetchOffsetsRequest({ group: this.group, memberEpoch: -1 });
    const { offsets } = await this.#ask((channel) =>
      channel.call(GroupsService.fetchOffsets, request, { deadlineMs: CALL_MS }),
    );
    return offsets.find((each) => each.partition === partition)?.offset ?? -1;
  }

  /** Tries one broker after the other, until the coordinator answers. */
  async #ask<Answer>(call: (channel: RpcChannel) => Promise<Answer>): Promise<Answer> {
    let last: unknown;
    for (let attempt = 0; attempt < 1000; attempt++) {
      const channel = this.#channels[attempt % this.#channels.length];
      if (channel === undefined) break;
      try {
        if (attempt % this.#channels.length === 0) {
          const options = { deadlineMs: CALL_MS };
          await channel.call(GroupsService.findCoordinator, { group: this.group }, options);
        }
        return await call(channel);
      } catch (error) {
        last = error;
        await sleep(this.#timers, 20);
      }
    }
    throw new Error(`no coordinator of group ${this.group} answers: ${errorMessageOf(last)}`);
  }
}

/** Reads the offsets from `from` up to `end`, and rejects if one is missing. `name` goes into the error message. */
export async function readOffsetRange(
  rig: SimulatedClusterFixture,
  name: string,
  { from, end, ...at }: Readonly<{ topic: string; partition: number; from: number; end: number }>,
): Promise<void> {
  let next = from;
  const partitions = [{ ...at, from: { offset: from } }];
  await visitRecordsUntil(rig, { partitions, maxWaitMs: 50 }, ({ offset }) => {
    assertInSimulation(offset === next, `${name}: ${offset} follows ${next - 1} (G3)`);
    return ++next >= end;
  }).catch((error: unknown) => {
    if (!(error instanceof RelevoError) || error.code !== 'OFFSET_OUT_OF_RANGE') throw error;
    throw new Error(`${name} has missed records (G3): ${error.message}`, { cause: error });
  });
}
