/** Reads a site as a client does, and checks its schemas, its replicas and its mirror's failover points. */
import { partitionName } from '@relevo/base/ids';
import { RelevoError } from '@relevo/client';
import { offsetAfterBatchAt } from '@relevo/record/batch-header';
import { decodeLatin1 } from '../../checkers/commits.ts';
import type { InvariantCheckedCluster } from '../../cluster/checked-cluster.ts';
import { assertInSimulation } from '../../cluster/run.ts';
import { retryUntilClusterAnswers } from '../../workloads/archive/check-restored.ts';
import type { SimulatedClusterFixture } from '../../workloads/rig.ts';
import {
  INVOICES_TOPIC,
  SITE_LOCAL_CLIENTS_TOPIC,
  ORDERS_TOPIC,
  PAYMENTS_TOPIC,
  SITE_COMPACTED_TOPIC,
  siteTopicRecordKeys,
} from './site-failover-data-model.ts';
import type {
  SiteRecordsByTopic,
  SiteTopicRecord,
  SiteFailoverDataModel,
} from './site-failover-data-model.ts';

const TOPICS = [
  ORDERS_TOPIC,
  PAYMENTS_TOPIC,
  SITE_COMPACTED_TOPIC,
  INVOICES_TOPIC,
  SITE_LOCAL_CLIENTS_TOPIC,
];
const isolation = 'read_committed';

/** Reads all application topics of a site, under the names that `nameOf` gives. A missing topic counts as empty. */
export async function readSiteContents(
  site: SimulatedClusterFixture,
  nameOf: (topic: string) => string = (topic) => topic,
): Promise<SiteRecordsByTopic> {
  const read = async (topic: string): Promise<[string, SiteTopicRecord[]]> => [
    topic,
    await readSiteTopicRecords(site, nameOf(topic)),
  ];
  return new Map(await Promise.all(TOPICS.map(read)));
}

/** Reads the records that failovers and rejoins have truncated from a topic and saved in `stranded.*` topics. */
export async function readStrandedRecords(
  site: SimulatedClusterFixture,
  topic: string,
): Promise<SiteTopicRecord[]> {
  const names = [...site.cluster.image.topicsByName.keys()].filter(
    (name) => name.startsWith('stranded.') && name.endsWith(`.${topic}`),
  );
  return (await Promise.all(names.map((name) => readSiteTopicRecords(site, name)))).flat();
}

export const readSiteTopicRecords = (
  site: SimulatedClusterFixture,
  topic: string,
): Promise<SiteTopicRecord[]> =>
  retryUntilClusterAnswers(site.world, `${topic} is read`, () => readOnce(site, topic));

async function readOnce(
  { world, cluster, client }: SimulatedClusterFixture,
  topic: string,
): Promise<SiteTopicRecord[]> {
  if (!cluster.image.topicsByName.has(topic)) return [];
  const ends = await client.admin.listOffsets({ topic, isolation, at: 'latest' });
  const partitions = ends.map(({ partition, offset }) => ({ topic, partition, until: offset }));
  const consumer = client.consumer({
    ...world.drawRack(),
    partitions,
    isolation,
    from: 'earliest',
  });
  const rows: SiteTopicRecord[] = [];
  for await (const { partition, offset, key, value } of consumer)
    rows.push({ partition, offset, key: String(key), value: decodeLatin1(value) });
  return rows.sort((one, other) => one.partition - other.partition || one.offset - other.offset);
}

export async function checkSiteSchemas(
  { world, client }: SimulatedClusterFixture,
  model: SiteFailoverDataModel,
  contents: SiteRecordsByTopic,
): Promise<void> {
  const used = new Set(
    siteTopicRecordKeys(contents, ORDERS_TOPIC).flatMap((id) => model.writes.get(id)?.schema ?? []),
  );
  const checks = [...used].map(async ({ id, field }) => {
    const text = await retryUntilClusterAnswers(world, `schema ${id} is read`, () =>
      client.admin.schemas.get({ id }).then(
        (schema) => schema.text,
        (error: unknown) => {
          if (error instanceof RelevoError && error.code === 'RESOURCE_NOT_FOUND') return 'unknown';
          throw error;
        },
      ),
    );
    assertInSimulation(
      text.includes(field),
      `wrong-schema: a record was written with ${field}, but its schema ${id} is ${text}`,
    );
    world.count('sites: schemas checked');
  });
  await Promise.all(checks);
}

/** Lists the test applications' partitions, each with its last stable offset and log end offset. */
export const sitePartitionEndOffsets = (
  cluster: InvariantCheckedCluster,
): { topic: string; partition: number; stable: number; end: number }[] =>
  TOPICS.flatMap((topic) =>
    cluster.partitions(topic).map((_, partition) => {
      const { lastStableOffset: stable = -1, logEndOffset: end = Infinity } =
        cluster.leaderOf(partitionName(topic, partition)) ?? {};
      return { topic, partition, stable, end };
    }),
  );

/** Checks that the offsets of each failover point of a mirror were the source's high watermarks at one instant. */
export function checkFailoverPointsContinuously(
  copy: InvariantCheckedCluster,
  source: InvariantCheckedCluster,
): void {
  let checkedMs = -1;
  copy.monitor.imageListeners.add(() => {
    const [{ timeMs } = { timeMs: -1 }] = copy.image.mirrorMoments.values();
    if (timeMs <= checkedMs) return;
    checkedMs = timeMs;
    let [newestMs, lackingMs] = [-Infinity, Infinity];
    const topics = [...copy.image.mirroredTopics.values()];
    const isFirst = topics.some(({ phase }) => phase === 'rejoining');
    for (const { sourceTopicId: topicId, name, moment, cut } of topics) {
      if (moment?.isReached !== true) continue;
      // A former primary's first failover point has only its own data. Skip the `stranded.*`
      // topics, which the other cluster created later to back up truncated records.
      if (isFirst && cut === undefined && name.startsWith('stranded.')) continue;
      for (const [partition, end] of moment.ends.entries()) {
        for (const { batch, atMs } of source.monitor.partitions.commits({ topicId, partition })) {
          if (offsetAfterBatchAt(batch) <= end) newestMs = Math.max(newestMs, atMs);
          else lackingMs = Math.min(lackingMs, atMs);
        }
      }
    }
    copy.world.count('sites: moments checked');
    if (lackingMs < newestMs)
      copy.world.fail(
        new Error(
          `no-moment: it has a commit from ${newestMs} ms, but lacks one from ${lackingMs} ms`,
        ),
      );
  });
}
