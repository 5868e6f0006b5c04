/**
 * The coordinator of all schedules. It stores them, and sends its broker a notice for each that has
 * a tick to write. Notices may be lost, so they are repeated until the tick is finished:
 *
 *     waiting ──(its time comes)──> due ──begin──> pending ──finish──> waiting for the next tick
 */
import { utf8Decode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import { isFutureDate } from '@relevo/base/future-dates';
import { ANONYMOUS_USER_NAME } from '@relevo/base/rights';
import type { StateHeapBytesByKind } from '@relevo/base/state-budgets';
import { scheduleTimingWarning } from '@relevo/domain/mistaken-timing';
import {
  TICK_MISSED_AFTER_MS,
  SCHEDULE_AHEAD_OF_CLOCK_PROBLEM,
  scheduleTimingText,
} from '@relevo/domain/schedules';
import { mirroredEntriesOfType, importedTopicBySourceId } from '../carried/entries.ts';
import type { MirroredStateImporter, MirroredStateImport } from '../carried/entries.ts';
import { MqttStateTable } from '../mqtt/table.ts';
import { EMPTY_COORDINATOR_DECISION } from '../shard.ts';
import type {
  CallId,
  CoordinatorRecord,
  CoordinatorDecision,
  StateKindsCreatedByRequest,
  CoordinatorTime,
  CoordinatorRequestOf,
  CoordinatorResponseOf,
  CoordinatorStateShard,
  AtomicCoordinatorRecordChunks,
} from '../shard.ts';
import { mayManageSchedule } from './schedule-calls.ts';
import type {
  ListedSchedule,
  ScheduleCaller,
  ScheduleCoordinatorCallTypes,
  ScheduleTickNotice,
} from './schedule-calls.ts';
import {
  withPendingTick,
  applyScheduleDeclaration,
  nextUnwrittenTickMs,
  isSameScheduleDeclaration,
  scheduleKeyOf,
  countMissedScheduleTicks,
  nextTickToWriteMs,
} from './stored-schedule.ts';
import type {
  ScheduleDeclaration,
  NextTickTimeFunction,
  StoredSchedule,
} from './stored-schedule.ts';

const SCHEDULES_MAX = 10_000;
const PER_TOPIC_MAX = 1_000;
const EARLIER_TIMINGS_MAX = 20;
/** Schedules are compared with the wall clock at least this often, because that clock can jump. */
const SWEEP_MS = 1_000;

const MOVED =
  'these schedules now tick here, and also at the old site unless their topic is frozen there (topic.frozen=true)';
const WAITING = 'these schedules wait until a user who may write to their topic declares them here';
const REMOVED =
  'these schedules are removed here, because the state copied from the source lacks them';

export interface ScheduleShardDeps {
  readonly nextTime: NextTickTimeFunction;
  /** Whether this broker knows the topic, live or restorable. */
  readonly isStored: (topicId: string) => boolean;
  /** Throws an ApiError if the topic is frozen or mirrored, so that its schedules belong to another site. */
  readonly checkChangeable: (topicId: string) => void;
  /** Says why the topic takes no records: it is deleted, frozen or mirrored. */
  readonly topicProblem: (topicId: string) => string | undefined;
  /** Says why the schedule's owner may not write to its topic. */
  readonly ownerProblem: (schedule: ScheduleDeclaration) => string | undefined;
}

type Call = CoordinatorRequestOf<ScheduleCoordinatorCallTypes>;
type Response = CoordinatorResponseOf<ScheduleCoordinatorCallTypes>;
type ScheduleDecision = CoordinatorDecision<Response, ScheduleTickNotice>;
type Result = readonly [
  response?: Response,
  records?: CoordinatorRecord[],
  notices?: ScheduleTickNotice[],
];

export class ScheduleShard
  implements CoordinatorStateShard<Call, Response, ScheduleTickNotice>, MirroredStateImporter
{
  readonly #deps: ScheduleShardDeps;
  /** For each schedule with a tick to write: the monotonic time of its next notice. */
  readonly #noticeMs = new Map<string, number>();
  /** For each schedule whose last attempt to write has failed, or that waits for the clock: the problem. */
  readonly #errors = new Map<string, string>();
  /** The number of schedules of each topic that has any, by its id. */
  readonly #counts = new Map<string, number>();
  readonly #table = new MqttStateTable<StoredSchedule>('schedule', (key, row, before) => {
    if (before !== undefined) this.#count(before.topicId, -1);
    if (row === undefined) this.#reset(key);
    else this.#count(row.topicId, 1);
  });
  #sweepMs = 0;

  constructor(deps: ScheduleShardDeps) {
    this.#deps = deps;
  }

  handle(call: Call, to: CallId, now: CoordinatorTime): ScheduleDecision {
    try {
      const [response, records = [], notices = []] = this.#decide(call, now);
      return { records, replies: [{ to, outcome: { response } }], notices };
    } catch (refusal) {
      if (!(refusal instanceof ApiError)) throw refusal;
      return { ...EMPTY_COORDINATOR_DECISION, replies: [{ to, outcome: { refusal } }] };
    }
  }

  #decide({ kind, request }: Call, now: CoordinatorTime): Result {
    if (kind === 'list') return [this.list()];
    if (kind === 'declare') return this.#declare(request, now);
    const [table, key] = [this.#table, scheduleKeyOf(request)];
    const row = table.rows.get(key);
    switch (kind) {
      case 'remove':
        if (row === undefined || !mayManageSchedule(request, row.owner)) return [false];
        this.#deps.checkChangeable(row.topicId);
        return [true, table.write(key, undefined)];
      case 'drop':
        return [undefined, table.write(key, undefined)];
      case 'due':
        return row === undefined || this.#obstacle(row) !== undefined
          ? []
          : this.#planDueTick(row, now);
      case 'begin':
        if (row !== request.seen)
          throw new ApiError('COORDINATOR_LOAD_IN_PROGRESS', 'the schedule has just changed');
        return [
          undefined,
          table.write(key, withPendingTick(row, request.tick, this.#deps.nextTime)),
          this.#missedTicksNotice(row, request.tick.plannedMs),
        ];
      case 'finish':
        if (row?.pending?.plannedMs !== request.plannedMs) return [];
        this.#errors.delete(key);
        return [undefined, table.write(key, { ...row, pending: undefined })];
      case 'fail':
        if (row === undefined) return [];
        this.#errors.set(key, request.problem);
        this.#noticeMs.set(key, now.monotonicMs + request.waitMs);
        return [];
    }
  }

  #declare(request: ScheduleDeclaration & ScheduleCaller, now: CoordinatorTime): Result {
    const { checkChangeable, ownerProblem, nextTime } = this.#deps;
    const { topicId, name, timing, catchUp, record, owner } = request;
    const wanted = { topicId, name, timing, catchUp, record, owner };
    const key = scheduleKeyOf(wanted);
    const before = this.#table.rows.get(key);
    checkChangeable(topicId);
    if (before === undefined) this.#checkRoom(topicId);
    else if (isSameScheduleDeclaration(before, wanted)) {
      // A repeat changes only the owner, and only if the schedule has none who may write.
      const isFirstLogin =
        before.owner.user === ANONYMOUS_USER_NAME && owner.user !== ANONYMOUS_USER_NAME;
      if (!isFirstLogin && ownerProblem(before) === undefined) return [nextUnwrittenTickMs(before)];
    } else if (!mayManageSchedule(request, before.owner)) {
      const message = `schedule "${name}" belongs to another user: choose another name, or ask for the right "delete" on its topic`;
      throw new ApiError('TOPIC_AUTHORIZATION_FAILED', message);
    }
    // An application declares its schedules at each start, so a stored timing is never refused.
    const isStored = before && scheduleTimingText(before.timing) === scheduleTimingText(timing);
    const mistake = isStored ? undefined : scheduleTimingWarning(timing);
    if (mistake !== undefined) throw new ApiError('INVALID_REQUEST', mistake);
    const row = applyScheduleDeclaration(before, wanted, now.wallMs, nextTime);
    if (row.earlier.length > EARLIER_TIMINGS_MAX) {
      const message = `schedule "${name}" still owes ticks of ${EARLIER_TIMINGS_MAX} earlier timings: let it catch up, or remove it first`;
      throw new ApiError('POLICY_VIOLATION', message);
    }
    this.#reset(key);
    // A sweep visits every schedule, so it comes early only for a tick.
    this.#sweepMs = Math.min(
      this.#sweepMs,
      now.monotonicMs + nextUnwrittenTickMs(row) - now.wallMs,
    );
    return [nextUnwrittenTickMs(row), this.#table.write(key, row)];
  }

  #checkRoom(topicId: string): void {
    const inTopic = this.#counts.get(topicId) ?? 0;
    if (this.#table.rows.size < SCHEDULES_MAX && inTopic < PER_TOPIC_MAX) return;
    const message = `a topic can have ${PER_TOPIC_MAX} schedules, and a cluster ${SCHEDULES_MAX}: remove those that you no longer need`;
    throw new ApiError('POLICY_VIOLATION', message);
  }

  #count(topicId: string, change: number): void {
    const count = (this.#counts.get(topicId) ?? 0) + change;
    if (count === 0) this.#counts.delete(topicId);
    else this.#counts.set(topicId, count);
  }

  #planDueTick(row: StoredSchedule, { wallMs, monotonicMs }: CoordinatorTime): Result {
    if (row.pending !== undefined) return [{ schedule: row, plannedMs: nextUnwrittenTickMs(row) }];
    const nextMs = nextTickToWriteMs(row, wallMs, this.#deps.nextTime);
    if (nextMs <= wallMs) return [{ schedule: row, plannedMs: nextMs }];
    this.#noticeMs.delete(scheduleKeyOf(row));
    this.#sweepMs = Math.min(this.#sweepMs, monotonicMs + nextMs - wallMs);
    const reachedMs = Math.max(row.reachedMs, Math.floor(wallMs) - TICK_MISSED_AFTER_MS - 1);
    return nextMs === row.nextMs
      ? []
      : [
          undefined,
          this.#table.write(scheduleKeyOf(row), { ...row, nextMs, reachedMs }),
          this.#missedTicksNotice(row, nextMs),
        ];
  }

  /** Returns a notice of the ticks that are dropped if the schedule goes on with the one at `nextMs`. */
  #missedTicksNotice(row: StoredSchedule, nextMs: number): ScheduleTickNotice[] {
    if (nextMs <= row.nextMs) return [];
    const { topicId, name } = row;
    return [{ topicId, name, missed: countMissedScheduleTicks(row, nextMs, this.#deps.nextTime) }];
  }

  list(): ListedSchedule[] {
    return [...this.#table.rows].map(([key, row]) => {
      const { topicId, name, timing, catchUp, owner } = row;
      const problem = this.#obstacle(row) ?? this.#errors.get(key);
      return { topicId, name, timing, catchUp, owner, nextMs: nextUnwrittenTickMs(row), problem };
    });
  }

  tick({ wallMs, monotonicMs }: CoordinatorTime): ScheduleDecision {
    const notices: ScheduleTickNotice[] = [];
    let waitMs = SWEEP_MS;
    for (const [key, row] of this.#table.rows) {
      const { topicId, name } = row;
      // A schedule of an unknown topic gets a notice too, so that the broker can drop it.
      const isOrphan = !this.#deps.isStored(topicId);
      if (nextUnwrittenTickMs(row) > wallMs && !isOrphan) {
        waitMs = Math.min(waitMs, nextUnwrittenTickMs(row) - wallMs);
        // No tick is due, so a tick that has failed was written after all, or dropped as missed.
        if (!isFutureDate(row.reachedMs, wallMs)) this.#errors.delete(key);
        else if (this.#errors.get(key) !== SCHEDULE_AHEAD_OF_CLOCK_PROBLEM) {
          this.#errors.set(key, SCHEDULE_AHEAD_OF_CLOCK_PROBLEM);
          notices.push({ topicId, name, waitsUntilMs: nextUnwrittenTickMs(row) });
        }
      } else if (monotonicMs >= (this.#noticeMs.get(key) ?? 0)) {
        this.#noticeMs.set(key, monotonicMs + SWEEP_MS);
        if (isOrphan || this.#obstacle(row) === undefined) notices.push({ topicId, name });
      }
    }
    this.#sweepMs = monotonicMs + waitMs;
    return { ...EMPTY_COORDINATOR_DECISION, notices };
  }

  /** Gives mirrored topics that are about to become writable the schedules that they have at the source. */
  *importState(adoption: MirroredStateImport): AtomicCoordinatorRecordChunks {
    const { phase, topics, entries, note } = adoption;
    if (phase !== 'promoting' && phase !== 'rewinding') return;
    const stale = new Map([...this.#table.rows].filter(([, row]) => topics.has(row.topicId)));
    for (const { type: _, ...source } of mirroredEntriesOfType(entries, 'schedule')) {
      const topic = importedTopicBySourceId(adoption, source.topicId);
      if (topic === undefined) continue;
      const { topicId } = topic;
      const key = scheduleKeyOf({ ...source, topicId });
      // Only the owner's name is trusted. Its roles, address and admin flag are the source's claims.
      const named = { user: source.owner.user, roles: [], isAdmin: false, host: '', epoch: 0 };
      const known = stale.get(key)?.owner;
      const owner = known?.user === named.user ? known : named;
      const pending = source.pending && { ...source.pending, plan: undefined };
      const row = { ...source, topicId, owner, pending };
      stale.delete(key);
      note(
        this.#deps.ownerProblem(row) === undefined ? MOVED : WAITING,
        `${topic.name}/${row.name}`,
      );
      yield this.#table.write(key, row);
    }
    for (const [key, { topicId, name }] of stale) {
      note(REMOVED, `${topics.get(topicId)?.name}/${name}`);
      yield this.#table.write(key, undefined);
    }
  }

  #obstacle(row: StoredSchedule): string | undefined {
    return this.#deps.topicProblem(row.topicId) ?? this.#deps.ownerProblem(row);
  }

  #reset(key: string): void {
    this.#noticeMs.delete(key);
    this.#errors.delete(key);
  }

  replay({ key, value }: CoordinatorRecord): void {
    this.#table.replay(utf8Decode(key), value);
  }

  needsFreshState(): boolean {
    return true;
  }

  sizes(): StateHeapBytesByKind {
    return { schedules: this.#table.heapBytes };
  }

  createdState({ kind, request }: Call): StateKindsCreatedByRequest | undefined {
    if (kind !== 'declare') return undefined;
    const before = this.#table.rows.get(scheduleKeyOf(request));
    const grows = request.record.length > (before?.record.length ?? 0);
    return grows ? { kinds: ['schedules'], code: 'THROTTLED' } : undefined;
  }

  nextDeadlineMs(): number | undefined {
    return this.#table.rows.size === 0 ? undefined : this.#sweepMs;
  }

  loaded(): ScheduleDecision {
    return EMPTY_COORDINATOR_DECISION;
  }

  topicsChanged(): ScheduleDecision {
    return EMPTY_COORDINATOR_DECISION;
  }

  /** Does nothing, because this coordinator answers every call at once. */
  abandonCall(): void {}
}
