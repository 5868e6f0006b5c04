/**
 * Dry runs for creating, altering or promoting a mirror. They report effects and change nothing.
 */
import { ApiError } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import { sleepOrYield } from '@relevo/base/sleep';
import { isTopicStillMirrored, topicsOfMirror } from '@relevo/controller/parts/mirrors';
import type { MirroredTopic } from '@relevo/controller/parts/mirrors';
import { isCompacted, topicSettings } from '@relevo/controller/settings/topic-config';
import { mirrorArguments } from '@relevo/domain/mirror-hints';
import type { MirrorPlan } from '@relevo/rpc/gen/client/mirrors';
import type { MirrorControllerCalls } from './broker-services.ts';
import { topicNotAdoptedMessage } from './mirror-coordinator.ts';
import { abridgedList, formatMessageWithNames } from './copy-support.ts';
import { unmatchedPatterns, mirroringHaltReason } from './mirror-link.ts';
import type { MirrorLink } from './mirror-link.ts';
import {
  readSourceBrokerSettings,
  brokerSettingMismatchWarnings,
} from './report/broker-settings.ts';
import { formatSetTopicSettingsCommand } from './report/command.ts';
import { accessLostAfterFailoverWarnings } from './report/open-resources.ts';
import type { AccessLostAfterFailoverWarningsDeps } from './report/open-resources.ts';
import { checkMirrorSourceApiVersions } from './report/protocol.ts';
import { mirrorSourceSampleWarnings } from './report/samples.ts';
import {
  unmatchedPatternWarnings,
  unmirroredAppInternalTopicWarnings,
} from './report/selection.ts';
import type { RunningMirror, RunningMirrorDeps } from './running-mirror.ts';
import {
  fetchSourceOffsets,
  topicsSelectedByMirror,
  readSourceTopicSettings,
  unmirrorableTopicReason,
} from './source-topics.ts';
import type { SourceTopicSettings } from './source-topics.ts';
import type { MirrorSourceIoPorts } from './source/connection.ts';
import { MirrorSourceError } from './source/source.ts';
import type { SourceMetadata, SourceTopic } from './source/source.ts';
import { schemaContextWarnings } from './topic-contexts.ts';

const NAMES_SHOWN = 5;
const SHORT_TOMBSTONES_MS = 3600_000;
/** Topic settings for durability. They are not copied; the operator is shown a command that would set them. */
const DURABILITY = /^(min\.insync\.replicas|unclean\.leader\.election\.enable|flush\.mode)=/;

export interface MirrorPlansDeps
  extends RunningMirrorDeps, AccessLostAfterFailoverWarningsDeps, MirrorSourceIoPorts {
  readonly controller: MirrorControllerCalls;
}

type Offsets = ReadonlyMap<string, readonly number[]>;

/**
 * Checks a mirror's definition against its source, and returns a plan with the topics that would be
 * new. Rejects if the source cannot be read.
 */
export async function planMirrorDefinition(
  deps: MirrorPlansDeps,
  link: MirrorLink,
  metadata: SourceMetadata,
): Promise<MirrorPlan> {
  const { source, options } = link;
  const image = deps.image();
  const entries = new Map(topicsOfMirror(image, link.name).map((one) => [one.name, one]));
  const topics = topicsSelectedByMirror(link, metadata).filter(
    ({ name }) => entries.get(name)?.phase !== 'promoted',
  );
  const added = topics.filter(({ name }) => !entries.has(name));
  const hidden = "the mirror's user needs the right Describe to see one";
  if (topics.length + entries.size === 0) {
    const others = [...metadata.topics.values()]
      .filter(({ isInternal }) => !isInternal)
      .map(({ name }) => name);
    const blocker = `no topic of the source matches ${listed(options.topics)} (it shows ${listed(others) || 'none'}): a pattern is a regular expression such as "shop.*", and ${hidden}`;
    return { topics: [], groups: [], warnings: [], blockers: [blocker] };
  }
  const starts = await fetchSourceOffsets(source, topics, 'earliest');
  const ends = await fetchSourceOffsets(source, topics, 'latest');
  await checkReadable(link, topics, ends);
  const settings = await readSourceTopicSettings(source, topics);
  const warnings = topicWarnings(link, topics, settings);
  for (const { name } of added) {
    const wanted = settings(name).dropped.filter((one) => DURABILITY.test(one));
    if (wanted.length > 0) warnings.push(formatSetTopicSettingsCommand(name, wanted));
  }
  const missing = unmatchedPatterns(options.topics, [...metadata.topics.keys()]);
  if (missing.length > 0)
    warnings.push(`no topic of the source matches ${listed(missing)} yet; ${hidden}`);
  const blockers = added
    .filter(({ name }) => image.topicsByName.has(name))
    .map(({ name }) => topicNotAdoptedMessage(name));
  const [widest] = added.toSorted((a, b) => b.partitions.length - a.partitions.length);
  if (widest !== undefined && blockers.length === 0) {
    await deps.controller.createTopic({
      name: widest.name,
      topicId: uuidFromBytes(deps.random.bytes(16)),
      config: settings(widest.name).config,
      partitions: widest.partitions.length,
      replicationFactor: options.replicationFactor,
      assignment: [],
      internal: false,
      validateOnly: true,
    });
  }
  const sized = added.map((topic) => ({
    ...topic,
    starts: starts.get(topic.name) ?? [],
    ends: ends.get(topic.name) ?? [],
    lag: sum(ends.get(topic.name)) - sum(starts.get(topic.name)),
    tiering: settings(topic.name).tiering,
  }));
  const rest = await planSurroundings(deps, link, metadata, topics);
  return {
    topics: sized.map(({ name, partitions, lag }) => ({
      name,
      partitions: partitions.length,
      lag,
    })),
    groups: rest.groups,
    warnings: [
      ...warnings,
      ...(await mirrorSourceSampleWarnings(deps, link, sized)),
      ...rest.warnings,
    ],
    blockers: [...blockers, ...rest.blockers],
  };
}

/** Checks that clients which move to this cluster would find their groups, schemas, ACLs and settings here. */
async function planSurroundings(
  deps: MirrorPlansDeps,
  link: MirrorLink,
  metadata: SourceMetadata,
  topics: readonly SourceTopic[],
): Promise<Pick<MirrorPlan, 'groups' | 'warnings' | 'blockers'>> {
  const image = deps.image();
  const [names, all] = [new Set(topics.map(({ name }) => name)), [...metadata.topics.keys()]];
  const found = [await checkMirrorSourceApiVersions(link, topics)];
  for (const part of [deps.groupOffsets, deps.schemaCopy, deps.aclCopy])
    found.push(await part.check(link, names));
  const blockers = found.flatMap((one) => one.blockers);
  const groups = (blockers.length > 0 ? [] : await deps.groupOffsets.read(link, names)).map(
    ({ group }) => group,
  );
  const paused = topicsOfMirror(image, link.name).filter(
    (one) =>
      isTopicStillMirrored(one) &&
      image.topicsById.has(one.topicId) &&
      !link.selectsTopic(one.name),
  );
  const theirs = await readSourceBrokerSettings(link.source, metadata);
  const warnings = [
    ...formatMessageWithNames(
      'these topics are no longer selected, so their copies are paused and fall behind',
      paused.map(({ name }) => name),
    ),
    ...(await unmatchedPatternWarnings(link, all)),
    ...unmirroredAppInternalTopicWarnings(link, all, groups),
    ...found.flatMap((one) => one.warnings),
    ...(await schemaContextWarnings(deps, link, topics)),
    ...brokerSettingMismatchWarnings(theirs, deps.localSettings),
    ...(await accessLostAfterFailoverWarnings(deps, link, theirs, {
      topic: [...names],
      group: groups,
    })),
  ];
  return { groups, warnings, blockers };
}

/** Rejects unless the mirror's user may read the topics at the source. Only a fetch proves that. */
async function checkReadable(
  { source }: MirrorLink,
  topics: readonly SourceTopic[],
  ends: Offsets,
): Promise<void> {
  const positions = topics.flatMap(({ name, partitions: [first] }) =>
    first ? [{ ...first, offset: ends.get(name)?.[0] ?? 0, lastEpoch: -1 }] : [],
  );
  for (const node of new Set(positions.map(({ leader }) => leader))) {
    const led = positions.filter(({ leader }) => leader === node);
    for (const read of await source.fetch(node, led, {
      maxWaitMs: 0,
      maxBytes: 1,
      partitionMaxBytes: 1,
    }))
      if (read.kind === 'refused' && read.code !== 'OFFSET_OUT_OF_RANGE')
        throw new MirrorSourceError(read.message);
  }
}

function topicWarnings(
  link: MirrorLink,
  topics: readonly SourceTopic[],
  settings: (topic: string) => SourceTopicSettings,
): string[] {
  const byWarning = new Map<string, string[]>();
  for (const { name } of topics) {
    const warn = (text: string): void =>
      void byWarning
        .set(text, byWarning.get(text) ?? [])
        .get(text)
        ?.push(name);
    const { config, dropped } = settings(name);
    for (const setting of dropped) warn(`the setting ${setting} does not carry over`);
    if (!['producer', 'uncompressed', 'none', undefined].includes(config.get('compression.type')))
      warn('compression.type has no effect here: let the producers compress');
    const checksSchemas = [...config].some(
      ([setting, value]) =>
        setting.endsWith('.schema.validation') && !['off', 'false'].includes(value),
    );
    if (checksSchemas && link.registry === undefined)
      warn('records are checked against schemas, which are copied only with --registry URL');
    const meant = topicSettings(config);
    if (isCompacted(meant) && meant.deleteRetentionMs < SHORT_TOMBSTONES_MS)
      warn(
        `the copy stops if it is behind for longer than delete.retention.ms=${meant.deleteRetentionMs}: raise that at the source`,
      );
    if (name.endsWith('-repartition') && !link.followsLogStart(name))
      warn(
        "Kafka Streams deletes records here early, which stops the copy: add --follow-log-start '.*-repartition'",
      );
  }
  return [...byWarning].map(([text, names]) => `${listed(names)}: ${text}`);
}

/**
 * Finds what prevents mirrored topics from being promoted (made writable). It reads the source's
 * state twice, `quietMs` apart, to detect activity. With `isAll`, a topic that the mirror selects
 * but the promotion would leave out is a blocker too.
 */
export async function planMirrorPromotion(
  deps: MirrorPlansDeps,
  mirror: RunningMirror,
  {
    entries,
    isAll,
    quietMs,
  }: {
    readonly entries: readonly MirroredTopic[];
    readonly isAll: boolean;
    readonly quietMs: number;
  },
): Promise<MirrorPlan & { readonly ends: Offsets }> {
  const { link } = mirror;
  const before = await lookAt(deps, link, entries);
  await sleepOrYield(deps.timers, quietMs);
  const { metadata, stable, ends, groups } = await lookAt(deps, link, entries);
  const { partitionAt, reports } = await mirror.clusterProgress();
  const image = deps.image();

  const blockers = entries.flatMap((entry) => {
    const { name } = entry;
    let why =
      mirroringHaltReason(image, link, entry) ??
      unmirrorableTopicReason(metadata.topics.get(name), entry);
    const differs = (other: Offsets): boolean => other.get(name)?.join() !== ends.get(name)?.join();
    if (differs(before.ends)) why ??= 'it still grows at the source: stop its producers';
    if (differs(stable)) why ??= 'a transaction is open at the source: let it end or time out';
    return why === undefined ? [] : [`topic "${name}": ${why}`];
  });
  const mirrored = new Set(topicsOfMirror(image, link.name).map(({ name }) => name));
  const planned = new Set(entries.map(({ name }) => name));
  for (const { name } of isAll ? topicsSelectedByMirror(link, metadata) : []) {
    const isOwn = image.topicsByName.has(name) && !mirrored.has(name);
    const isLeftOut = mirrored.has(name) ? isFollowed(deps, name) : true;
    if (!planned.has(name) && isLeftOut)
      blockers.push(
        isOwn
          ? topicNotAdoptedMessage(name)
          : `topic "${name}" is new at the source: try again shortly, or see "relevo mirror status ${link.name}" for what keeps it out`,
      );
  }
  const earlier = new Map(
    before.groups.map(({ group, offsets }) => [group, JSON.stringify(offsets)]),
  );
  const warnings = reports.flatMap((report) => [...report.problems, ...report.warnings]);
  warnings.push(...(await deps.groupOffsets.check(link, planned)).warnings);
  warnings.push(...(await deps.aclCopy.preview(link)).filter((one) => !warnings.includes(one)));
  const sources = entries.flatMap(({ name }) => metadata.topics.get(name) ?? []);
  warnings.push(...(await schemaContextWarnings(deps, link, sources)));
  if (isAll) warnings.push(...deletedCopyPromotionWarnings(deps, link, metadata));
  for (const { group, offsets, hasMembers } of groups) {
    if (earlier.get(group) !== JSON.stringify(offsets))
      blockers.push(`group "${group}" still commits at the source: stop its consumers`);
    else if (hasMembers)
      warnings.push(
        `group "${group}" has members at the source: what they commit after the promotion does not carry over`,
      );
  }
  const topics = entries.map(({ name, topicId }) => {
    const lags = (ends.get(name) ?? []).map((end, at) =>
      Math.max(end - (partitionAt(topicId, at)?.endOffset ?? 0), 0),
    );
    return { name, partitions: lags.length, lag: sum(lags) };
  });
  return { topics, groups: groups.map(({ group }) => group), warnings, blockers, ends };
}

/** Returns a warning for each topic that cannot be promoted because its local copy was deleted. */
export const deletedCopyPromotionWarnings = (
  { image }: RunningMirrorDeps,
  link: MirrorLink,
  { topics }: SourceMetadata,
): string[] =>
  topicsOfMirror(image(), link.name)
    .filter(({ topicId, phase }) => phase !== 'promoted' && !image().topicsById.has(topicId))
    .filter(({ name }) => link.selectsTopic(name) && topics.has(name))
    .map(
      ({ name }) =>
        `topic "${name}" is left out, because its copy was deleted: "relevo mirror resync ${mirrorArguments(link.name, [name])}" copies it again`,
    );

function isFollowed({ image }: MirrorPlansDeps, name: string): boolean {
  const topic = image().topicsByName.get(name);
  return topic !== undefined && image().mirroredTopics.get(topic.id)?.phase === 'mirroring';
}

interface Look {
  readonly metadata: SourceMetadata;
  readonly stable: Offsets;
  readonly ends: Offsets;
  readonly groups: Awaited<ReturnType<MirrorPlansDeps['groupOffsets']['read']>>;
}

async function lookAt(
  { groupOffsets }: MirrorPlansDeps,
  link: MirrorLink,
  entries: readonly MirroredTopic[],
): Promise<Look> {
  const metadata = await link.source.metadata();
  const topics = entries.flatMap(({ name }) => metadata.topics.get(name) ?? []);
  const stable = await fetchSourceOffsets(link.source, topics, 'stable');
  const ends = await fetchSourceOffsets(link.source, topics, 'latest');
  return { metadata, stable, ends, groups: await groupOffsets.read(link, new Set(ends.keys())) };
}

export function checkNoMirrorPlanBlockers({ blockers }: MirrorPlan): void {
  if (blockers.length === 0) return;
  const more = blockers.length > NAMES_SHOWN ? ` (and ${blockers.length - NAMES_SHOWN} more)` : '';
  throw new ApiError(
    'POLICY_VIOLATION',
    `nothing was changed: ${blockers.slice(0, NAMES_SHOWN).join('; ')}${more}`,
  );
}

const sum = (numbers: readonly number[] = []): number =>
  numbers.reduce((total, one) => total + one, 0);

const listed = (names: readonly string[]): string =>
  abridgedList(
    names.map((name) => `"${name}"`),
    NAMES_SHOWN,
  ).join(', ');
