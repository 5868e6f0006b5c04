/** Options of consumers in a group, and their checks. */
import { RelevoError } from '@relevo/client-connection/errors';
import {
  checkFunction,
  checkOptionNames,
  checkedBoolean,
  invalidArgument,
  checkedArray,
  checkedChoice,
  checkedString,
  checkedInteger,
} from '@relevo/client-connection/options';
import type { OptionNames } from '@relevo/client-connection/options';
import type { RelevoErrorCode } from '@relevo/client-connection/errors';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import {
  COMMON_CONSUMER_OPTION_NAMES,
  checkLeaderEpochOption,
  checkedOffset,
  commonConsumerSettings,
} from '../consumer/consumer-options.ts';
import type {
  ConsumerSettings,
  ReadingOptions,
  StartPosition,
} from '../consumer/consumer-options.ts';
import type { GroupOffset } from './offsets.ts';

/** Partitions that this consumer got or gave up. */
export interface AssignmentChange {
  readonly partitions: readonly TopicPartition[];
  /** A human-readable reason for the change, for example "member a left". */
  readonly reason: string;
  /** This consumer's member epoch. A partition's next owner always has a higher epoch than its previous one. */
  readonly memberEpoch: number;
}

/** Partitions that may belong to other consumers by now. */
export interface AssignmentLoss extends AssignmentChange {
  /**
   * FENCED_MEMBER_EPOCH or UNKNOWN_MEMBER_ID: the coordinator removed this consumer, for example after a freeze. TIMED_OUT:
   * the coordinator did not answer for so long that it may have.
   */
  readonly code: RelevoErrorCode;
}

/** Options of a consumer that shares the partitions of its topics with the other consumers of its group. */
export interface GroupConsumerOptions<Key, Value> extends ReadingOptions<Key, Value> {
  /** The name of the group. Consumers with the same name share the work. */
  readonly group: string;
  /**
   * Names, or regular expressions for names: `['orders', /^audit-/]`. Topics that are created later are read too. The brokers
   * evaluate the expressions with RE2, which has no look-ahead, look-behind and back-references.
   */
  readonly topics: readonly (string | RegExp)[];
  /**
   * Where to start in partitions for which the group has not committed an offset. Partitions that are added to a topic later
   * are read from their beginning, also if no consumer of the group ran then.
   */
  readonly from: StartPosition;
  /**
   * If the next offset is not in the log: fail with OFFSET_OUT_OF_RANGE, or continue at the start or end of the log, and tell
   * `onGap`. Default: fail if records were deleted unread, and start over if the offset is beyond the end of the log.
   */
  readonly onOutOfRange?: 'error' | 'earliest' | 'latest';
  /**
   * If records that were already read are no longer in the log, for example after an unclean election: continue at the point
   * of divergence, or fail with LOG_TRUNCATED. Default: seek.
   */
  readonly onTruncation?: 'error' | 'seek';
  /** Whether processed records are committed automatically. Default: true. */
  readonly autoCommit?: boolean;
  /**
   * How often processed records are committed, 10 ms to 1 h. They are also committed when partitions are given up, and by
   * `close`. If this process dies, the records since the last commit are processed again. Default: 1,000.
   */
  readonly autoCommitIntervalMs?: number;
  /**
   * Makes this a static member: after a restart with the same id, within the session timeout, it gets its partitions back, and
   * the others keep theirs. Each instance needs an id of its own, for example the name of its pod.
   */
  readonly instanceId?: string;
  /**
   * Brokers forget a temporary group when it has been stopped for `offsets.retention.minutes`. Set
   * it if the group gets a new name at each start. Default: false, the offsets last as long as their topic.
   */
  readonly temporary?: boolean;
  /** `uniform` balances partition counts. `range` gives partition N of all topics to one member. Default: uniform. */
  readonly assignor?: 'uniform' | 'range';
  /**
   * How long this consumer may take to finish its current records and `onRevoked` when it has to give up partitions, 1 s to
   * 1 h. Default: 300,000.
   */
  readonly rebalanceTimeoutMs?: number;
  /** Called when partitions are assigned to this consumer. It is awaited before they are read. */
  readonly onAssigned?: (change: AssignmentChange) => unknown;
  /**
   * Called when partitions are revoked, after their records in progress have finished. It can still
   * commit offsets, and is awaited before other consumers get the partitions.
   */
  readonly onRevoked?: (change: AssignmentChange) => unknown;
  /**
   * Called when the consumer has dropped out of its group. Others may already own the partitions,
   * so offsets cannot be committed, and running handlers' signals are aborted. It rejoins by
   * itself.
   */
  readonly onLost?: (loss: AssignmentLoss) => unknown;
}

export interface GroupConsumerSettings {
  readonly group: string;
  readonly topics: readonly string[];
  /** The regular expression (RE2) for the topics to subscribe to, or an empty string if there is none. */
  readonly topicPattern: string;
  readonly autoCommit: boolean;
  readonly autoCommitIntervalMs: number;
  readonly instanceId: string | undefined;
  readonly temporary: boolean;
  readonly assignor: 'uniform' | 'range';
  readonly rebalanceTimeoutMs: number;
  readonly reading: ConsumerSettings;
  /** Whether `from` was left out, which only a program without type checks can do. */
  readonly isFromMissing: boolean;
  /** Start positions by topic name. They override `reading.from`. */
  readonly starts?: ReadonlyMap<string, StartPosition>;
  /** Whether the consumer reads a topic. */
  readonly reads: (topic: string) => boolean;
}

const HOUR_MS = 3_600_000;

const NAMES: OptionNames<GroupConsumerOptions<never, never>> = {
  group: true,
  topics: true,
  ...COMMON_CONSUMER_OPTION_NAMES,
  autoCommit: true,
  autoCommitIntervalMs: true,
  instanceId: true,
  temporary: true,
  assignor: true,
  rebalanceTimeoutMs: true,
  onAssigned: true,
  onRevoked: true,
  onLost: true,
};
const OFFSET_NAMES: OptionNames<GroupOffset> = {
  topic: true,
  partition: true,
  offset: true,
  leaderEpoch: true,
  metadata: true,
};

/** Validates a group consumer's options and fills in defaults. Throws INVALID_ARGUMENT. */
export function resolveGroupConsumerSettings<Key, Value>(
  options: GroupConsumerOptions<Key, Value>,
): GroupConsumerSettings {
  if ('partitions' in options) {
    const message =
      'a consumer of a group needs topics, not partitions: the group assigns the partitions';
    throw new RelevoError('INVALID_ARGUMENT', message);
  }
  checkOptionNames('consumer of a group', options, NAMES);
  const group = checkedString('group', options.group);
  const topics = checkedArray('topics', options.topics);
  if (topics.length === 0) {
    throw new RelevoError('INVALID_ARGUMENT', 'a consumer of a group needs at least one topic');
  }
  const patterns = topics.filter((topic) => topic instanceof RegExp);
  const names = topics.flatMap((topic) =>
    topic instanceof RegExp ? [] : [checkedString('a topic', topic)],
  );
  const reads = (topic: string): boolean =>
    names.includes(topic) ||
    patterns.some((pattern) => new RegExp(pattern, flagsOf(pattern)).test(topic));
  checkFunction('onAssigned', options.onAssigned);
  checkFunction('onRevoked', options.onRevoked);
  checkFunction('onLost', options.onLost);
  const { autoCommit = true, autoCommitIntervalMs = 1_000, rebalanceTimeoutMs = 300_000 } = options;
  const { instanceId, assignor = 'uniform' } = options;
  const { onOutOfRange, onTruncation = 'seek' } = options;
  const { from }: Partial<typeof options> = options;
  return {
    group,
    topics: [...new Set(names)],
    topicPattern: patternOf(patterns),
    autoCommit: checkedBoolean('autoCommit', autoCommit),
    autoCommitIntervalMs: checkedInteger('autoCommitIntervalMs', autoCommitIntervalMs, 10, HOUR_MS),
    instanceId: instanceId === undefined ? undefined : checkedString('instanceId', instanceId),
    temporary: checkedBoolean('temporary', options.temporary ?? false),
    assignor: checkedChoice('assignor', assignor, ['uniform', 'range']),
    rebalanceTimeoutMs: checkedInteger('rebalanceTimeoutMs', rebalanceTimeoutMs, 1_000, HOUR_MS),
    reading: {
      ...commonConsumerSettings({ ...options, from: from ?? 'earliest', onTruncation }, reads),
      // To read a shorter log again loses nothing, so by default that does not stop a group.
      ...(onOutOfRange === undefined && { onBeyondEnd: 'earliest' }),
    },
    isFromMissing: !from,
    reads,
  };
}

/** Joins the patterns into one RE2 expression. It is wrapped in `.*`, because brokers match the whole topic name. */
function patternOf(patterns: readonly RegExp[]): string {
  if (patterns.length === 0) return '';
  const parts = patterns.map((pattern) =>
    flagsOf(pattern).includes('i') ? `(?i:${pattern.source})` : `(?:${pattern.source})`,
  );
  return `.*(?:${parts.join('|')}).*`;
}

function flagsOf(pattern: RegExp): string {
  if (/^i?u?$/.test(pattern.flags)) return pattern.flags;
  throw invalidArgument(
    'a topic pattern',
    'a regular expression without flags, or with i',
    pattern,
  );
}

/** Validates the offsets that the application passes to `commit`. Throws INVALID_ARGUMENT. */
export function checkOffsetsToCommit(offsets: readonly GroupOffset[]): void {
  for (const each of checkedArray('offsets', offsets)) {
    if (typeof each === 'object' && each !== null && 'value' in each) {
      const message = `commit takes the next offset to read, not a record: { topic, partition, offset: record.offset + 1 }`;
      throw new RelevoError('INVALID_ARGUMENT', message);
    }
    checkOptionNames('committed offset', each, OFFSET_NAMES);
    checkedString('topic', each.topic);
    checkedInteger('partition', each.partition, 0, 2 ** 31 - 1);
    checkedOffset(each.offset);
    checkLeaderEpochOption(each.leaderEpoch);
    if (each.metadata !== undefined && typeof each.metadata !== 'string') {
      throw invalidArgument('metadata', 'a string', each.metadata);
    }
  }
}
