/**
 * Deletes groups with all their offsets. A large group's tombstones are spread over several writes.
 * The group itself is deleted last, and only if no member has joined meanwhile.
 */
import { ApiError } from '@relevo/base/errors';
import type { CallId, CoordinatorRecord } from '../shard.ts';
import type { GroupDecisionBuilder } from './group-decision-builder.ts';
import { checkOffsetsGroupId } from './heartbeat-checks.ts';

/** One step of a deletion ends when its tombstones reach this size. */
const STEP_BYTES = 250_000;
const RECORD_OVERHEAD = 32;

export interface GroupDeletionsDeps {
  /** Returns the number of members in a group. Throws if there is no such group. */
  readonly memberCount: (group: string) => number;
  readonly offsets: (group: string) => Iterable<CoordinatorRecord>;
  /** Returns the tombstones for everything of the group except its offsets. */
  readonly otherTombstones: (group: string) => readonly CoordinatorRecord[];
}

export class GroupDeletions {
  readonly #deps: GroupDeletionsDeps;
  readonly #unfinished = new Map<CallId, string>();

  constructor(deps: GroupDeletionsDeps) {
    this.#deps = deps;
  }

  start(group: string, call: CallId, turn: GroupDecisionBuilder): void {
    checkOffsetsGroupId(group);
    this.#checkEmpty(group);
    this.#step(group, call, turn);
  }

  /** Returns 0 while a deletion is unfinished, so that the next tick runs at once. */
  nextDeadlineMs(): number | undefined {
    return this.#unfinished.size > 0 ? 0 : undefined;
  }

  tick(turn: GroupDecisionBuilder): void {
    const [next] = this.#unfinished;
    if (next === undefined) return;
    const [call, group] = next;
    this.#unfinished.delete(call);
    try {
      this.#checkEmpty(group);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      // A group that had only offsets disappears with the last of them, so its deletion has
      // succeeded.
      if (error.code === 'GROUP_ID_NOT_FOUND') turn.answer(call, undefined);
      else turn.refuse(call, error);
      return;
    }
    this.#step(group, call, turn);
  }

  #checkEmpty(group: string): void {
    checkGroupHasNoMembers(group, this.#deps.memberCount(group));
  }

  #step(group: string, call: CallId, turn: GroupDecisionBuilder): void {
    let bytes = 0;
    for (const record of this.#deps.offsets(group)) {
      turn.records.push(record);
      bytes += record.key.length + RECORD_OVERHEAD;
      if (bytes < STEP_BYTES) continue;
      this.#unfinished.set(call, group);
      return;
    }
    turn.records.push(...this.#deps.otherTombstones(group));
    turn.answer(call, undefined);
  }
}

export function checkGroupHasNoMembers(group: string, count: number): void {
  if (count === 0) return;
  const members = count === 1 ? '1 member' : `${count} members`;
  throw new ApiError('NON_EMPTY_GROUP', `group "${group}" has ${members}; stop them first`);
}
