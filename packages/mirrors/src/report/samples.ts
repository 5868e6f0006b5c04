/**
 * Samples the latest records of the source's topics, to see whether they carry schema ids, and to
 * estimate the size of tiered topics. DescribeLogDirs reports only the bytes on local disks.
 */
import type { Clock } from '@relevo/base/ports';
import { RECORD_BATCH_MAGIC, MAGIC_AT, baseOffsetAt } from '@relevo/record/batch-header';
import type { CompressionCodecs } from '@relevo/record/compression';
import { endOffsetOf } from '@relevo/record/validate';
import type { SchemaId } from '@relevo/schema/framing';
import { formatMessageWithNames } from '../copy-support.ts';
import type { MirrorLink } from '../mirror-link.ts';
import { firstOffsetNeedingSchema, schemaIdsIn } from '../schema-use.ts';
import { fetchSourceOffsets } from '../source-topics.ts';
import { undefinedOnApiError } from '../source/source.ts';
import type { SourceTopic } from '../source/source.ts';
import type { MirrorTargetBrokerSettings } from './broker-settings.ts';
import { formatSetTopicSettingsCommand } from './command.ts';

const SAMPLE_OFFSETS = 100;
const SAMPLE_BYTES = 64 * 1024;
/** The time limit for sampling records. Topics that were not reached by then are skipped. */
const SAMPLING_MS = 5_000;
const UNITS = ['B', 'kB', 'MB', 'GB', 'TB'];

export interface SamplesDeps {
  readonly clock: Clock;
  readonly codecs: CompressionCodecs;
  readonly localSettings: MirrorTargetBrokerSettings;
}

interface SampledTopic extends SourceTopic {
  readonly starts: readonly number[];
  readonly ends: readonly number[];
  /** How many offsets the mirror would have to copy, summed over the topic's partitions. */
  readonly lag: number;
  readonly tiering: readonly string[];
}

export async function mirrorSourceSampleWarnings(
  { clock, codecs, localSettings }: SamplesDeps,
  link: MirrorLink,
  topics: readonly SampledTopic[],
): Promise<string[]> {
  const tiered = topics.filter(({ tiering }) => tiering.length > 0).sort((a, b) => b.lag - a.lag);
  const endMs = clock.monotonicMs() + SAMPLING_MS;
  const typed: string[] = [];
  let [bytes, offsets] = [0, 0];
  for (const topic of new Set([...tiered, ...(link.registry ? [] : topics)])) {
    const batches = clock.monotonicMs() < endMs ? await sampleOf(link, topic) : undefined;
    if (batches === undefined) continue;
    if (!link.registry && (await firstOffsetNeedingSchema(batches, codecs)) < Infinity)
      typed.push(topic.name);
    if (topic.tiering.length === 0) continue;
    bytes +=
      (topic.lag * batches.length) /
      Math.max((endOffsetOf(batches) ?? 0) - baseOffsetAt(batches), 1);
    offsets += topic.lag;
  }
  // Estimate the size of all tiered topics from the average record size of the sampled ones.
  const all = tiered.reduce((sum, { lag }) => sum + lag, 0);
  const size = offsets > 0 ? `about ${sizeText((bytes * all) / offsets)}` : `${all} offsets`;
  const hasStore = localSettings.textOf('archive.store') !== '';
  return [
    ...formatMessageWithNames(
      'the records of these topics seem to name schemas, which consumers here find only with --registry URL',
      typed,
    ),
    ...formatMessageWithNames(
      `these topics are tiered at the source, and need room for ${size} per replica on the disks here, unless you ${hasStore ? '' : 'set archive.store and '}tier them too`,
      tiered.map(({ name }) => name),
    ),
    ...(hasStore
      ? tiered.map(({ name, tiering }) => formatSetTopicSettingsCommand(name, tiering))
      : []),
  ];
}

/** Returns the schema ids that the latest records of the source's topics name, by topic. */
export async function sampledSchemaIds(
  { clock, codecs }: SamplesDeps,
  link: MirrorLink,
  names: ReadonlySet<string>,
): Promise<Map<string, Set<SchemaId>>> {
  const topics = [...(await link.source.metadata([...names])).topics.values()];
  const starts = await fetchSourceOffsets(link.source, topics, 'earliest');
  const ends = await fetchSourceOffsets(link.source, topics, 'latest');
  const endMs = clock.monotonicMs() + SAMPLING_MS;
  const ids = new Map<string, Set<SchemaId>>();
  for (const { name, partitions } of topics) {
    if (clock.monotonicMs() >= endMs) break;
    const batches = await sampleOf(link, {
      partitions,
      starts: starts.get(name) ?? [],
      ends: ends.get(name) ?? [],
    });
    if (batches) ids.set(name, await schemaIdsIn(batches, codecs));
  }
  return ids;
}

async function sampleOf(
  { source }: MirrorLink,
  { partitions, starts, ends }: Pick<SampledTopic, 'partitions' | 'starts' | 'ends'>,
): Promise<Uint8Array | undefined> {
  const at = ends.findIndex((end, index) => end > (starts[index] ?? 0));
  const partition = partitions[at];
  if (partition === undefined) return undefined;
  const offset = Math.max(starts[at] ?? 0, (ends[at] ?? 0) - SAMPLE_OFFSETS);
  const limits = { maxWaitMs: 0, maxBytes: SAMPLE_BYTES, partitionMaxBytes: SAMPLE_BYTES };
  const [read] =
    (await undefinedOnApiError(
      source.fetch(partition.leader, [{ ...partition, offset, lastEpoch: -1 }], limits),
    )) ?? [];
  return read?.kind === 'records' && read.batches[MAGIC_AT] === RECORD_BATCH_MAGIC
    ? read.batches
    : undefined;
}

function sizeText(bytes: number): string {
  const power = Math.min(Math.floor(Math.log10(Math.max(bytes, 1)) / 3), UNITS.length - 1);
  return `${Number((bytes / 1000 ** power).toPrecision(2))} ${UNITS[power]}`;
}
