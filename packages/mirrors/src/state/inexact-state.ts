/** Reads the offsets of the source's consumer groups and share groups, using only standard Kafka requests. */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { ZERO_UUID } from '@relevo/base/ids';
import { MQTT_SESSIONS_TOPIC } from '@relevo/coordination/carried/entries';
import type { MirroredStateEntry } from '@relevo/coordination/carried/entries';
import { mirroredGroupOffsetMapKey } from '@relevo/coordination/carried/mirrored-state-builder';
import { packMqttStateRow } from '@relevo/coordination/mqtt/table';
import { SCHEDULES_TOPIC } from '@relevo/domain/schedules';
import { DescribeShareGroupOffsetsApi } from '@relevo/kafka-protocol/gen/apis';
import type { SourceAnswer } from '@relevo/rpc/gen/cluster/mirror-source';
import {
  abridgedList,
  formatMessageWithNames,
  groupBy,
  runAllCollectingApiErrors,
} from '../copy-support.ts';
import type { MirrorLink } from '../mirror-link.ts';
import {
  fetchSourceGroupOffsets,
  listSourceGroups,
  sourceRefusalMessage,
} from '../source-groups.ts';
import type { ListedSourceGroup, SourceGroup } from '../source-groups.ts';
import { MirrorSourceError, UnsupportedApiError } from '../source/source.ts';

/** Errors in reading a share group that no retry can fix. They cause a warning instead of blocking the mirror. */
const LASTING = ['GROUP_AUTHORIZATION_FAILED', 'GROUP_ID_NOT_FOUND', 'UNSUPPORTED_VERSION'];

interface InexactStateDeps {
  readonly groupOffsets: { knownGroups(link: MirrorLink): readonly string[] };
}

/**
 * Reads the source's group offsets with standard Kafka requests, and rejects if some may be
 * missing. Share group settings are taken from `answer`, which only a Relevo source provides.
 */
export async function readSourceGroupOffsetsViaKafkaApi(
  link: MirrorLink,
  deps: InexactStateDeps,
  topics: ReadonlySet<string>,
  answer?: SourceAnswer,
): Promise<ReadonlyMap<string, Uint8Array>> {
  const failures: string[] = [];
  const listed = await listSourceGroups(link, failures, deps.groupOffsets.knownGroups(link));
  const groups = await fetchSourceGroupOffsets(link, listed, failures, topics);
  const { queues, gaps } = await readShareGroupOffsets(
    link,
    listed,
    failures,
    topics,
    answer !== undefined,
  );
  if (failures.length > 0) throw new MirrorSourceError(abridgedList(failures).join('; '));
  const described = (await link.source.metadata([...topics])).topics;
  gaps.push(...(await unmirroredMqttSessionWarnings(link)), ...unmirroredScheduleWarnings(answer));
  const state = new Map<string, MirroredStateEntry>(
    gaps.map((text, at) => [`gap ${at}`, { type: 'gap', text }]),
  );
  if (answer)
    for (const [key, entry] of shareGroupSettingsEntries(link, answer)) state.set(key, entry);
  for (const entry of [
    ...groupOffsetStateEntries(groups, (name) => sourceTopicKey(name, described.get(name)?.id)),
    ...queues,
  ])
    state.set(mirroredGroupOffsetMapKey(entry.topicId, entry.partition, entry.group), entry);
  return new Map([...state].map(([key, entry]) => [key, packMqttStateRow(entry)]));
}

export function shareGroupSettingsEntries(
  link: MirrorLink,
  { groupSettings }: SourceAnswer,
): Map<string, MirroredStateEntry> {
  const entries = new Map<string, MirroredStateEntry>();
  for (const { group, settings, deadLetterOwner: owner } of groupSettings)
    if (link.selectsGroup(group))
      entries.set(`settings ${group}`, { type: 'settings', group, settings: [...settings], owner });
  return entries;
}

/** Returns the key that identifies a source topic: its id, or its name if the source has no topic ids. */
export const sourceTopicKey = (name: string, id: string = ZERO_UUID): string =>
  id === ZERO_UUID ? name : id;

export const groupOffsetStateEntries = (
  groups: readonly SourceGroup[],
  idOf: (topic: string) => string,
): MirroredStateEntry<'offset'>[] =>
  groups.flatMap(({ group, offsets }) =>
    offsets.map(({ topic, ...rest }) => ({ type: 'offset', group, topicId: idOf(topic), ...rest })),
  );

/** Reads the start offsets of the source's share groups. Also returns warnings about what is not copied. */
export async function readShareGroupOffsets(
  { source }: MirrorLink,
  listed: readonly ListedSourceGroup[],
  failures: string[],
  topics: ReadonlySet<string>,
  hasSettings = false,
): Promise<{ queues: MirroredStateEntry<'queue'>[]; gaps: string[] }> {
  const queues: MirroredStateEntry<'queue'>[] = [];
  const shares = listed.filter(({ isShare }) => isShare);
  const unread = new Set(shares.map(({ group }) => group));
  await runAllCollectingApiErrors(
    groupBy(shares, ({ node }) => node),
    failures,
    async ([node, led]) => {
      const groups = led.map(({ group }) => ({ groupId: group, topics: null }));
      const answer = await source
        .call(node, DescribeShareGroupOffsetsApi, () => ({ groups }))
        .catch((error: unknown) => {
          if (!(error instanceof UnsupportedApiError)) throw error;
        });
      for (const { groupId: group, errorCode, topics: read } of answer?.groups ?? []) {
        if (errorCode === 0) unread.delete(group);
        else if (!LASTING.includes(errorCodeFromWireNumber(errorCode)))
          failures.push(sourceRefusalMessage(`queue "${group}"`, errorCode));
        for (const { topicId, partitions } of read.filter(({ topicName }) => topics.has(topicName)))
          for (const { partitionIndex: partition, startOffset, errorCode: code } of partitions) {
            const window = { startOffset, endOffset: startOffset, ranges: [] };
            if (code !== 0) failures.push(sourceRefusalMessage(`queue "${group}"`, code));
            else if (startOffset >= 0)
              queues.push({ type: 'queue', group, topicId, partition, window });
          }
      }
    },
  );
  const gaps = [
    ...formatMessageWithNames(
      'these share groups (queues) keep only their start offsets, so later jobs run again' +
        (hasSettings
          ? ''
          : ', and their settings are not copied (share.isolation.level=read_committed skips aborted jobs)'),
      queues.map(({ group }) => group),
    ),
    ...formatMessageWithNames(
      "the state of these share groups (queues) is not copied, because the source does not describe them to the mirror's user",
      [...unread],
    ),
  ];
  return { queues, gaps };
}

export const unmirroredScheduleWarnings = (answer: SourceAnswer | undefined): string[] =>
  answer?.deniedTopics.includes(SCHEDULES_TOPIC) ||
  answer?.stateTopics.some(({ name }) => name === SCHEDULES_TOPIC)
    ? ['schedules do not carry over: declare them again here']
    : [];

export async function unmirroredMqttSessionWarnings({ source }: MirrorLink): Promise<string[]> {
  const sessions = (await source.metadata([MQTT_SESSIONS_TOPIC])).topics.get(MQTT_SESSIONS_TOPIC);
  return sessions?.error === 'NONE'
    ? ['MQTT sessions and retained messages do not carry over']
    : [];
}
