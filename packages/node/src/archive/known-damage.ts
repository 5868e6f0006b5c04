/**
 * The damage that verifying, scrubbing or reading has found in the store. What the disks still have
 * is uploaded again. The rest stays a problem until its object is back, or its records are deleted.
 */
import { inParallel, unavailable } from '@relevo/archive/objects';
import { firstDamage, readBack } from '@relevo/archive/read-back';
import type { CheckedSpan, Span } from '@relevo/archive/read-back';
import { messageOf } from '@relevo/base/errors';
import { NO_BROKER, uuid } from '@relevo/base/ids';
import { storedPartition } from '@relevo/controller/partition-image';
import { hasRemotePart, pointerOf } from '@relevo/controller/parts/archive';
import { labelOf } from '@relevo/controller/topic-image';
import { ArchiveBrokerService } from '@relevo/rpc/gen/cluster/archive';
import type { DamagedSpan, Extent } from '@relevo/rpc/gen/cluster/archive-objects';
import type { ArchiveDeps } from './archive-deps.ts';

/** More spans are not remembered. The next pass of scrubbing finds them again. */
const SPANS_MAX = 1000;
const PROBLEMS_MAX = 10;
const REPAIR_MS = 600_000;
const REPAIRS_AT_ONCE = 4;
/** The pause between two looks for lost objects, for each lost span. */
const RECHECK_MS = 10_000;

export class KnownDamage {
  /** Each change makes a new array. */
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
      const topic = stored ? labelOf(stored) : span.topicId;
      if (!isLost) return `${topic}-${partition} is being repaired from the disks: ${problem}`;
      return (
        `offsets ${startOffset} to ${endOffset - 1} of ${topic}-${partition} have no intact copy: ${problem}. To give up these ` +
        `and all earlier records: relevo topic delete-records ${topic} --partition ${partition} --before ${endOffset}`
      );
    });
  }

  get isDue(): boolean {
    return this.spans.some((span) => this.#isDue(span));
  }

  /** Takes note of damage in tiered logs. It joins the spans that it touches. */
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

  /** Has new damage repaired, and looks whether lost objects are back. */
  async settle(): Promise<void> {
    const { catalog, clock } = this.#deps;
    await catalog.checkRegistered(this.#generation);
    const failures: unknown[] = [];
    const settle = (span: DamagedSpan): Promise<unknown> =>
      this.#remainderOf(span).then(
        // A span that has grown meanwhile is settled in the next run.
        (rest) => this.spans.includes(span) && rest !== span && this.#replace([span], rest),
        (error: unknown) => failures.push(error),
      );
    await inParallel(
      this.spans.filter((span) => this.#isDue(span)),
      settle,
      REPAIRS_AT_ONCE,
    );
    this.#recheckMs = clock.monotonicMs() + RECHECK_MS * this.spans.length;
    if (failures.length > 0) throw failures[0];
  }

  /** What is lost of a span after its repair. The same span if nothing has changed. */
  async #remainderOf(span: DamagedSpan): Promise<DamagedSpan | undefined> {
    if (!this.#isNeeded(span)) return undefined;
    const localStart = span.isLost ? span.endOffset : await this.#repair(span);
    const pointer = pointerOf(this.#deps.image(), uuid(span.topicId), span.partition);
    const lost = await lostPartOf(this.#deps, pointer.manifest, {
      startOffset: Math.max(span.startOffset, pointer.startOffset),
      endOffset: Math.min(span.endOffset, localStart),
      limit: localStart,
    });
    if (lost === undefined) return undefined;
    const isSame = span.isLost && covers(lost, span) && covers(span, lost);
    return isSame ? span : { ...span, ...lost, isLost: true };
  }

  /** Returns the offset from which the uploads are intact now. */
  async #repair(span: DamagedSpan): Promise<number> {
    const { brokerCalls, image } = this.#deps;
    const { leader = NO_BROKER } =
      storedPartition(image(), uuid(span.topicId), span.partition) ?? {};
    if (leader === NO_BROKER) throw unavailable('a damaged partition has no leader');
    const { localLogStartOffset } = await brokerCalls
      .call(leader, ArchiveBrokerService.repairUploads, span, REPAIR_MS)
      .catch((error: unknown) => {
        throw unavailable(`broker ${leader}: ${messageOf(error)}`);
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
    const pointer = pointerOf(this.#deps.image(), uuid(topicId), partition);
    return (
      hasRemotePart(pointer) && endOffset > pointer.startOffset && startOffset < pointer.endOffset
    );
  }
}

/**
 * Narrows a span to its first and last damage. A reader knows only the offset at which it has
 * failed, so damage that goes on after the span is followed up to `limit`.
 */
async function lostPartOf(
  { objects }: ArchiveDeps,
  manifest: Extent | undefined,
  span: Span & { readonly limit: number },
): Promise<CheckedSpan | undefined> {
  const first = await firstDamage({ objects }, manifest, span);
  if (first === undefined) return undefined;
  let { endOffset } = span;
  if (!(await firstDamage({ objects }, manifest, { startOffset: endOffset - 1, endOffset }))) {
    let last = first;
    for await (const next of readBack({ objects }, manifest, span)) if (next.problem) last = next;
    return { ...first, endOffset: last.endOffset };
  }
  const rest = { startOffset: endOffset, endOffset: span.limit };
  for await (const next of readBack({ objects }, manifest, rest)) {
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

const covers = (one: Span, other: Span): boolean =>
  one.startOffset <= other.startOffset && other.endOffset <= one.endOffset;
