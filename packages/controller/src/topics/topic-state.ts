/**
 * Decides whether an action, such as producing, is allowed on a topic that is mirrored or frozen
 * (`topic.frozen`). `TABLE` lists the forbidden actions of each state. It needs no row for deleted
 * topics, because requests cannot find those.
 */
import { ApiError } from '@relevo/base/errors';
import type { Uuid } from '@relevo/base/ids';
import type { ClusterImage } from '../image.ts';
import type { MirrorPhase } from '../parts/mirrors.ts';

/**
 * The states that limit what a topic allows. `detached` means that the mirror that copied it has
 * deleted it. If a user undeletes such a topic, it is read-only at first.
 */
type TopicState = 'live' | 'frozen' | 'detached' | Exclude<MirrorPhase, 'promoted'>;

type TopicAction =
  | 'write' // Send its leaders any batch, even a repeat or a transaction's marker.
  | 'append' // Add new records.
  | 'publish' // Promise an MQTT device to append a message of QoS 2.
  | 'alter' // Change its name, partitions or followed settings; delete records; write dead letters.
  | 'progress' // Commit offsets, take or finish jobs, use MQTT sessions.
  | 'retain'; // Update MQTT's retained messages from its log.

type Reason = 'readOnly' | 'promoting' | 'rewinding' | 'frozen';
type Row = Readonly<Partial<Record<TopicAction, Reason>>>;
type Refusal = Pick<ApiError, 'code' | 'message'>;

const COPY: Row = { write: 'readOnly', append: 'readOnly', publish: 'readOnly', alter: 'readOnly' };
const SOON_WRITABLE: Row = { write: 'promoting', append: 'promoting' };

const TABLE: Readonly<Record<TopicState, Row>> = {
  live: {},
  frozen: { append: 'frozen', publish: 'frozen', progress: 'frozen' },
  mirroring: COPY,
  promoting: { ...COPY, retain: 'promoting' },
  rejoining: { ...COPY, progress: 'rewinding', retain: 'rewinding' },
  rewinding: { ...COPY, ...SOON_WRITABLE, progress: 'rewinding', retain: 'rewinding' },
  sealing: { ...COPY, ...SOON_WRITABLE },
  detached: SOON_WRITABLE,
};

/** The topic setting that makes a topic read-only, so that clients can switch to its copy in another cluster. */
export const TOPIC_FROZEN_SETTING = 'topic.frozen';
const FROZEN_TEXT = `has ${TOPIC_FROZEN_SETTING}=true`;

export const isTopicFrozen = ({ topicsById }: ClusterImage, id: Uuid): boolean =>
  topicsById.get(id)?.config.get(TOPIC_FROZEN_SETTING) === 'true';

/** Returns `allowed`, or the reason why the topic's state, such as being mirrored or frozen, forbids the action. */
export function topicStateVerdict(
  image: ClusterImage,
  id: Uuid,
  action: TopicAction,
): Reason | 'allowed' {
  const entry = image.mirroredTopics.get(id);
  const phase = entry?.mirror === '' ? 'detached' : entry?.phase;
  const reason = TABLE[phase === undefined || phase === 'promoted' ? 'live' : phase][action];
  const ifFrozen = reason === 'rewinding' ? undefined : TABLE.frozen[action];
  return ifFrozen && isTopicFrozen(image, id) ? ifFrozen : (reason ?? 'allowed');
}

/** Returns an error if the topic's state forbids the action. `attempt` describes the action in the error message. */
export function topicStateError(
  image: ClusterImage,
  topicId: string | undefined,
  action: TopicAction,
  attempt: string,
): Refusal | undefined {
  // The topic id need not be validated before the cast: an invalid id matches no topic.
  const id = topicId as Uuid;
  const reason = topicStateVerdict(image, id, action);
  if (reason === 'allowed') return undefined;
  const { name, mirror } = image.mirroredTopics.get(id) ?? {};
  const message = {
    readOnly: `topic "${name}" is read-only while mirror "${mirror}" copies it, so you cannot ${attempt}: use the source, or first run "relevo mirror promote ${mirror}"`,
    promoting: `topic "${name}" is being promoted: try again shortly`,
    rewinding: `mirror "${mirror}" is rewinding topic "${name}", so you cannot ${attempt}: try again shortly`,
    frozen: `topic "${image.topicsById.get(id)?.name}" ${FROZEN_TEXT}, as after a switch to another cluster, so you cannot ${attempt}: connect to that cluster`,
  }[reason];
  if (reason === 'rewinding') return { code: 'COORDINATOR_LOAD_IN_PROGRESS', message };
  return { code: reason === 'promoting' ? 'LEADER_NOT_AVAILABLE' : 'POLICY_VIOLATION', message };
}

/** Throws an ApiError if the topic's state, such as being frozen or mirrored, forbids the action. */
export function checkTopicStateAllows(...question: Parameters<typeof topicStateError>): void {
  const refusal = topicStateError(...question);
  if (refusal !== undefined) throw new ApiError(refusal.code, refusal.message);
}

/**
 * Whether an error was caused by `topic.frozen=true`. It matches on the message, because other
 * errors have the code POLICY_VIOLATION too, and released SDKs depend on that code.
 */
export const isFrozenTopicError = ({ code, message }: Refusal): boolean =>
  code === 'POLICY_VIOLATION' && message.includes(FROZEN_TEXT);
