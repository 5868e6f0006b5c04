/** Warnings about the source's share group, MQTT and HTTP state that a mirror cannot copy. */
import {
  IDEMPOTENCY_KEYS_TOPIC,
  MQTT_RETAINED_MESSAGES_TOPIC,
  MQTT_SESSIONS_TOPIC,
} from '@relevo/coordination/carried/entries';
import { SCHEDULES_TOPIC } from '@relevo/domain/schedules';
import type { SourceAnswer } from '@relevo/rpc/gen/cluster/mirror-source';
import { formatMessageWithNames } from '../copy-support.ts';
import type { MirrorLink } from '../mirror-link.ts';
import { sendRelevoRequestToMirrorSource } from '../moments/ask-source.ts';
import type { ListedSourceGroup } from '../source-groups.ts';
import {
  readShareGroupOffsets,
  unmirroredScheduleWarnings,
  unmirroredMqttSessionWarnings,
} from './inexact-state.ts';

const OF_MQTT = [MQTT_SESSIONS_TOPIC, MQTT_RETAINED_MESSAGES_TOPIC];
/** HTTP idempotency keys are stored hashed with the topic id. Topic ids differ here, so copies would not match. */
const KEYS_STAY =
  'record ids and HTTP idempotency keys do not carry over: a request that the source has accepted is written again if it is repeated here, and the jobId of a job is free again';

/** Warns of state that is not mirrored: HTTP idempotency keys, and MQTT state that the mirror may not read. */
export const unmirroredStateWarnings = ({ deniedTopics, stateTopics }: SourceAnswer): string[] => [
  ...formatMessageWithNames(
    "MQTT sessions and retained messages carry over only if the mirror's user has the right Read on",
    deniedTopics.filter((name) => OF_MQTT.includes(name)),
  ),
  ...formatMessageWithNames(
    "schedules carry over only if the mirror's user has --mirror, or the right Read on",
    deniedTopics.filter((name) => name === SCHEDULES_TOPIC),
  ),
  ...([...deniedTopics, ...stateTopics.map(({ name }) => name)].includes(IDEMPOTENCY_KEYS_TOPIC)
    ? [KEYS_STAY]
    : []),
];

/** Returns warnings about the share group, MQTT and HTTP state that clients would lose by moving here. */
export async function findFailoverStateLossWarnings(
  link: MirrorLink,
  listed: readonly ListedSourceGroup[],
  topics: ReadonlySet<string>,
): Promise<string[]> {
  const answer = await sendRelevoRequestToMirrorSource(link.source, {
    topics: [...topics],
    wantsMoment: true,
  });
  const denied = answer?.deniedTopics ?? [];
  const isExact =
    answer?.topics.every(({ isMirrored }) => !isMirrored) === true &&
    denied.every((name) => [IDEMPOTENCY_KEYS_TOPIC, SCHEDULES_TOPIC, ...OF_MQTT].includes(name));
  if (isExact) return unmirroredStateWarnings(answer);
  const failures: string[] = [];
  const { gaps } = await readShareGroupOffsets(
    link,
    listed,
    failures,
    topics,
    answer !== undefined,
  );
  gaps.push(
    ...failures,
    ...(await unmirroredMqttSessionWarnings(link)),
    ...unmirroredScheduleWarnings(answer),
  );
  const wouldHelp = gaps.length > 0 || denied.includes(MQTT_SESSIONS_TOPIC) ? denied : [];
  return [
    ...gaps,
    ...formatMessageWithNames(
      "queues and MQTT sessions carry over whole only if the mirror's user has the right Read on",
      wouldHelp.filter((name) => name !== IDEMPOTENCY_KEYS_TOPIC && name !== SCHEDULES_TOPIC),
    ),
  ];
}
