/** Arguments of the admin calls for groups, and their checks. */
import { RelevoError } from '@relevo/client-connection/errors';
import {
  checkOptionNames,
  checkedBoolean,
  invalidArgument,
  checkedArray,
  checkedString,
  checkedInteger,
} from '@relevo/client-connection/options';
import type { OptionNames } from '@relevo/client-connection/options';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import type { AdminCallOptions } from './admin-options.ts';

export interface TopicPartitions {
  readonly topic: string;
  /** The partition numbers. Default: all partitions of the topic. */
  readonly partitions?: readonly number[];
}

/** Where to reset offsets to. `timestamp` is in ms since 1970; `shiftBy` is added to the committed offset. */
export type ResetPosition =
  | 'earliest'
  | 'latest'
  | { readonly offset: number }
  | { readonly timestamp: number }
  | { readonly shiftBy: number }
  | { readonly offsets: readonly ExactOffset[] };

export interface ExactOffset extends TopicPartition {
  readonly offset: number;
  /** The metadata to commit with the offset. Default: none. */
  readonly metadata?: string;
}

export interface OffsetReset extends AdminCallOptions {
  readonly group: string;
  readonly to: ResetPosition;
  /** Default: all partitions for which the group has a committed offset. */
  readonly topics?: readonly TopicPartitions[];
  /** Whether to change the offsets. Default: false, a dry run that only returns the new offsets. */
  readonly execute?: boolean;
}

export interface GroupOffsetReset extends OffsetReset {
  /** Whether the new offsets expire, like those of a `temporary` consumer. Default: false. */
  readonly temporary?: boolean;
}

export interface GroupsQuery extends AdminCallOptions {
  /** Only groups in these states, for example `Stable`. Default: all. */
  readonly states?: readonly string[];
}

export interface MemberRemoval extends AdminCallOptions {
  readonly group: string;
  /** The member to remove. Give either this or `instanceId`. */
  readonly memberId?: string;
  readonly instanceId?: string;
}

export interface OffsetDeletion extends AdminCallOptions {
  readonly group: string;
  readonly topics: readonly TopicPartitions[];
}

const CALL: OptionNames<AdminCallOptions> = { timeoutMs: true, signal: true };
const RESET: OptionNames<OffsetReset> = {
  group: true,
  to: true,
  topics: true,
  execute: true,
  ...CALL,
};
const REMOVAL: OptionNames<MemberRemoval> = {
  group: true,
  memberId: true,
  instanceId: true,
  ...CALL,
};

export const checkGroupId = (group: string): string => checkedString('group', group);

export function checkListGroupsOptions({ states = [], ...options }: GroupsQuery): void {
  checkOptionNames('call of listGroups', options, CALL);
  for (const state of checkedArray('states', states)) checkedString('one of states', state);
}

export function checkGroupOffsetReset(options: GroupOffsetReset): void {
  checkOffsetReset(options, { ...RESET, temporary: true });
  checkedBoolean('temporary', options.temporary ?? false);
}

export function checkOffsetReset(
  options: GroupOffsetReset,
  names: OptionNames<OffsetReset> | OptionNames<GroupOffsetReset> = RESET,
): void {
  checkOptionNames('call of resetOffsets', options, names);
  checkGroupId(options.group);
  checkTopics(options.topics ?? []);
  checkedBoolean('execute', options.execute ?? false);
  const { to } = options;
  if (to === 'earliest' || to === 'latest') return;
  if (typeof to !== 'object' || to === null || Object.keys(to).length !== 1) {
    const right = 'earliest, latest, { offset }, { timestamp }, { shiftBy } or { offsets }';
    throw invalidArgument('to', right, to);
  }
  if ('offset' in to) checkedInteger('to.offset', to.offset, 0, Number.MAX_SAFE_INTEGER);
  if ('timestamp' in to) checkedInteger('to.timestamp', to.timestamp, 0, Number.MAX_SAFE_INTEGER);
  if ('shiftBy' in to) {
    checkedInteger('to.shiftBy', to.shiftBy, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER);
  }
  if (!('offsets' in to)) return;
  for (const { topic, partition, offset } of checkedArray('to.offsets', to.offsets)) {
    checkedString('topic', topic);
    checkedInteger('partition', partition, 0, INT32_MAX);
    checkedInteger('offset', offset, 0, Number.MAX_SAFE_INTEGER);
  }
}

export function checkMemberRemoval(options: MemberRemoval): void {
  checkOptionNames('call of removeGroupMember', options, REMOVAL);
  checkGroupId(options.group);
  if ((options.memberId === undefined) !== (options.instanceId === undefined)) return;
  throw new RelevoError('INVALID_ARGUMENT', 'name the member by memberId or by instanceId');
}

export function checkOffsetDeletion(options: OffsetDeletion): void {
  checkOptionNames('call of deleteGroupOffsets', options, { group: true, topics: true, ...CALL });
  checkGroupId(options.group);
  checkTopics(options.topics);
}

function checkTopics(topics: readonly TopicPartitions[]): void {
  for (const { topic, partitions = [] } of checkedArray('topics', topics)) {
    checkedString('topic', topic);
    for (const partition of checkedArray('partitions', partitions)) {
      checkedInteger('one of partitions', partition, 0, INT32_MAX);
    }
  }
}

const INT32_MAX = 2 ** 31 - 1;
