/**
 * Flips bits in batches while the brokers run: on the leader's disk, on its successor's disk, and
 * on the network. That includes bytes that no CRC covers. No consumer may get corrupt data. A
 * damaged replica must log the damage and be repaired. If only the network was at fault, the leader
 * must verify its log and keep leading.
 */
import { Buffer } from 'node:buffer';
import { defined } from '@relevo/base/assert';
import { partitionName } from '@relevo/base/ids';
import type { PartitionImage } from '@relevo/controller/parts/partitions';
import { assertInSimulation, failOnAnomalies } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS, simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import { flipBitInBatch } from '../faults/replica-damage.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import { RECORD_VALUE_MARKER_TEXT, TopicUnderWriteLoad } from '../workloads/written-topic.ts';
import type { LogLine } from '../world/simulation-world.ts';

/** A replica that is damaged repeatedly is copied again after delays that double, starting at 10 s. */
const WHOLE_WITHIN_MS = 180_000;
/** After logging "records arrived damaged", a leader may suppress that message for this long. */
const QUIET_MS = 11_000;
/** For this long, the read cache may serve the intact bytes of an earlier read. */
const CACHED_MS = 2_100;
const REPLICAS = [
  [0, 1, 2],
  [1, 2, 0],
];
/** Inclusive byte ranges of a batch header: base offset, length, leader epoch, magic, CRC, and the rest. */
const HEADER_PARTS = [
  [0, 7],
  [8, 11],
  [12, 15],
  [16, 16],
  [17, 20],
  [21, 60],
] as const;
const FAULTS = ['preferred', 'preferred', 'next', 'onTheWay', 'onTheWay'] as const;

export const flippedBitsScenario: Scenario = scriptedScenario(
  'flipped-bits',
  async ({ world, prng, start }) => {
    const lines = world.recordLines();
    // Give each log its own files from the start, because bits are not flipped in the shared journal.
    const rig = await start({ settings: () => ({ 'log.young.bytes.max': '0' }) });
    const { cluster } = rig;
    const topic = await TopicUnderWriteLoad.create(rig, {
      topic: DEFAULT_WORKLOAD_TOPIC,
      assignment: REPLICAS.slice(0, prng.integer(1, REPLICAS.length)),
      config: { 'segment.bytes': prng.pick([65_536, 2 ** 20]), 'index.interval.bytes': 256 },
    });
    const stateOf = (partition: number): PartitionImage =>
      defined(cluster.partitions(DEFAULT_WORKLOAD_TOPIC)[partition], 'a partition');
    const untilLogged = (
      what: string,
      id: number,
      event: string,
      sinceMs: number,
    ): Promise<void> => {
      const matches = (line: LogLine): boolean =>
        line.timeMs >= sinceMs &&
        line.process === simulatedBrokerHost(id) &&
        line.event.startsWith(event);
      return world.until(what, () => lines.some(matches), LIVENESS_TIMEOUT_MS);
    };

    async function write(batches: number): Promise<void> {
      const one = (): Promise<void> => topic.writeSome(prng, 1, prng.integer(0, 800));
      for (let left = batches; left > 0; left--)
        await Promise.all(Array.from({ length: prng.pick([1, 1, 3]) }, one));
    }

    /** Flips a bit in the log of the preferred leader or, with `failsOver`, in that of its successor. */
    async function flipOnDisk(partition: number, failsOver: boolean): Promise<void> {
      const preferred = stateOf(partition).leader;
      if (failsOver) {
        await cluster.process(preferred).kill({ unsynced: 'keep' });
        await world.until(
          'another broker leads',
          () => ![-1, preferred].includes(stateOf(partition).leader),
          LIVENESS_TIMEOUT_MS,
        );
      }
      const [victim, sinceMs] = [stateOf(partition).leader, world.nowMs];
      flipBitInBatch(
        cluster,
        victim,
        partitionName(DEFAULT_WORKLOAD_TOPIC, partition),
        prng,
        (length) => {
          const records = [61, length - 1] as const;
          return prng.pick([...HEADER_PARTS, records, records]);
        },
      );
      const writing = write(prng.integer(0, 10));
      await topic.read(partition);
      const isNoticed = ({ timeMs, process, level }: LogLine): boolean =>
        timeMs >= sinceMs && process === simulatedBrokerHost(victim) && level === 'warn';
      if (!lines.some(isNoticed)) await world.sleep(CACHED_MS).then(() => topic.read(partition));
      if (failsOver) cluster.boot(preferred);
      await writing;
      await cluster.untilFullyHealthy(WHOLE_WITHIN_MS);
      await untilLogged('the repair is logged', victim, 'repaired a damaged segment', sinceMs);
      await topic.untilCopied();
    }

    /** Damages the next message with records from the leader to another broker or to the client. */
    async function flipOnTheWay(partition: number): Promise<void> {
      const { leader, leaderEpoch } = stateOf(partition);
      const followers = cluster.ids.filter((id) => id !== leader).map(simulatedBrokerHost);
      const target = prng.pick([...followers, ...followers, 'client']);
      const { network } = world;
      network.overhear = (from, to, packet) => {
        if (from !== simulatedBrokerHost(leader) || to !== target || packet.kind !== 'message')
          return;
        const at = Buffer.from(packet.body).indexOf(RECORD_VALUE_MARKER_TEXT);
        if (at < 0) return;
        packet.body[at] = (packet.body[at] ?? 0) ^ (1 << prng.integer(0, 7));
        network.overhear = undefined;
        world.note('flip', target, `a message from ${from}`);
      };
      while (network.overhear !== undefined) await topic.write(partition);
      const what = `${simulatedBrokerHost(leader)} learns that its records arrived damaged at ${target}`;
      await untilLogged(what, leader, 'records arrived damaged', world.nowMs - QUIET_MS);
      await cluster.untilFullyHealthy(WHOLE_WITHIN_MS);
      assertInSimulation(
        stateOf(partition).leaderEpoch === leaderEpoch,
        `${simulatedBrokerHost(leader)} lost leadership because of records damaged on the way`,
      );
    }

    await cluster.untilFullyHealthy();
    await write(prng.integer(5, 60));
    const untilFollowed = topic.follow();
    for (let round = prng.integer(2, 5); round > 0; round--) {
      const [partition, kind] = [prng.pick(topic.partitions), prng.pick(FAULTS)];
      await (kind === 'onTheWay'
        ? flipOnTheWay(partition)
        : flipOnDisk(partition, kind === 'next'));
      failOnAnomalies(
        lines
          .filter(({ level }) => level === 'error')
          .map(({ process, event }) => `error line: ${process}: ${event}`),
      );
      await write(prng.integer(1, 30));
    }
    await topic.readAll();
    await topic.untilCopied();
    await untilFollowed();
  },
);
