/**
 * What is stored under a job's name, and what a send does about it. Each job that has had the name
 * is one generation, which is a keyed send of one record:
 *
 *     planned ──(cancel the previous job, if it is replaced; write the record)──> written
 *     written ──(a replacement, or a send after a cancellation)──> planned, as the next generation
 *
 * A request can reach a broker long after its sender has repeated it elsewhere, and has gone on. So
 * a send changes an existing name only if it presents a revision that it has asked for first.
 */
import type { LiveTopic } from '@relevo/controller/image';
import { topicTimelineOf } from '@relevo/controller/metadata/topic-image';
import type { IdempotentSendPlan } from '@relevo/services/relay/idempotent-sends';
import type { ProducedRecordReceipt } from '@relevo/services/relay/records';

/** A name remembers the senders of this many generations. A replacement that is further behind is dropped. */
const GENERATIONS_KEPT = 8;

/** It is stored as JSON in `__relevo_idempotency`, so fields can be added but not changed. */
export interface JobNameEntry {
  readonly topicId: string;
  /** The id of the topic's timeline when the plan was stored. */
  readonly timeline: string;
  readonly generation: number;
  /** The sends that have made the latest generations, oldest first. */
  readonly sendIds: readonly number[];
  readonly plan: IdempotentSendPlan;
  /** The job of the generation before. */
  readonly previous?: ProducedRecordReceipt | undefined;
  /** The queue in which `previous` is cancelled before the record is written. */
  readonly replaceIn?: string | undefined;
  /** Whether other sends may write their own record with the plan's producer id, as its sender seemed to be dead. */
  readonly isContested?: true;
  /** Set by a cancellation by name, because a queue may forget a cancellation before the name expires. */
  readonly isCancelled?: true;
}

export interface NamedJobSendIdentity {
  readonly sendId: number;
  /** Empty unless the send is a replacement. */
  readonly replaceIn: string;
  readonly revision?: number | undefined;
}

/**
 * - `ask`: the sender must present the name's revision.
 * - `begin`: store the next generation. `resume`: finish the send's own.
 * - `contest`: write the send's record in place of the one that another send has planned.
 * - `repeat`: change nothing, and answer with the name's job.
 */
export type NamedSendStep = 'ask' | 'begin' | 'resume' | 'contest' | 'repeat';

/** `isCancelled` says whether a queue has cancelled the name's job. */
export function nextNamedSendStep(
  name: JobNameEntry | undefined,
  send: NamedJobSendIdentity,
  isCancelled: boolean,
): NamedSendStep {
  const { sendId, revision } = send;
  const at = name?.sendIds.indexOf(sendId) ?? -1;
  if (name && at >= 0) return at === name.sendIds.length - 1 ? 'resume' : 'repeat';
  const isPlanned = name !== undefined && name.plan.written === undefined;
  const change = isPlanned ? 'contest' : 'begin';
  if (send.replaceIn !== '') {
    if (revision === undefined) return 'ask';
    const behind = (name?.generation ?? 0) - Math.ceil(revision / 2);
    return behind < GENERATIONS_KEPT ? change : 'repeat';
  }
  if (name === undefined) return 'begin';
  if (!isPlanned && !isCancelled) return 'repeat';
  return revision === jobNameRevision(name) ? change : 'ask';
}

/** Counts a name's states: two for each generation. */
export const jobNameRevision = (name: JobNameEntry | undefined): number =>
  name === undefined ? 0 : 2 * name.generation - (name.plan.written === undefined ? 1 : 0);

export function nextJobNameGeneration(
  topic: LiveTopic,
  stored: JobNameEntry | undefined,
  { sendId, replaceIn }: NamedJobSendIdentity,
  plan: IdempotentSendPlan,
): JobNameEntry {
  const before = jobNameUnlessLostInFailover(topic, stored);
  return {
    topicId: topic.id,
    timeline: topicTimelineOf(topic).id,
    generation: (stored?.generation ?? 0) + 1,
    sendIds: [...(before?.sendIds ?? []), sendId].slice(-GENERATIONS_KEPT),
    plan,
    previous: latestWrittenJob(before),
    replaceIn: replaceIn || undefined,
  };
}

/** Returns the latest job of the name that is known to be written. */
export function latestWrittenJob(
  name: JobNameEntry | undefined,
): ProducedRecordReceipt | undefined {
  const [written] = name?.plan.written ?? [];
  if (name === undefined || written === undefined) return name?.previous;
  const [offset, leaderEpoch, logAppendTimeMs, syncedOn] = written;
  const { details: { partition = 0, timestampMs: own } = {}, wallMs } = name.plan;
  const timestampMs = logAppendTimeMs >= 0 ? logAppendTimeMs : (own ?? wallMs);
  return { partition, offset, leaderEpoch, timestampMs, syncedOn, token: undefined };
}

/** Returns undefined if a failover or restore has removed the name's job, or has interrupted its send. */
export function jobNameUnlessLostInFailover(
  topic: LiveTopic,
  name: JobNameEntry | undefined,
): JobNameEntry | undefined {
  const { id, ancestors } = topicTimelineOf(topic);
  if (name === undefined || name.timeline === id) return name;
  const job = name.plan.written && latestWrittenJob(name);
  const ends = ancestors.find((one) => one.id === name.timeline)?.ends;
  return job && job.offset < (ends?.[job.partition] ?? 0) ? name : undefined;
}
