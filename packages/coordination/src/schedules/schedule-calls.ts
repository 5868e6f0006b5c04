/** The calls to the coordinator of schedules, and who may manage a schedule. */
import { ANONYMOUS_USER_NAME } from '@relevo/base/rights';
import type {
  ScheduleDeclaration,
  MissedScheduleTicks,
  ScheduleOwningUser,
  PendingScheduleTick,
  ScheduleId,
  StoredSchedule,
} from './stored-schedule.ts';

/** The user who makes a call, and whether that user may delete the schedule's topic. */
export interface ScheduleCaller {
  readonly owner: ScheduleOwningUser;
  readonly mayDeleteTopic: boolean;
}

export interface ListedSchedule extends Omit<ScheduleDeclaration, 'record'> {
  readonly nextMs: number;
  readonly problem: string | undefined;
}

export interface DueScheduleTick {
  readonly schedule: StoredSchedule;
  readonly plannedMs: number;
}

/** A schedule has a tick to write, unless a field says that it waits for the clock, or has dropped ticks. */
export interface ScheduleTickNotice extends ScheduleId {
  readonly waitsUntilMs?: number;
  readonly missed?: MissedScheduleTicks;
}

export interface ScheduleCoordinatorCallTypes {
  /** Creates or changes a schedule. Returns the planned time of its first unwritten tick. */
  declare: [ScheduleDeclaration & ScheduleCaller, number];
  /** Returns whether a schedule was removed. */
  remove: [ScheduleId & ScheduleCaller, boolean];
  list: [null, readonly ListedSchedule[]];
  /** Returns the schedule's tick to write now, if there is one. */
  due: [ScheduleId, DueScheduleTick | undefined];
  /** Stores a pending tick. It is refused if the schedule has changed since `due` returned `seen`. */
  begin: [
    ScheduleId & { readonly seen: StoredSchedule; readonly tick: PendingScheduleTick },
    undefined,
  ];
  /** Records that the pending tick is in the topic. */
  finish: [ScheduleId & { readonly plannedMs: number }, undefined];
  /** Notes why a tick could not be written, and delays the next attempt. */
  fail: [ScheduleId & { readonly problem: string; readonly waitMs: number }, undefined];
  /** Removes a schedule whose topic is gone for good. */
  drop: [ScheduleId, undefined];
}

/** Whether a user may see, change and remove a schedule. One that was declared without a login is anyone's. */
export const mayManageSchedule = (
  { owner, mayDeleteTopic }: ScheduleCaller,
  { user, epoch }: ScheduleOwningUser,
): boolean =>
  mayDeleteTopic || user === ANONYMOUS_USER_NAME || (user === owner.user && epoch === owner.epoch);
