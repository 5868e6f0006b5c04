/**
 * Creates and deletes topics with long or unusual names while brokers fail. Half of the disks
 * ignore case, and some have an earlier release's directory names. In the end all acknowledged
 * records must be readable, and each broker must have only its replicas' directories (invariant
 * N1).
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { partitionName } from '@relevo/base/ids';
import type { Disk } from '@relevo/base/ports';
import { RelevoError } from '@relevo/client';
import { QUORUM_DIRECTORY } from '@relevo/log/files/file-names';
import { partitionOfDirectory, fitsDirectoryName } from '@relevo/log/files/partition-directory';
import type { ReplicaOnDisk } from '../checkers/replica-checker.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS, simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import { killNodesAtOnce } from '../faults/outages.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import { TopicUnderWriteLoad } from '../workloads/written-topic.ts';
import type { Prng } from '../world/prng.ts';

/** Time in which each broker must have exactly the directories of its replicas. */
const TIDY_WITHIN_MS = 20_000;
const TOPICS_MAX = 8;

/** Names that have caused path problems in other systems, and names with critical lengths. */
const ODD_NAMES = [
  ...['__cluster_metadata', '__consumer_offsets', '__relevo_groups', '__debezium-heartbeat'],
  ...[
    'quorum',
    '.lock',
    'orders.deleted',
    'orders-0.set-aside',
    'a-1',
    'a-1.AAAA',
    '...',
    '-',
    '-0',
  ],
];
/** Topic names that are unsafe as file names: they differ only in case, or are reserved on Windows (`nul`). */
const UNPORTABLE_NAMES = ['orders', 'Orders', 'ORDERS', 'nul.1', 'NUL.1'];
const LENGTHS = [1, 20, 180, 181, 222, 223, 240, 248, 249];

export const unusualTopicNamesScenario: Scenario = scriptedScenario(
  'names',
  async ({ world, prng, start }) => {
    const retentionMs = prng.pick([0, 500, 5_000]);
    for (const id of [0, 1, 2])
      world.process(simulatedBrokerHost(id)).disk.image.ignoresCase = prng.chance(0.5);
    const settings = { 'deleted.topic.directory.retention.ms': String(retentionMs) };
    const rig = await start({ settings: () => settings, hasOddDirectories: true });
    const { cluster, client } = rig;
    const topics = new Map<string, TopicUnderWriteLoad>();

    async function create(topic: string): Promise<void> {
      if (topics.has(topic)) return;
      try {
        topics.set(
          topic,
          await TopicUnderWriteLoad.create(rig, {
            topic,
            partitions: prng.integer(1, 3),
            replicationFactor: 3,
          }),
        );
      } catch (error) {
        if (!(error instanceof RelevoError) || error.code !== 'INVALID_TOPIC_EXCEPTION')
          throw error;
      }
    }

    function remove(topic: string): Promise<unknown> {
      topics.delete(topic);
      return world.within(
        'a topic is deleted',
        LIVENESS_TIMEOUT_MS,
        client.admin.deleteTopic(topic, { purge: true }),
      );
    }

    async function disturb(): Promise<void> {
      const kind = prng.pick([
        'powerCutAll',
        'powerCutAll',
        'deletedMeanwhile',
        'oldLayout',
      ] as const);
      world.note('fault', 'scenario', kind);
      const victims = kind === 'deletedMeanwhile' ? [prng.pick(cluster.ids)] : cluster.ids;
      await killNodesAtOnce(cluster, victims, 'lose');
      if (kind === 'deletedMeanwhile') {
        for (const topic of [...topics.keys()]) if (prng.chance(0.5)) await remove(topic);
      } else if (kind === 'oldLayout') {
        for (const { disk, dataDir } of cluster.replicas()) toOldLayout(disk.port(), dataDir);
        cluster.bootAll();
        // Cuts the power during the migration of the layout, or just after it.
        await world.sleep(prng.pick([0, 0.01, 1, 50]) * prng.float());
        await killNodesAtOnce(cluster, victims, 'lose');
      }
      for (const id of victims) cluster.boot(id);
    }

    for (let round = prng.integer(2, 4); round > 0; round--) {
      for (let step = prng.integer(2, 5); step > 0; step--) {
        const known = [...topics.keys()];
        if (known.length < TOPICS_MAX) await create(drawName(prng));
        if (known.length > 1 && prng.chance(0.2)) await remove(prng.pick(known));
        for (const topic of topics.values())
          await topic.writeSome(world.prng.split(`${round}/${step}`), 1);
      }
      await disturb();
      await cluster.until(() => cluster.healthProblems());
    }
    const untidy = (): string[] =>
      cluster
        .replicas()
        .flatMap((replica) => missingAndSurplusPartitionDirectories(replica, [...topics.values()]));
    await cluster.until(untidy, retentionMs + TIDY_WITHIN_MS);
    for (const topic of topics.values()) await topic.readAll();
  },
);

function drawName(prng: Prng): string {
  if (prng.chance(0.4)) return prng.pick(UNPORTABLE_NAMES);
  if (prng.chance(0.5)) return prng.pick(ODD_NAMES);
  const end = String(prng.integer(0, 3));
  return ('x'.repeat(prng.pick(LENGTHS) - 1) + end).slice(-249);
}

/** Lists a broker's missing and surplus partition directories. It assumes that the broker hosts all partitions. */
export function missingAndSurplusPartitionDirectories(
  { broker, disk, dataDir }: ReplicaOnDisk,
  topics: readonly TopicUnderWriteLoad[],
): string[] {
  const isNeeded = new Map([[QUORUM_DIRECTORY, true]]);
  for (const topic of topics)
    for (const at of topic.partitions)
      isNeeded.set(partitionName(topic.name, at), topic.end(at) > 0);
  const found = directoriesIn(disk.port(), dataDir).map(
    (name) => partitionOfDirectory(disk.port(), dataDir, name)?.name ?? name,
  );
  return [
    ...[...isNeeded]
      .filter(([name, needed]) => needed && !found.includes(name))
      .map(([name]) => `${name} is missing`),
    ...found
      .filter((name, at) => found.indexOf(name) < at || !isNeeded.has(name))
      .map((name) => `${name} is left`),
  ].map(
    (text) => `broker ${broker} must have exactly the directories of its replicas (N1): ${text}`,
  );
}

const directoriesIn = (disk: Disk, path: string): string[] =>
  disk
    .list(path)
    .filter(({ directory }) => directory)
    .map(({ name }) => name);

/** Converts a data directory to format version 1, with the directory names of earlier releases. */
function toOldLayout(disk: Disk, root: string): void {
  for (const name of directoriesIn(disk, root)) {
    const partition = partitionOfDirectory(disk, root, name);
    if (name === QUORUM_DIRECTORY) {
      disk.rename(`${root}/${name}`, `${root}/__cluster_metadata-0`);
    } else if (partition !== undefined && !fitsDirectoryName(partition.topic)) {
      rewrite(disk, `${root}/${name}/partition.metadata`, (text) =>
        text.replace(/\ntopic: .*\n/, ''),
      );
      disk.rename(`${root}/${name}`, `${root}/${partition.name}`);
    }
  }
  rewrite(disk, `${root}/meta.properties`, (text) => text.replace(/version=\d/, 'version=1'));
  disk.syncDirectoryNow(root);
}

function rewrite(disk: Disk, path: string, change: (text: string) => string): void {
  if (!disk.exists(path)) return;
  const file = disk.open(path, 'existing');
  const bytes = new Uint8Array(file.size());
  file.readSync(bytes, 0);
  const changed = utf8Encode(change(utf8Decode(bytes)));
  file.truncate(0);
  file.write(changed, 0);
  file.datasyncNow();
  file.close();
}
