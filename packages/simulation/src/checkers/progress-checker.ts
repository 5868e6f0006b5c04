/**
 * Judges progress (invariants C4 and C5). The workload tells each `OrderedWorkProgress` what is due and what is
 * finished, the scenario registers each `InjectedProblem` that it causes, and the clients pass on what their
 * `health()` says. Then:
 *
 * - A lane that no trouble touches moves within `MOVES_WITHIN_MS`.
 * - A touched lane moves within the trouble's `reportedWithinMs`, or one of its clients gives a true reason.
 * - A reason is true if a trouble accounts for it. Any other is a false alarm.
 * - The age of a reader's oldest unfinished work is true too.
 * - A trouble counts until `POST_FAULT_RECOVERY_GRACE_MS` after its end.
 */
import type { Health, HealthProblem } from '@relevo/client';

const MOVES_WITHIN_MS = 3_000;
/** `health()` reports a problem after 5 s, and a client takes some seconds to notice a silent broker. */
const REPORTED_WITHIN_MS = 10_000;
export const POST_FAULT_RECOVERY_GRACE_MS = 10_000;
/** The SDK samples the age of its work every 2 s, and a probe's answer is up to a second old. */
const AGE_ERROR_MS = 3_000;

/** A problem from `health()`, or one of the two other states in which a client is not ready. */
interface Reason extends Omit<HealthProblem, 'cause'> {
  readonly cause: HealthProblem['cause'] | 'disconnected' | 'starting';
}

/** One application's share of one partition. */
export interface SimulatedAppPartition {
  readonly application: string;
  /** The processes that may do the work. */
  readonly hosts: readonly string[];
  readonly topic: string;
  readonly partition: number;
  /** A topic to which the application must write to finish its work. */
  readonly output?: string | undefined;
}

/** Something that the scenario really does to the cluster or to an application. */
export interface InjectedProblem {
  readonly what: string;
  /** Selects the lanes that may stand still. Default: all. */
  readonly touches?: (lane: SimulatedAppPartition) => boolean;
  /** The causes that are true of these lanes. Default: none, so they must move again by themselves. */
  readonly causes?: readonly Reason['cause'][];
  /** The only process of which the causes are true. Default: any. */
  readonly host?: string;
  /** Whether this record is one that holds things up. A reason that names another is untrue. Default: any of the lane. */
  readonly isCulprit?: (partition: number | undefined, offset: number | undefined) => boolean;
  /** How long a lane may stand still without a reason. Default: `REPORTED_WITHIN_MS`. */
  readonly reportedWithinMs?: number;
  /** Whether `host` itself must give a reason within that time, even if others do its work. */
  readonly mustBeTold?: boolean;
  /** Whether `host` has one unfinished record all the time, so that `oldestUnfinishedMs` must show that by then. */
  readonly holdsRecord?: boolean;
}

interface Answer {
  readonly isLive: boolean;
  readonly reasons: readonly Reason[];
  /** The highest `oldestUnfinishedMs` of the process's readers. */
  readonly ageMs: number;
}

interface Registered extends InjectedProblem {
  readonly beganMs: number;
  endedMs: number;
}

/** Work that is done in order, or nearly so. It moves when its oldest unfinished item is finished. */
export class OrderedWorkProgress {
  readonly place: SimulatedAppPartition;
  /** When the lane last moved, got work after having none, or had a true reason to stand still. */
  lastHealthyMs = 0;
  readonly #nowMs: () => number;
  readonly #unfinished = new Set<number>();
  /** A reader can finish a record before its writer learns the offset. */
  readonly #finished = new Set<number>();

  constructor(place: SimulatedAppPartition, nowMs: () => number) {
    this.place = place;
    this.#nowMs = nowMs;
  }

  get oldest(): number | undefined {
    return this.#unfinished.values().next().value;
  }

  due(item: number): void {
    if (this.oldest === undefined) this.lastHealthyMs = this.#nowMs();
    if (!this.#finished.has(item)) this.#unfinished.add(item);
  }

  finished(item: number): void {
    if (item === this.oldest) this.lastHealthyMs = this.#nowMs();
    this.#unfinished.delete(item);
    this.#finished.add(item);
  }

  /** Forgets the unfinished work, which has died with its process. */
  clear(): void {
    this.#unfinished.clear();
  }
}

export class ClientProgressChecker {
  readonly lanes: OrderedWorkProgress[] = [];
  readonly #nowMs: () => number;
  readonly #count: (what: string) => void;
  readonly #troubles: Registered[] = [];
  /** The latest answer of each living process. */
  readonly #answers = new Map<string, Answer>();

  constructor(nowMs: () => number, count: (what: string) => void) {
    this.#nowMs = nowMs;
    this.#count = count;
  }

  addPartitionProgress(place: SimulatedAppPartition): OrderedWorkProgress {
    const lane = new OrderedWorkProgress(place, this.#nowMs);
    this.lanes.push(lane);
    return lane;
  }

  /** Registers a trouble, and returns a function that notes its end. */
  begin(trouble: InjectedProblem): () => void {
    const registered = { ...trouble, beganMs: this.#nowMs(), endedMs: Infinity };
    this.#troubles.push(registered);
    return () => void (registered.endedMs = Math.min(registered.endedMs, this.#nowMs()));
  }

  /** Registers a trouble that the product must get over by itself, such as a change of leader. */
  noteTransientProblem(trouble: InjectedProblem): void {
    this.begin(trouble)();
  }

  /** Notes what a process answers to a probe. */
  noteProbeAnswer(host: string, health: Health): void {
    const ageMs = Math.max(0, ...health.readers.map((each) => each.oldestUnfinishedMs ?? 0));
    this.#answers.set(host, { isLive: health.isLive, reasons: reasonsOf(health), ageMs });
  }

  died(host: string): void {
    this.#answers.delete(host);
  }

  /** Whether no process reports anything, and every lane is empty or has moved since `sinceMs`. */
  isHealthySince(sinceMs: number): boolean {
    return (
      [...this.#answers.values()].every(({ reasons }) => reasons.length === 0) &&
      this.lanes.every(
        ({ oldest, lastHealthyMs: wellMs }) => oldest === undefined || wellMs > sinceMs,
      )
    );
  }

  /** Returns the anomalies. Call it a few times a second. */
  *check(): Generator<string> {
    const nowMs = this.#nowMs();
    const troubles = this.#troubles.filter(
      ({ endedMs }) => nowMs < endedMs + POST_FAULT_RECOVERY_GRACE_MS,
    );
    for (const lane of this.lanes) yield* this.#checkPartitionProgress(lane, troubles);
    for (const [host, answer] of this.#answers) yield* this.#checkAnswer(host, answer, troubles);
    for (const trouble of troubles)
      if (nowMs < trouble.endedMs) yield* this.#checkProblemReported(trouble);
  }

  /** Checks that all that a process says is true. */
  *#checkAnswer(
    host: string,
    answer: Answer,
    troubles: readonly InjectedProblem[],
  ): Generator<string> {
    const { isLive, reasons, ageMs } = answer;
    const places = this.lanes.map(({ place }) => place).filter(({ hosts }) => hosts.includes(host));
    for (const reason of reasons) {
      if (places.some((place) => isTrue(reason, host, place, troubles)))
        this.#count(`true reason: ${reason.cause}`);
      else yield `C5 false-alarm: ${host} reports ${show(reason)}, ${during(troubles)}`;
    }
    if (!isLive && !reasons.some(({ cause }) => cause === 'hanging'))
      yield `C5 not-live: a restart of ${host} would not help, ${during(troubles)}`;
    const isTouched = places.some((place) => troubles.some((each) => isTouching(each, place)));
    if (!isTouched && ageMs > MOVES_WITHIN_MS + AGE_ERROR_MS)
      yield `C5 false-age: ${host} reports work that is ${ageMs} ms old, ${during(troubles)}`;
  }

  /** Checks that a process says what it must of a lasting trouble. */
  *#checkProblemReported(trouble: Registered): Generator<string> {
    const {
      what,
      host = '',
      mustBeTold,
      holdsRecord,
      reportedWithinMs = REPORTED_WITHIN_MS,
    } = trouble;
    const answer = this.#answers.get(host);
    if (answer === undefined) return;
    const forMs = Math.round(this.#nowMs() - trouble.beganMs);
    if (forMs <= reportedWithinMs) return;
    if (mustBeTold === true && answer.reasons.length === 0)
      yield `C4 untold: ${host} reports nothing after ${forMs} ms of: ${what}`;
    if (holdsRecord === true && answer.ageMs < forMs - AGE_ERROR_MS)
      yield `C4 untold-age: ${host} reports an age of ${answer.ageMs} ms after ${forMs} ms of: ${what}`;
  }

  *#checkPartitionProgress(
    lane: OrderedWorkProgress,
    troubles: readonly InjectedProblem[],
  ): Generator<string> {
    const { place, oldest } = lane;
    if (oldest === undefined) return;
    const isExplained = place.hosts.some((host) =>
      this.#answers.get(host)?.reasons.some((reason) => isTrue(reason, host, place, troubles)),
    );
    if (isExplained) lane.lastHealthyMs = this.#nowMs();
    const touching = troubles.filter((trouble) => isTouching(trouble, place));
    const limitsMs = touching.map(({ reportedWithinMs = REPORTED_WITHIN_MS }) => reportedWithinMs);
    const stillMs = Math.round(this.#nowMs() - lane.lastHealthyMs);
    if (stillMs <= Math.max(MOVES_WITHIN_MS, ...limitsMs)) return;
    const kind = touching.some(({ causes = [] }) => causes.length > 0) ? 'silent' : 'stuck';
    const where = `${place.topic}-${place.partition}`;
    yield `C4 ${kind}: "${place.application}" has stood at ${oldest} of ${where} for ${stillMs} ms without a true reason, ${during(troubles)}`;
  }
}

function reasonsOf({ readers, writers, isReady, reasons }: Health): Reason[] {
  const problems: Reason[] = [...readers, ...writers].flatMap((part) => part.problems);
  if (isReady) return problems;
  const message = reasons.join('; ');
  if (reasons.some((text) => text.startsWith('disconnected')))
    return [...problems, { cause: 'disconnected', message }];
  return problems.length > 0 ? problems : [{ cause: 'starting', message }];
}

/** Whether a trouble accounts for this reason, as a reason why the lane at `place` stands still. */
function isTrue(
  { cause, topic, partition, offset }: Reason,
  host: string,
  place: SimulatedAppPartition,
  troubles: readonly InjectedProblem[],
): boolean {
  // A wait for a coordinator names that coordinator's internal topic, or none.
  const isOfCoordinator = topic === undefined || topic.startsWith('__');
  if (!isOfCoordinator && topic !== place.topic && topic !== place.output) return false;
  const isOfLane = topic !== place.topic || (partition ?? place.partition) === place.partition;
  return troubles.some(
    (trouble) =>
      trouble.causes?.includes(cause) === true &&
      (trouble.host ?? host) === host &&
      isTouching(trouble, place) &&
      (trouble.isCulprit?.(partition, offset) ?? isOfLane),
  );
}

const isTouching = ({ touches }: InjectedProblem, place: SimulatedAppPartition): boolean =>
  touches?.(place) ?? true;

const show = ({ cause, message }: Reason): string => `${cause} (${message})`;

const during = (troubles: readonly InjectedProblem[]): string =>
  `with these troubles: ${[...new Set(troubles.map(({ what }) => what))].join(', ') || 'none'}`;
