/** Arguments of the admin calls for groups, and their checks. */
import { RelevoError } from '@relevo/client-connection/errors';
import {
  checkNames,
  flag,
  invalid,
  list,
  text,
  wholeWithin,
} from '@relevo/client-connection/options';
import type { NamesOf } from '@relevo/client-connection/options';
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

const CALL: NamesOf<AdminCallOptions> = { timeoutMs: true, signal: true };
const RESET: NamesOf<OffsetReset> = { group: true, to: true, topics: true, execute: true, ...CALL };
const REMOVAL: NamesOf<MemberRemoval> = { group: true, memberId: true, instanceId: true, ...CALL };

export const checkGroup = (group: string): string => text('group', group);

export function checkGroupsQuery({ states = [], ...options }: GroupsQuery): void {
  checkNames('call of listGroups', options, CALL);
  for (const state of list('states', states)) text('one of states', state);
}

export function checkReset(options: OffsetReset): void {
  checkNames('call of resetOffsets', options, RESET);
  checkGroup(options.group);
  checkTopics(options.topics ?? []);
  flag('execute', options.execute ?? false);
  const { to } = options;
  if (to === 'earliest' || to === 'latest') return;
  if (typeof to !== 'object' || to === null || Object.keys(to).length !== 1) {
    const right = 'earliest, latest, { offset }, { timestamp }, { shiftBy } or { offsets }';
    throw invalid('to', right, to);
  }
  if ('offset' in to) wholeWithin('to.offset', to.offset, 0, Number.MAX_SAFE_INTEGER);
  if ('timestamp' in to) wholeWithin('to.timestamp', to.timestamp, 0, Number.MAX_SAFE_INTEGER);
  if ('shiftBy' in to) {
    wholeWithin('to.shiftBy', to.shiftBy, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER);
  }
  if (!('offsets' in to)) return;
  for (const { topic, partition, offset } of list('to.offsets', to.offsets)) {
    text('topic', topic);
    wholeWithin('partition', partition, 0, INT32_MAX);
    wholeWithin('offset', offset, 0, Number.MAX_SAFE_INTEGER);
  }
}

export function checkRemoval(options: MemberRemoval): void {
  checkNames('call of removeGroupMember', options, REMOVAL);
  checkGroup(options.group);
  if ((options.memberId === undefined) !== (options.instanceId === undefined)) return;
  throw new RelevoError('INVALID_ARGUMENT', 'name the member by memberId or by instanceId');
}

export function checkDeletion(options: OffsetDeletion): void {
  checkNames('call of deleteGroupOffsets', options, { group: true, topics: true, ...CALL });
  checkGroup(options.group);
  checkTopics(options.topics);
}

function checkTopics(topics: readonly TopicPartitions[]): void {
  for (const { topic, partitions = [] } of list('topics', topics)) {
    text('topic', topic);
    for (const partition of list('partitions', partitions)) {
      wholeWithin('one of partitions', partition, 0, INT32_MAX);
    }
  }
}

const INT32_MAX = 2 ** 31 - 1;
