/**
 * Writes records that have a `jobId` or an `id`. A job with a name is written like a record with an
 * id, but its plan is stored under the name (see `job-name.ts`). Each round of a call reads the
 * names, decides, and writes. Records that another send has overtaken go into the next round.
 */
import { defined } from '@relevo/base/assert';
import { utf8Encode } from '@relevo/base/bytes';
import { ApiError, ignoreApiError } from '@relevo/base/errors';
import type { LiveTopic } from '@relevo/controller/image';
import { checkTopicStateAllows } from '@relevo/controller/topics/topic-state';
import { checkGroupId } from '@relevo/coordination/groups/heartbeat-checks';
import { JOB_ID_HEADER } from '@relevo/domain/queue-headers';
import type { Caller } from '@relevo/services/core/caller';
import { withFailoverRetries } from '@relevo/services/core/failover-retries';
import type { RetryDeps } from '@relevo/services/core/failover-retries';
import { checkRecordIds, sendDeduplicated } from '@relevo/services/relay/record-ids';
import type {
  SendDeduplicatedDeps,
  RecordWithId,
  DeduplicatedSend,
} from '@relevo/services/relay/record-ids';
import type { ProducedRecordReceipt } from '@relevo/services/relay/records';
import {
  latestWrittenJob,
  jobNameRevision,
  nextNamedSendStep,
  jobNameUnlessLostInFailover,
} from './job-name.ts';
import type { NamedJobSendIdentity } from './job-name.ts';
import { NamedJobSendPlanStore } from './named-job-send-plan-store.ts';
import type {
  NamedSendDecision,
  NamedJobSendPlanStoreDeps,
  JobReplacementOutcome,
} from './named-job-send-plan-store.ts';
import { COMPETING_SEND_ID_HEADER } from './job-name-store.ts';
import type { CrossQueueJobLookup } from './cross-queue-job-lookup.ts';

const ROUNDS_MAX = 50;

/** See `RecordWithId` in `produce.proto`. */
interface NamedRecord extends RecordWithId, NamedJobSendIdentity {
  readonly jobId: string;
}

interface NamedSend extends DeduplicatedSend {
  readonly records: readonly NamedRecord[];
}

export interface NamedJobSendResult extends JobReplacementOutcome {
  readonly receipt: ProducedRecordReceipt;
  readonly isRepeat: boolean;
  readonly isCancelled?: boolean;
}

/** See `SendOnceOutcome` in `produce.proto`. */
export type NamedSendOutcome =
  | NamedJobSendResult
  | ApiError
  | { readonly revision: number | undefined };

/** One record of a call. */
interface Entry {
  record: NamedRecord;
  /** Whether the caller repeats the send with the same `sendId`, and so must hold its revision. */
  readonly isRepeatable: boolean;
  outcome?: NamedJobSendResult | ApiError;
}

export interface NamedJobWriterDeps
  extends SendDeduplicatedDeps, RetryDeps, NamedJobSendPlanStoreDeps {
  readonly topicQueues: CrossQueueJobLookup;
}

export class NamedJobWriter {
  readonly #deps: NamedJobWriterDeps;

  constructor(deps: NamedJobWriterDeps) {
    this.#deps = deps;
  }

  /** Returns an outcome for each record. Rejects if the caller should repeat the whole call, or if that is invalid. */
  async send(caller: Caller, request: NamedSend): Promise<NamedSendOutcome[]> {
    const { access, random } = this.#deps;
    access.check(caller, 'produce', 'topic', request.topic);
    if (request.records.every(({ jobId, replaceIn }) => jobId === '' && replaceIn === ''))
      return this.#write(caller, request, request.records);
    checkRecordIds(request.records.map((record) => ({ ...record, id: record.jobId || record.id })));
    const topic = await this.#writable(request);
    const entries = request.records.map((record): Entry => {
      const sendId = record.sendId || Math.floor(random.float() * Number.MAX_SAFE_INTEGER);
      return { record: { ...record, sendId }, isRepeatable: record.sendId !== 0 };
    });
    const knownQueues = new Set<string>();
    for (const entry of entries) await this.#admit(caller, topic, entry, knownQueues);
    const leaders = leadersOf(entries);
    let left = [...new Set(leaders)].sort((a, b) => a - b).flatMap((at) => entries[at] ?? []);
    for (let round = 0; (left = left.filter(isOpen)).length > 0; round++) {
      if (round === ROUNDS_MAX)
        throw new ApiError('REQUEST_TIMED_OUT', 'other sends keep changing the job: try again');
      if ((await this.#attemptSends(caller, request, topic, left)) === 'ask') break;
    }
    return leaders.map((leader, at) => {
      const { outcome, record } = defined(entries[leader], 'a leader');
      if (outcome === undefined) return { revision: record.revision };
      const isOwn = leader === at || outcome instanceof ApiError;
      return isOwn ? outcome : { receipt: outcome.receipt, isRepeat: true };
    });
  }

  /** A topic gets a new timeline when it becomes writable, so only the image of a writable one can judge its names. */
  async #writable({ topic: name, records }: NamedSend): Promise<LiveTopic> {
    const { relay, image } = this.#deps;
    const topic = await relay.producer.topic(name, records);
    return withFailoverRetries(this.#deps, async () => {
      checkTopicStateAllows(image(), topic.id, 'write', 'write to it');
      return image().topicsById.get(topic.id) ?? topic;
    });
  }

  /** Settles the entry if its fields, the caller's rights or the cluster's level forbid the send. */
  async #admit(
    caller: Caller,
    topic: LiveTopic,
    entry: Entry,
    knownQueues: Set<string>,
  ): Promise<void> {
    const { access, queues } = this.#deps;
    const { id, jobId, replaceIn } = entry.record;
    try {
      if (id !== '' && jobId + replaceIn !== '')
        throw new ApiError('INVALID_REQUEST', 'a record with an id has no jobId and no replaceIn');
      if (replaceIn === '') return;
      access.check(caller, 'cancelJobs', 'group', replaceIn);
      access.check(caller, 'cancelJobs', 'topic', topic.name);
      checkGroupId(replaceIn);
      if (!knownQueues.has(replaceIn)) await queues.checkReads(replaceIn, topic.name);
      knownQueues.add(replaceIn);
    } catch (error) {
      if (!(error instanceof ApiError) || error.retriable) throw error;
      entry.outcome = error;
    }
  }

  /** Settles the entries that it can. Returns `ask` if the caller must send the others again. */
  async #attemptSends(
    caller: Caller,
    request: NamedSend,
    topic: LiveTopic,
    entries: readonly Entry[],
  ): Promise<'ask' | undefined> {
    const decisions = await this.#decide(topic, entries, request.timeoutMs);
    const asking: Entry[] = [];
    for (const [entry, { seen, step }] of decisions) {
      if (step === 'repeat')
        entry.outcome = {
          receipt: defined(latestWrittenJob(seen), 'the job of a name'),
          isRepeat: true,
        };
      if (step !== 'ask') continue;
      entry.record = { ...entry.record, revision: jobNameRevision(seen) };
      asking.push(entry);
    }
    // Nothing is written meanwhile, so that the records of a key stay in order.
    if (asking.length > 0) return asking.some((one) => one.isRepeatable) ? 'ask' : undefined;
    const writes = entries.filter(isOpen).map((entry) => {
      const decided = decisions.get(entry);
      return {
        entry,
        plan: decided && new NamedJobSendPlanStore(decided, entry.record, this.#deps),
      };
    });
    const records = writes.map(({ entry: { record }, plan }) =>
      plan === undefined ? record : withName(record, plan),
    );
    const outcomes = records.length === 0 ? [] : await this.#write(caller, request, records);
    for (const [at, { entry, plan }] of writes.entries()) {
      const outcome = defined(outcomes[at], 'an outcome');
      if (plan?.isSuperseded === true) continue;
      if (plan === undefined) entry.outcome = outcome;
      else if (outcome instanceof ApiError)
        entry.outcome = new ApiError(outcome.code, outcome.message.replace(/^id /, 'jobId '));
      else entry.outcome = { ...outcome, isRepeat: false, ...plan.replacement };
    }
    return undefined;
  }

  async #decide(
    topic: LiveTopic,
    entries: readonly Entry[],
    timeoutMs: number | undefined,
  ): Promise<Map<Entry, NamedSendDecision>> {
    const { names, topicQueues } = this.#deps;
    const found = await Promise.all(
      entries
        .filter(({ record }) => record.jobId !== '')
        .map(async (entry) => {
          const at = names.keyOf(topic, entry.record.jobId);
          const seen = await names.settled(at, entry.record.sendId, timeoutMs);
          const name = jobNameUnlessLostInFailover(topic, seen);
          const step = nextNamedSendStep(name, entry.record, name?.isCancelled === true);
          const ifCancelled = nextNamedSendStep(name, entry.record, true);
          const job = step === ifCancelled ? undefined : latestWrittenJob(name);
          return { entry, at, seen, step, ifCancelled, job };
        }),
    );
    const replaceable = await topicQueues.replaceable(
      topic,
      found.flatMap(({ job }) => job ?? []),
    );
    return new Map(
      found.map(({ entry, at, seen, step, ifCancelled, job }) => [
        entry,
        { at, seen, step: job && replaceable.has(job) ? ifCancelled : step },
      ]),
    );
  }

  /** Writes the records, and marks the repeats of ids whose record a queue has cancelled. */
  async #write(
    caller: Caller,
    request: NamedSend,
    records: readonly RecordWithId[],
  ): Promise<(NamedJobSendResult | ApiError)[]> {
    const { topicQueues, image } = this.#deps;
    const outcomes = await sendDeduplicated(this.#deps, caller, { ...request, records });
    const repeats = outcomes.flatMap((one, at) =>
      one instanceof ApiError || !one.isRepeat || records[at]?.store ? [] : one.receipt,
    );
    const topic = image().topicsByName.get(request.topic);
    if (topic === undefined) return outcomes;
    // A send with an id must not fail because of a queue.
    const cancelled = await topicQueues.cancelled(topic, repeats).catch(ignoreApiError);
    return outcomes.map((one) =>
      !(one instanceof ApiError) && cancelled?.has(one.receipt) === true
        ? { ...one, isCancelled: true }
        : one,
    );
  }
}

const isOpen = ({ outcome }: Entry): boolean => outcome === undefined;

/**
 * For each entry, returns the index of the one that is sent for it. Of several with one name, only
 * the first can add a job, and only the last replacement leaves one.
 */
function leadersOf(entries: readonly Entry[]): number[] {
  const firsts = new Map<string, number>();
  const lastReplacements = new Map<string, number>();
  const slotOf = ({ jobId, replaceIn }: NamedRecord): string => JSON.stringify([jobId, replaceIn]);
  for (const [at, { record, outcome }] of entries.entries()) {
    if (record.jobId === '' || outcome !== undefined) continue;
    if (!firsts.has(record.jobId)) firsts.set(record.jobId, at);
    if (record.replaceIn !== '') lastReplacements.set(slotOf(record), at);
  }
  const leaderOf = (at: number): number => {
    const { record, outcome } = defined(entries[at], 'an entry');
    if (record.jobId === '' || outcome !== undefined) return at;
    const first = firsts.get(record.jobId) ?? at;
    return lastReplacements.get(slotOf(record)) ?? (first === at ? at : leaderOf(first));
  };
  return entries.map((_, at) => leaderOf(at));
}

function withName(record: NamedRecord, store: NamedJobSendPlanStore): RecordWithId {
  const { jobId, headers = [] } = record;
  const own = headers.filter(
    ({ key }) => key !== JOB_ID_HEADER && key !== COMPETING_SEND_ID_HEADER,
  );
  const name = { key: JOB_ID_HEADER, value: utf8Encode(jobId) };
  return { ...record, id: jobId, store, headers: [...own, name] };
}
