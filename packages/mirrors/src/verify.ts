/**
 * Compares mirrored topics with their source, one partition at a time, using `compareLogs`. The
 * start and end offsets and first batches of many partitions are fetched together, so a small
 * partition needs no request of its own.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { NO_BROKER, brokerId, partitionName } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import { FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import { sleepOrYield } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import { mirrorCheckpointOf, topicsOfMirror } from '@relevo/controller/parts/mirrors';
import type { MirroredTopic } from '@relevo/controller/parts/mirrors';
import { CLEANUP_POLICY_SETTING_NAME } from '@relevo/controller/settings/topic-config';
import { BatchError } from '@relevo/record/batch-error';
import { endOffsetOf } from '@relevo/record/validate';
import { verifiedPartition } from '@relevo/rpc/gen/client/mirrors';
import type { VerifiedPartition } from '@relevo/rpc/gen/client/mirrors';
import type {
  PartitionFetchResult,
  LeaderFetchClient,
  EarliestOrLatestOffsetFinder,
} from './broker-services.ts';
import { compareLogs } from './comparison/compare-logs.ts';
import type { LogDifference, LogComparisonSide } from './comparison/compare-logs.ts';
import type { ComparedLog, LogComparisonCursorDeps } from './comparison/log-comparison-cursor.ts';
import { formatOffsetCount } from './leftovers.ts';
import { isTopicMirroringPaused, mirroringHaltReason } from './mirror-link.ts';
import type { MirrorLink } from './mirror-link.ts';
import { fetchSourceOffsets, topicsSelectedByMirror } from './source-topics.ts';
import { MirrorSourceError } from './source/source.ts';
import type { SourcePartition, SourceFetchResult, SourceTopic } from './source/source.ts';
import { rewriteUnstorableBatches } from './storable-batches.ts';
import type { BatchRewriteDeps } from './storable-batches.ts';

const PROGRESS_MS = 1_000;
const RETRY_MS = 60_000;
/**
 * How long the first calls to the source are retried. It is short, so that a source that is down
 * from the start is reported soon.
 */
const FIRST_RETRY_MS = 5_000;
const READ_BYTES = 4 * 1024 * 1024;
const PARTITIONS_PER_REQUEST = 100;
/** The most attempts to compare one partition. Concurrent retention or compaction can spoil an attempt. */
const ATTEMPTS_MAX = 10;

export interface MirrorVerifyDeps extends LogComparisonCursorDeps {
  readonly codecs: BatchRewriteDeps['codecs'];
  readonly clock: Clock;
  readonly image: () => ClusterImage;
  readonly leaders: LeaderFetchClient;
  readonly offsets: EarliestOrLatestOffsetFinder;
}

/**
 * Compares mirrored topics with their source, and yields each partition's progress and result.
 * Throws at the end if a comparison was inconclusive. With `needsAll`, a source topic that should
 * be mirrored but does not exist here is reported as a difference.
 */
export async function* verifyMirroredTopics(
  deps: MirrorVerifyDeps,
  link: MirrorLink,
  topics: readonly MirroredTopic[],
  needsAll: boolean,
): AsyncGenerator<VerifiedPartition> {
  const run = new MirrorVerification(deps, link);
  const results = run.results(topics, needsAll);
  try {
    for (let next = results.next(); ;) {
      const step = await new Promise<Awaited<typeof next> | undefined>((resolve, reject) => {
        const timer = deps.timers.after(PROGRESS_MS, () => resolve(undefined));
        void next.then(resolve, reject).finally(() => timer.cancel());
      });
      if (step?.done) return;
      const report = step?.value ?? run.current;
      if (report !== undefined) yield { ...report };
      if (step !== undefined) next = results.next();
    }
  } finally {
    run.isStopped = true;
  }
}

interface Task {
  readonly entry: MirroredTopic;
  readonly report: { -readonly [Field in keyof VerifiedPartition]: VerifiedPartition[Field] };
  /**
   * The first fetch response from the source and from the copy, at the start of the compared range.
   */
  fetched: Partial<Record<LogComparisonSide, SourceFetchResult | PartitionFetchResult | undefined>>;
}

class MirrorVerification {
  current: VerifiedPartition | undefined;
  isStopped = false;
  readonly #deps: MirrorVerifyDeps;
  readonly #link: MirrorLink;
  readonly #atSource = new Map<string, SourceTopic | undefined>();
  #nextFetchMs = 0;

  constructor(deps: MirrorVerifyDeps, link: MirrorLink) {
    [this.#deps, this.#link] = [deps, link];
  }

  async *results(
    topics: readonly MirroredTopic[],
    needsAll: boolean,
  ): AsyncGenerator<VerifiedPartition, void> {
    await this.#retrying([], () => this.#refresh(topics), FIRST_RETRY_MS);
    const tasks = topics.flatMap((entry) => this.#tasksOf(entry));
    const lacking = needsAll
      ? await this.#retrying([], () => this.#neverCopied(), FIRST_RETRY_MS)
      : [];
    if (tasks.length + lacking.length === 0)
      throw new ApiError('INVALID_REQUEST', 'there is nothing to compare: no copy is left here');
    for (const topic of lacking)
      yield verifiedPartition({ topic, isDone: true, difference: 'the copy lacks this topic' });
    const groups: Task[][] = [];
    while (tasks.length > 0) groups.push(tasks.splice(0, PARTITIONS_PER_REQUEST));
    for (const group of groups) {
      await this.#retrying(group, async (some) => {
        const ends = await this.#offsets('copy', some, 'latest');
        some.forEach(({ report }, index) => (report.endOffset = ends[index] ?? 0));
      });
    }
    const unknown: string[] = [];
    for (const group of groups) {
      await this.#retrying(group, (some) => this.#prepare(some));
      for (const task of group) {
        const { report } = task;
        this.current = report;
        const found = await this.#compare(task);
        task.fetched = {};
        report.difference ||= found?.text ?? '';
        if (report.difference === '') report.offset = report.endOffset;
        report.difference ||= this.#leftBehind(task);
        this.current = undefined;
        if (found?.kind === 'unknown') unknown.push(`${nameOf(task)} (${found.text})`);
        else yield { ...report, isDone: true };
      }
    }
    if (unknown.length === 0) return;
    const more = unknown.length > 1 ? ` and ${unknown.length - 1} more` : '';
    const advice = 'verify when the mirror has no lag and before its promotion';
    throw new MirrorSourceError(
      `cannot tell whether both sides are equal in ${unknown[0]}${more}: ${advice}`,
    );
  }

  /**
   * Lists the source's topics that should be mirrored but never were, for example because a local
   * topic has the same name. Once all mirroring has ended, topics that were never written to are
   * ignored.
   */
  async #neverCopied(): Promise<string[]> {
    const link = this.#link;
    const known = new Set(topicsOfMirror(this.#deps.image(), link.name).map(({ name }) => name));
    const selected = topicsSelectedByMirror(link, await link.source.metadata());
    const lacking = selected.filter(({ name }) => !known.has(name));
    if (!this.#deps.image().mirrors.get(link.name)?.isClosed)
      return lacking.map(({ name }) => name);
    const ends = await fetchSourceOffsets(link.source, lacking, 'latest');
    return [...ends].flatMap(([name, offsets]) => (offsets.some((end) => end > 0) ? name : []));
  }

  /** Describes the source's offsets that will never be copied. Empty if the mirror is only lagging or paused. */
  #leftBehind({ entry, report: { partition, endOffset, lag } }: Task): string {
    if (lag === 0) return '';
    const [image, link] = [this.#deps.image(), this.#link];
    const text = `the copy lacks ${formatOffsetCount(lag)} from ${endOffset} on`;
    if (entry.phase === 'promoted')
      return `${text}, stranded at the source by the promotion or failover`;
    const isStopped = mirrorCheckpointOf(image, entry.topicId, partition).stopReason !== '';
    return isStopped || !link.selectsTopic(entry.name)
      ? `${text}: ${mirroringHaltReason(image, link, entry)}`
      : '';
  }

  #tasksOf(entry: MirroredTopic): Task[] {
    const { name: topic, topicId, phase } = entry;
    const [image, source] = [this.#deps.image(), this.#atSource.get(topic)];
    // Skip partitions that were added after the topic's promotion: they were never mirrored.
    const here = (image.topicsById.get(topicId)?.partitions ?? []).filter(
      (_, index) =>
        phase !== 'promoted' || mirrorCheckpointOf(image, topicId, index).finalOffset >= 0,
    ).length;
    const there = source?.partitions.length ?? 0;
    return Array.from({ length: Math.max(1, here, there) }, (_, partition) => {
      let difference = '';
      if (here === 0) difference = 'the copy of the topic was deleted';
      else if (there === 0) difference = 'the source lacks this topic';
      else if (source?.id !== entry.sourceTopicId)
        difference = 'the topic has another id at the source: it was created again';
      else if (partition >= Math.min(here, there))
        difference = `the ${here < there ? 'copy' : 'source'} lacks this partition`;
      return { entry, report: verifiedPartition({ topic, partition, difference }), fetched: {} };
    });
  }

  async #prepare(tasks: readonly Task[]): Promise<void> {
    // Read the copy's log start offset before the source's. Both can advance between the two reads,
    // and in the other order the copy could seem to have deleted records that the source still has.
    const ownStarts = await this.#offsets('copy', tasks, 'earliest');
    const starts = await this.#offsets('source', tasks, 'earliest');
    const ends = await this.#offsets('source', tasks, 'latest');
    const image = this.#deps.image();
    for (const [index, { entry, report }] of tasks.entries()) {
      const [ownStart = 0, start = 0, end = 0] = [ownStarts[index], starts[index], ends[index]];
      const checkpoint = mirrorCheckpointOf(image, entry.topicId, report.partition);
      const { finalOffset, stopReason, startOffset: copiedFrom } = checkpoint;
      const isPromoted = image.mirroredTopics.get(entry.topicId)?.phase === 'promoted';
      // If the source's log starts after the copy's end offset, the records in between seem lost.
      // But that end offset was read earlier, so this is certain only if mirroring is paused or has
      // ended.
      const standsStill =
        entry.phase === 'promoted' || isTopicMirroringPaused(image, this.#link, entry.name);
      const maySkip =
        copiedFrom < 0 || copiedFrom >= start || this.#link.followsLogStart(entry.name);
      if (finalOffset >= 0) report.endOffset = Math.min(report.endOffset, finalOffset);
      report.offset = report.startOffset = Math.min(Math.max(start, ownStart), report.endOffset);
      report.lag = Math.max(0, end - Math.max(start, report.endOffset));
      if (end < report.endOffset)
        report.difference = `the source ends at offset ${end}, and the copy at ${report.endOffset}`;
      else if (entry.phase === 'promoted' && report.endOffset < finalOffset)
        report.difference = `the copy lacks offsets ${report.endOffset} to ${finalOffset - 1}`;
      else if (ownStart > start && !isPromoted)
        report.difference = `the copy lacks offsets ${start} to ${ownStart - 1}`;
      else if (start > report.endOffset && (stopReason !== '' || (standsStill && !maySkip)))
        report.difference = `the source has deleted offsets ${report.endOffset} to ${start - 1}, which the copy lacks`;
    }
    const filled = tasks.filter(({ report }) => report.startOffset < report.endOffset);
    await this.#fetch('source', filled);
    await this.#fetch('copy', filled);
  }

  async #compare(task: Task): Promise<LogDifference | undefined> {
    const policy = this.#deps
      .image()
      .topicsById.get(task.entry.topicId)
      ?.config.get(CLEANUP_POLICY_SETTING_NAME);
    const logs = { source: this.#logOf('source', task), copy: this.#logOf('copy', task) };
    const comparison = {
      ...logs,
      isCompacted: policy?.includes('compact') ?? false,
      progress: task.report,
    };
    let before: LogDifference | undefined;
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      if (attempt > 0) await this.#retrying([task], (some) => this.#prepare(some));
      if (task.report.difference !== '') return undefined;
      try {
        const found = await compareLogs(this.#deps, comparison);
        if (found === undefined || found.kind === 'certain' || found.text === before?.text)
          return found;
        before = found;
      } catch (error) {
        if (error instanceof BatchError)
          return {
            kind: 'unknown',
            text: `a batch from offset ${task.report.offset} on cannot be read: ${error.message}`,
          };
        if (!isOutOfRange(error)) throw error;
      }
    }
    return { kind: 'unknown', text: 'its records are removed faster than they are compared' };
  }

  #logOf(side: LogComparisonSide, task: Task): ComparedLog {
    const read = async (offset: number): Promise<Uint8Array> => {
      const batchesOf = (answer: Task['fetched'][LogComparisonSide]): Uint8Array | undefined =>
        answer?.kind === 'records' && (endOffsetOf(answer.batches) ?? 0) > offset
          ? answer.batches
          : undefined;
      const first = offset === task.report.startOffset && batchesOf(task.fetched[side]);
      if (first) return first;
      const fresh: Task = { ...task, fetched: {} };
      await this.#fetch(side, [fresh], offset);
      const [answer, where] = [fresh.fetched[side], `offset ${offset} of the ${side}`];
      if (answer?.kind === 'refused')
        throw new ApiError(answer.code, `${where}: ${answer.message || answer.code}`);
      return (
        batchesOf(answer) ??
        Promise.reject(new MirrorSourceError(`a read at ${where} gives no records`))
      );
    };
    return {
      read: (offset) => this.#retrying([task], () => read(offset)),
      highWatermark: async () =>
        (await this.#retrying([task], () => this.#offsets(side, [task], 'latest')))[0] ?? 0,
    };
  }

  async #fetch(side: LogComparisonSide, tasks: readonly Task[], from?: number): Promise<void> {
    const { clock, timers, leaders, image } = this.#deps;
    const rate = this.#link.options.bytesPerSecond || Infinity;
    const maxBytes = Math.min(READ_BYTES, rate);
    const partitionMaxBytes = Math.ceil(maxBytes / tasks.length);
    const nodes = tasks.map((task) =>
      side === 'source'
        ? this.#partitionOf(task).leader
        : (image().topicsById.get(task.entry.topicId)?.partitions[task.report.partition]?.leader ??
          NO_BROKER),
    );
    for (const node of new Set(nodes)) {
      if (node < 0) throw new ApiError('LEADER_NOT_AVAILABLE', `the ${side} has no leader`);
      const led = tasks.filter((_, index) => nodes[index] === node);
      if (side === 'copy') {
        const common = { maxBytes: partitionMaxBytes, lastEpoch: undefined, damaged: false };
        const partitions = led.map(
          ({ entry: { topicId }, report: { partition, startOffset } }) => ({
            topicId,
            partition,
            offset: from ?? startOffset,
            ...common,
          }),
        );
        const answers = await leaders.fetch(brokerId(node), {
          partitions,
          upTo: 'committed',
          maxWaitMs: 0,
          maxBytes,
        });
        for (const { entry, report, fetched } of led)
          fetched.copy = answers.find(
            (one) => one.topicId === entry.topicId && one.partition === report.partition,
          );
        continue;
      }
      await sleepOrYield(timers, this.#nextFetchMs - clock.monotonicMs());
      if (this.isStopped) return;
      this.#nextFetchMs = clock.monotonicMs();
      const positions = led.map((task) => ({
        ...this.#partitionOf(task),
        offset: from ?? task.report.startOffset,
        lastEpoch: -1,
      }));
      const answers = await this.#link.source.fetch(node, positions, {
        maxWaitMs: 0,
        maxBytes,
        partitionMaxBytes,
      });
      await rewriteUnstorableBatches(answers, this.#deps);
      led.forEach(({ fetched }, index) => (fetched.source = answers[index]));
      for (const one of answers)
        if (one.kind === 'records') this.#nextFetchMs += (1_000 * one.batches.length) / rate;
    }
  }

  #offsets(
    side: LogComparisonSide,
    tasks: readonly Task[],
    which: 'earliest' | 'latest',
  ): Promise<number[]> {
    if (side === 'source')
      return this.#link.source.offsets(
        tasks.map((task) => this.#partitionOf(task)),
        which,
      );
    return Promise.all(
      tasks.map(({ report }) => this.#deps.offsets.find(report.topic, report.partition, which)),
    );
  }

  #partitionOf({ entry, report }: Task): SourcePartition {
    const found = this.#atSource.get(entry.name)?.partitions[report.partition];
    if (found?.topicId === entry.sourceTopicId) return found;
    throw new MirrorSourceError(`the source no longer has topic "${entry.name}"`);
  }

  async #refresh(topics: readonly MirroredTopic[]): Promise<void> {
    const names = [...new Set(topics.map(({ name }) => name))];
    const metadata = await this.#link.source.metadata(names);
    for (const name of names) {
      const topic = metadata.topics.get(name);
      if (topic?.partitions.length === 0 && topic.error !== 'UNKNOWN_TOPIC_OR_PARTITION')
        throw new MirrorSourceError(`the source does not describe topic "${name}": ${topic.error}`);
      this.#atSource.set(name, topic);
    }
  }

  /**
   * Runs `call` with retries for up to `retryMs`. Each attempt gets the partitions (`tasks`) in
   * which no difference from the source has been found yet.
   */
  async #retrying<Result>(
    tasks: readonly Task[],
    call: (some: Task[]) => Promise<Result>,
    retryMs = RETRY_MS,
  ): Promise<Result> {
    const { clock, timers, random } = this.#deps;
    let endMs: number | undefined;
    this.current ??= tasks[0]?.report;
    for (let attempt = 0; !this.isStopped; attempt++) {
      try {
        if (attempt > 0 && tasks.length > 0) await this.#refresh(tasks.map(({ entry }) => entry));
        return await call(tasks.filter(({ report }) => report.difference === ''));
      } catch (error) {
        if (isOutOfRange(error) || error instanceof BatchError) throw error;
        endMs ??= clock.monotonicMs() + retryMs;
        const isFinal =
          error instanceof ApiError && !error.retriable && !(error instanceof MirrorSourceError);
        const what = tasks.length === 1 ? tasks.map(nameOf).join() : 'the mirror';
        if (isFinal || clock.monotonicMs() >= endMs)
          throw new MirrorSourceError(`cannot verify ${what}: ${errorMessageOf(error)}`, {
            cause: error,
          });
        await sleepOrYield(timers, backoffMs(FAILOVER_RETRY, attempt, random));
      }
    }
    throw new MirrorSourceError('the verification was stopped');
  }
}

const nameOf = ({ report }: Task): string => partitionName(report.topic, report.partition);

const isOutOfRange = (error: unknown): boolean =>
  error instanceof ApiError && error.code === 'OFFSET_OUT_OF_RANGE';
