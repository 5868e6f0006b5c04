/** Fetches the partitions of one mirror that this broker leads: one loop for each broker of the source. */
import { shellOption } from '@relevo/base/shell-words';
import { defined } from '@relevo/base/assert';
import type { Counter, InjectableIoPorts } from '@relevo/base/ports';
import { sleep, sleepOrYield } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import { isTopicStillMirrored, topicsOfMirror } from '@relevo/controller/parts/mirrors';
import { isCompacted } from '@relevo/controller/settings/topic-config';
import { appendRetryAdvice } from '@relevo/domain/transient-errors';
import { isTopicMirroringPaused, TOPIC_RECREATED_REASON } from './mirror-link.ts';
import type { MirrorLink } from './mirror-link.ts';
import { MirrorCopyStoppedError, sourceDivergedMessage } from './mirror-append-builder.ts';
import type { MirrorPartitionCopier } from './partition-copy.ts';
import type { SchemaSyncScheduler } from './schema-sync-scheduler.ts';
import { unmirrorableTopicReason } from './source-topics.ts';
import { MirrorSourceError } from './source/source.ts';
import type {
  SourcePartition,
  MirrorSourceFetchPosition,
  SourceFetchResult,
} from './source/source.ts';
import { rewriteUnstorableBatches } from './storable-batches.ts';
import type { BatchRewriteDeps } from './storable-batches.ts';

const FETCH_BYTES_MAX = 8 * 2 ** 20;
const FETCH_BYTES_MIN = 4 * 2 ** 10;
const PARTITION_BYTES_MAX = 2 * 2 ** 20;
const LONG_POLL_MS = 500;
/**
 * The shorter long-poll time for a fetch that omits partitions which are not ready to append, so
 * that the next fetch can include them soon.
 */
const SHORT_POLL_MS = 50;
/** After a fetch response below this size, the mirror pauses briefly so that more records accumulate. */
const SMALL_ANSWER_BYTES = 256 * 2 ** 10;
const LINGER_MS = 5;
const LINGER_MS_PER_PARTITION = 0.05;
const EMPTY_ANSWERS_MAX = 40;
const THROTTLED_MAX_MS = 60_000;
const STALE_END_MS = 2_000;
const LOCATE_EVERY_MS = 5_000;
const LOCATE_AGAIN_MS = 400;

export interface MirrorFetcherDeps extends Pick<InjectableIoPorts, 'clock'>, BatchRewriteDeps {
  readonly image: () => ClusterImage;
  readonly copiedBytes: Counter;
  readonly schemas: SchemaSyncScheduler;
}

interface Fetched {
  readonly copy: MirrorPartitionCopier;
  /** The partition and its leader at the source. Undefined until the source has named a leader. */
  place: SourcePartition | undefined;
  /** The schemas of all records below this offset have been copied to this cluster. */
  schemasTo: number;
  awaitsSchemas: boolean;
  /**
   * The number of fetch responses in a row without any records, although the partition is behind.
   */
  emptyAnswers: number;
  /**
   * The wall time since which the source's quota has throttled every fetch of this partition.
   * Undefined if the last fetch was not throttled.
   */
  throttledMs?: number | undefined;
}

interface Asked {
  readonly fetched: Fetched;
  readonly position: MirrorSourceFetchPosition;
}

export class MirrorFetcher {
  readonly #link: MirrorLink;
  readonly #deps: MirrorFetcherDeps;
  /**
   * The partitions to fetch, in request order. A partition that gets records moves to the end,
   * because the source fills its response in this order.
   */
  readonly #all = new Map<MirrorPartitionCopier, Fetched>();
  readonly #loops = new Set<number>();
  #locatedMs = -Infinity;
  #isLocating = false;
  #isMeasuring = false;
  /** The rate limit allows the next fetch at this time. */
  #nextFetchMs = 0;

  constructor(link: MirrorLink, deps: MirrorFetcherDeps) {
    this.#link = link;
    this.#deps = deps;
  }

  /**
   * Sets the partitions to fetch. Call it regularly with all partitions that are still being
   * mirrored. An empty set ends the fetch loops.
   */
  update(copies: ReadonlySet<MirrorPartitionCopier>): void {
    for (const copy of this.#all.keys()) if (!copies.has(copy)) this.#all.delete(copy);
    const schemasTo = this.#link.registry === undefined ? Infinity : 0;
    let lacksLeader = false;
    for (const copy of copies) {
      const fetched = this.#all.get(copy) ?? {
        copy,
        place: undefined,
        schemasTo,
        awaitsSchemas: false,
        emptyAnswers: 0,
      };
      this.#all.set(copy, fetched);
      if (!this.#isActive(copy)) copy.interrupted();
      else if (fetched.place === undefined) lacksLeader = true;
      else void this.#loop(fetched.place.leader);
    }
    const ageMs = this.#deps.clock.monotonicMs() - this.#locatedMs;
    const isDue = ageMs >= (lacksLeader ? LOCATE_AGAIN_MS : LOCATE_EVERY_MS);
    if (isDue && copies.size > 0 && !this.#isLocating) void this.#locate();
  }

  #isActive({ topic, checkpoint }: MirrorPartitionCopier): boolean {
    if (topic === undefined || !isTopicStillMirrored(topic)) return false;
    const skipsGap = checkpoint.isAtGap && this.#link.followsLogStart(topic.name);
    if (checkpoint.stopReason !== '' && !skipsGap) return false;
    return !isTopicMirroringPaused(this.#deps.image(), this.#link, topic.name);
  }

  /** Finds the partitions' leaders at the source, and starts a fetch loop for each leader. */
  async #locate(): Promise<void> {
    const { source } = this.#link;
    const { clock } = this.#deps;
    const all = [...this.#all.values()];
    this.#isLocating = true;
    try {
      const { topics } = await source.metadata([
        ...new Set(all.map(({ copy }) => copy.held.topic)),
      ]);
      const locate = async (fetched: Fetched): Promise<void> => {
        const { held, topic: entry, checkpoint } = fetched.copy;
        const topic = topics.get(held.topic);
        const why = entry ? unmirrorableTopicReason(topic, entry) : 'it is no longer mirrored';
        const place = why === undefined ? topic?.partitions[held.number] : undefined;
        fetched.place = place !== undefined && place.leader >= 0 ? place : undefined;
        // A topic that has stopped for another reason must still learn that it may be the last copy.
        const isNews =
          why === TOPIC_RECREATED_REASON
            ? checkpoint.stopReason !== why
            : checkpoint.stopReason === '';
        if (fetched.place !== undefined || !isNews) return;
        throw why === TOPIC_RECREATED_REASON
          ? new MirrorCopyStoppedError(why)
          : new MirrorSourceError(why ?? appendRetryAdvice('it has no leader at the source'));
      };
      await Promise.all(all.map((one) => one.copy.attempt(() => locate(one))));
      for (const leader of new Set(all.flatMap(({ place }) => place?.leader ?? [])))
        void this.#loop(leader);
      if (!this.#isMeasuring) void this.#refreshEndOffsets(all);
    } catch (error) {
      for (const { copy } of this.#all.values()) if (!copy.isChecked) copy.failed(error);
    }
    this.#isLocating = false;
    this.#locatedMs = clock.monotonicMs();
  }

  /**
   * Asks the source for the end offsets of partitions that are not being fetched, because of a
   * pause, a limit or slow followers. Otherwise their reported lag would stand still.
   */
  async #refreshEndOffsets(all: readonly Fetched[]): Promise<void> {
    const nowMs = this.#deps.clock.wallMs();
    const isStale = (copy: MirrorPartitionCopier): boolean =>
      !this.#isActive(copy) || copy.progress.sourceSeenMs < nowMs - STALE_END_MS;
    const stale = all.flatMap(({ copy, place }) =>
      place && isStale(copy) ? { ...place, copy } : [],
    );
    this.#isMeasuring = true;
    try {
      const ends = await this.#link.source.offsets(stale, 'latest');
      for (const [at, { copy }] of stale.entries()) {
        if (isStale(copy)) copy.sawSourceEnd(ends[at] ?? -1, nowMs);
        if (!this.#isActive(copy)) copy.problem = '';
      }
    } catch (error) {
      for (const { copy } of stale) if (isStale(copy) && !copy.isChecked) copy.failed(error);
    }
    this.#isMeasuring = false;
  }

  async #loop(node: number): Promise<void> {
    if (this.#loops.has(node)) return;
    this.#loops.add(node);
    const { clock, timers } = this.#deps;
    for (;;) {
      const all = [...this.#all.values()].filter(
        ({ copy, place }) => place?.leader === node && this.#isActive(copy),
      );
      if (all.length === 0) break;
      const asked = all.flatMap((fetched): Asked[] => {
        const from = fetched.awaitsSchemas ? undefined : fetched.copy.nextFetch();
        return from && fetched.place ? [{ fetched, position: { ...fetched.place, ...from } }] : [];
      });
      const throttleMs = this.#nextFetchMs - clock.monotonicMs();
      if (throttleMs > 0 || asked.length === 0) {
        await sleepOrYield(
          timers,
          throttleMs > 0 ? Math.min(Math.ceil(throttleMs), LONG_POLL_MS) : SHORT_POLL_MS,
        );
        continue;
      }
      const earlier = Promise.all(asked.map(({ fetched }) => fetched.copy.appended));
      const bytes = await this.#fetch(
        node,
        asked,
        asked.length < all.length ? SHORT_POLL_MS : LONG_POLL_MS,
      );
      if (bytes < SMALL_ANSWER_BYTES)
        await sleep(timers, LINGER_MS + all.length * LINGER_MS_PER_PARTITION);
      // Wait for the previous appends to commit, but only briefly, so that one partition with slow
      // followers does not hold up the others.
      await Promise.race([earlier, sleep(timers, LONG_POLL_MS)]);
    }
    this.#loops.delete(node);
  }

  /**
   * Fetches once from a broker of the source, and appends the batches. Returns their size in bytes.
   */
  async #fetch(node: number, asked: readonly Asked[], maxWaitMs: number): Promise<number> {
    const { clock, copiedBytes } = this.#deps;
    const rate = this.#bytesPerSecond();
    const maxBytes = Math.min(Math.max(Math.floor(rate / 4), FETCH_BYTES_MIN), FETCH_BYTES_MAX);
    const limits = {
      maxWaitMs,
      maxBytes,
      partitionMaxBytes: Math.min(maxBytes, PARTITION_BYTES_MAX),
    };
    const [askedMs, beganMs] = [clock.wallMs(), clock.monotonicMs()];
    try {
      const reads = await this.#link.source.fetch(
        node,
        asked.map(({ position }) => position),
        limits,
      );
      const bytes = reads.reduce(
        (sum, read) => sum + (read.kind === 'records' ? read.batches.length : 0),
        0,
      );
      this.#nextFetchMs = Math.max(this.#nextFetchMs, beganMs) + (1000 * bytes) / rate;
      copiedBytes.add(bytes);
      await rewriteUnstorableBatches(reads, this.#deps);
      const answers = asked
        .map((one, at) => ({ ...one, read: defined(reads[at], 'the answer for a partition') }))
        .filter(({ fetched: { copy } }) => this.#all.has(copy) && this.#isActive(copy));
      await Promise.all(
        answers.map((one) =>
          one.fetched.copy.attempt(() =>
            this.#handleFetchResult(one, one.read, { askedMs, bytes }),
          ),
        ),
      );
      await this.#outOfRange(answers.filter(({ read }) => isOutOfRange(read)));
      return bytes;
    } catch (error) {
      for (const { fetched } of asked) {
        fetched.place = undefined;
        if (this.#all.has(fetched.copy)) fetched.copy.failed(error);
      }
      return 0;
    }
  }

  async #handleFetchResult(
    { fetched, position }: Asked,
    read: SourceFetchResult,
    { askedMs, bytes }: { readonly askedMs: number; readonly bytes: number },
  ): Promise<void> {
    const { copy } = fetched;
    fetched.throttledMs = read.kind === 'throttled' ? (fetched.throttledMs ?? askedMs) : undefined;
    // Report a partition that stays throttled: Kafka never sends a batch that is larger than its
    // quota allows in a whole window.
    if (askedMs > (fetched.throttledMs ?? Infinity) + THROTTLED_MAX_MS)
      throw new MirrorSourceError(
        "the source's quota lets nothing through: raise consumer_byte_rate there",
      );
    if (read.kind === 'throttled' || isOutOfRange(read)) return;
    if (read.kind === 'diverging')
      throw new MirrorCopyStoppedError(
        sourceDivergedMessage(
          Math.min(read.endOffset, position.offset - (copy.isComparing ? 0 : 1)),
        ),
      );
    if (read.kind === 'refused') {
      if (read.code === 'MESSAGE_TOO_LARGE') throw new MirrorCopyStoppedError(read.message);
      fetched.place = undefined;
      throw new MirrorSourceError(read.message);
    }
    if (copy.isComparing) return copy.compare(read, position.offset, bytes > 0);
    if (read.batches.length > 0 || read.highWatermark <= position.offset) fetched.emptyAnswers = 0;
    else if (bytes === 0) fetched.emptyAnswers++;
    if (fetched.emptyAnswers > EMPTY_ANSWERS_MAX) {
      throw new MirrorSourceError(
        `the source sends nothing from offset ${position.offset} on, although it ends at ${read.highWatermark}: ` +
          'check its remote storage; if compaction has removed its last records, write one more there',
      );
    }
    if (read.batches.length > 0 && this.#all.delete(copy)) this.#all.set(copy, fetched);
    const limit = await this.#deps.schemas.limitOf(
      read.batches,
      fetched.schemasTo,
      isCompacted(copy.settings),
    );
    const { problem } = copy;
    await copy.appendFetched(read, { offset: position.offset, askedMs, limit });
    if (read.highWatermark <= limit) return;
    // `copy.take` may have cleared the partition's error message. Put it back if the records still
    // wait for their schemas, because the source's schema registry may still be failing.
    if (position.offset >= limit) copy.problem = problem;
    const next = copy.position()?.offset ?? -1;
    // Records from offset `limit` on cannot be appended until their schemas are copied. Wait for
    // the schemas if the log has reached that offset, or if batches arrived but none was appended.
    if (next >= limit || (next === position.offset && read.batches.length > 0))
      void this.#awaitSchemas(fetched, read.highWatermark);
  }

  /**
   * Pauses a partition until the schemas of its records below `offset` are copied. The records are
   * fetched again afterwards, so that they hold no memory while the registry is slow.
   */
  async #awaitSchemas(fetched: Fetched, offset: number): Promise<void> {
    fetched.awaitsSchemas = true;
    await fetched.copy.attempt(async () => {
      if (await this.#deps.schemas.nextInTime()) fetched.schemasTo = offset;
    });
    fetched.awaitsSchemas = false;
  }

  async #outOfRange(asked: readonly Asked[]): Promise<void> {
    if (asked.length === 0) return;
    const { name, source, options, followsLogStart } = this.#link;
    const positions = asked.map(({ position }) => position);
    const starts = await source.offsets(positions, 'earliest');
    const ends = await source.offsets(positions, 'latest');
    await Promise.all(
      asked.map(({ fetched: { copy }, position: { topic, offset } }, at) => {
        const bounds = { start: starts[at] ?? offset, end: ends[at] ?? offset };
        // The option replaces the stored list, so the advice repeats that.
        const skipping = [...options.followLogStart, topic].join();
        const advice = `"relevo mirror alter ${name} ${shellOption('follow-log-start', skipping)}" skips them`;
        return copy.attempt(() =>
          copy.outOfRange(offset, { ...bounds, maySkip: followsLogStart(topic) }, advice),
        );
      }),
    );
  }

  /**
   * Returns this broker's share of the mirror's rate limit. All brokers that lead partitions of the
   * mirror get equal shares.
   */
  #bytesPerSecond(): number {
    const { name, options } = this.#link;
    if (options.bytesPerSecond === 0) return Infinity;
    const image = this.#deps.image();
    const partitions = topicsOfMirror(image, name)
      .filter(isTopicStillMirrored)
      .flatMap(({ topicId }) => image.topicsById.get(topicId)?.partitions ?? []);
    return (
      options.bytesPerSecond / Math.max(new Set(partitions.map(({ leader }) => leader)).size, 1)
    );
  }
}

const isOutOfRange = (read: SourceFetchResult): boolean =>
  read.kind === 'refused' && read.code === 'OFFSET_OUT_OF_RANGE';
