/**
 * Tracks damaged offset ranges in the object store. Records that are still on the brokers' disks
 * are uploaded again. Other ranges are reported until they are readable again, or their records are
 * deleted.
 */
import {
  runWithConcurrencyLimit,
  archiveUnavailableError,
} from '@relevo/archive/archive-object-store-client';
import { firstUploadDamage, verifyUploadedRange } from '@relevo/archive/verify-upload';
import type { VerifiedUploadSpan, OffsetSpan } from '@relevo/archive/verify-upload';
import { errorMessageOf } from '@relevo/base/errors';
import { NO_BROKER, uuid } from '@relevo/base/ids';
import { liveOrSoftDeletedPartitionOf } from '@relevo/controller/metadata/partition-image';
import { hasRemoteOnlyRecords, archivePointerOf } from '@relevo/controller/parts/archive';
import { isLiveTopic, topicLabelOf } from '@relevo/controller/metadata/topic-image';
import { ArchiveBrokerService } from '@relevo/rpc/gen/cluster/archive';
import type { DamagedSpan, Extent } from '@relevo/rpc/gen/cluster/archive-objects';
import type { ArchiveDeps } from './archive-deps.ts';

/** The most damaged offset ranges to remember. The next scan of the object store finds any others again. */
const SPANS_MAX = 1000;
const PROBLEMS_MAX = 10;
const REPAIR_MS = 600_000;
const REPAIRS_AT_ONCE = 4;
/** The wait before unreadable ranges in the object store are read again, per range: 30 s if there are three. */
const RECHECK_MS = 10_000;

export class ArchiveDamagedRangeTracker {
  /** The damaged offset ranges. The array is replaced on each change, so that `!==` detects changes. */
  spans: readonly DamagedSpan[];
  readonly #deps: ArchiveDeps;
  readonly #generation: string;
  #recheckMs = 0;

  constructor(deps: ArchiveDeps, generation: string, spans: readonly DamagedSpan[]) {
    this.#deps = deps;
    this.#generation = generation;
    this.spans = spans;
  }

  get problems(): string[] {
    const { storedTopics } = this.#deps.image();
    const needed = this.spans.filter((span) => this.#isNeeded(span));
    return needed.slice(0, PROBLEMS_MAX).map((span) => {
      const { partition, startOffset, endOffset, problem, isLost } = span;
      const stored = storedTopics.get(uuid(span.topicId));
      const topic = stored ? topicLabelOf(stored) : span.topicId;
      if (!isLost) return `${topic}-${partition} is being repaired from the disks: ${problem}`;
      const lost = `offsets ${startOffset} to ${endOffset - 1} of ${topic}-${partition} have no intact copy: ${problem}`;
      if (!stored || !isLiveTopic(stored)) return `${lost}. To give them up, purge the topic`;
      const command = topic.startsWith('-')
        ? `relevo topic delete-records --partition ${partition} --before ${endOffset} -- ${topic}`
        : `relevo topic delete-records ${topic} --partition ${partition} --before ${endOffset}`;
      return `${lost}. To give up these and all earlier records: ${command}`;
    });
  }

  get isDue(): boolean {
    return this.spans.some((span) => this.#isDue(span));
  }

  /** Records damaged offset ranges of tiered logs, merging those that overlap or are adjacent. */
  add(found: readonly DamagedSpan[]): void {
    for (const span of found.filter((one) => this.#isNeeded(one))) {
      const touched = this.spans.filter((other) => touches(other, span));
      if (touched.some((other) => covers(other, span))) continue;
      const all = [span, ...touched];
      const joined = {
        ...span,
        startOffset: Math.min(...all.map(({ startOffset }) => startOffset)),
        endOffset: Math.max(...all.map(({ endOffset }) => endOffset)),
      };
      this.#replace(touched, joined);
    }
  }

  /** Has leaders upload damaged offset ranges again. A range that no disk has is reread, in case it is intact again. */
  async repairAll(): Promise<void> {
    const { catalog, clock } = this.#deps;
    await catalog.checkRegistered(this.#generation);
    const failures: unknown[] = [];
    const settle = (span: DamagedSpan): Promise<unknown> =>
      this.#repairAndGetRemainder(span).then(
        // Update the damaged offset range, unless it was merged with another during the repair.
        (rest) => this.spans.includes(span) && rest !== span && this.#replace([span], rest),
        (error: unknown) => failures.push(error),
      );
    await runWithConcurrencyLimit(
      this.spans.filter((span) => this.#isDue(span)),
      settle,
      REPAIRS_AT_ONCE,
    );
    this.#recheckMs = clock.monotonicMs() + RECHECK_MS * this.spans.length;
    if (failures.length > 0) throw failures[0];
  }

  /** Tries to repair a damaged offset range. Returns the part that is still damaged, or undefined if none is. */
  async #repairAndGetRemainder(span: DamagedSpan): Promise<DamagedSpan | undefined> {
    if (!this.#isNeeded(span)) return undefined;
    const localStart = span.isLost ? span.endOffset : await this.#repair(span);
    const pointer = archivePointerOf(this.#deps.image(), uuid(span.topicId), span.partition);
    const lost = await lostPartOf(this.#deps, pointer.manifest, {
      startOffset: Math.max(span.startOffset, pointer.startOffset),
      endOffset: Math.min(span.endOffset, localStart),
      limit: localStart,
    });
    if (lost === undefined) return undefined;
    const isSame = span.isLost && covers(lost, span) && covers(span, lost);
    return isSame ? span : { ...span, ...lost, isLost: true };
  }

  /** Asks the leader to upload a damaged range again. Returns the first offset that it still has on disk. */
  async #repair(span: DamagedSpan): Promise<number> {
    const { brokerCalls, image } = this.#deps;
    const { leader = NO_BROKER } =
      liveOrSoftDeletedPartitionOf(image(), uuid(span.topicId), span.partition) ?? {};
    if (leader === NO_BROKER) throw archiveUnavailableError('a damaged partition has no leader');
    const { localLogStartOffset } = await brokerCalls
      .call(leader, ArchiveBrokerService.repairUploads, span, REPAIR_MS)
      .catch((error: unknown) => {
        throw archiveUnavailableError(`broker ${leader}: ${errorMessageOf(error)}`);
      });
    return localLogStartOffset;
  }

  #replace(old: readonly DamagedSpan[], span: DamagedSpan | undefined): void {
    const others = this.spans.filter((other) => !old.includes(other));
    this.spans = others.concat(span ?? []).slice(0, SPANS_MAX);
  }

  #isDue({ isLost }: DamagedSpan): boolean {
    return !isLost || this.#deps.clock.monotonicMs() >= this.#recheckMs;
  }

  #isNeeded({ topicId, partition, startOffset, endOffset }: DamagedSpan): boolean {
    const pointer = archivePointerOf(this.#deps.image(), uuid(topicId), partition);
    return (
      hasRemoteOnlyRecords(pointer) &&
      endOffset > pointer.startOffset &&
      startOffset < pointer.endOffset
    );
  }
}

/**
 * Reads `span` from the object store, and returns the range from its first to its last damaged
 * offset. If the damage continues past the end of `span`, the range is extended, at most to
 * `limit`.
 */
async function lostPartOf(
  { objects }: ArchiveDeps,
  manifest: Extent | undefined,
  span: OffsetSpan & { readonly limit: number },
): Promise<VerifiedUploadSpan | undefined> {
  const first = await firstUploadDamage({ objects }, manifest, span);
  if (first === undefined) return undefined;
  let { endOffset } = span;
  if (
    !(await firstUploadDamage({ objects }, manifest, { startOffset: endOffset - 1, endOffset }))
  ) {
    let last = first;
    for await (const next of verifyUploadedRange({ objects }, manifest, span))
      if (next.problem) last = next;
    return { ...first, endOffset: last.endOffset };
  }
  const rest = { startOffset: endOffset, endOffset: span.limit };
  for await (const next of verifyUploadedRange({ objects }, manifest, rest)) {
    if (next.problem === '') break;
    ({ endOffset } = next);
  }
  return { ...first, endOffset };
}

const touches = (one: DamagedSpan, other: DamagedSpan): boolean =>
  one.topicId === other.topicId &&
  one.partition === other.partition &&
  one.startOffset <= other.endOffset &&
  other.startOffset <= one.endOffset;

const covers = (one: OffsetSpan, other: OffsetSpan): boolean =>
  one.startOffset <= other.startOffset && other.endOffset <= one.endOffset;
