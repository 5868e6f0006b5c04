/** Checks of the arguments of admin calls: unknown names and values of the wrong type. */
import { RelevoError } from '@relevo/client-connection/errors';
import {
  DAY_MS,
  checkFunction,
  checkOptionalObjectHasMethods,
  checkOptionNames,
  checkedBoolean,
  invalidArgument,
  checkedArray,
  checkedString,
  checkedInteger,
  checkedNumber,
} from '@relevo/client-connection/options';
import type { OptionNames } from '@relevo/client-connection/options';
import { checkedIsolation } from './isolation.ts';
import type { Isolation } from './isolation.ts';

/** Options of every admin call. */
export interface AdminCallOptions {
  /** Default: 30,000 ms. */
  readonly timeoutMs?: number;
  /** Aborting it ends the wait. The change may still take effect. */
  readonly signal?: AbortSignal;
}

/** Uses Kafka's names, for example `retention.ms` and `min.insync.replicas`. */
export type TopicConfig = Readonly<Record<string, string | number | boolean>>;

export interface NewTopic extends AdminCallOptions {
  /** The name of the topic. */
  readonly topic: string;
  /** Default: the cluster's num.partitions. */
  readonly partitions?: number;
  /** Default: the cluster's default.replication.factor. */
  readonly replicationFactor?: number;
  /** Settings by Kafka's names, for example `retention.ms`. */
  readonly config?: TopicConfig;
  /** The broker ids of each partition, preferred leader first. Replaces `partitions` and `replicationFactor`. */
  readonly assignment?: readonly (readonly number[])[];
  /** Only validate, do not create the topic. */
  readonly validateOnly?: boolean;
  /** If the topic already exists, succeed without changing it. But if `config` asks for compaction or no limit, and the topic
   * lets records expire, fail with INVALID_CONFIG. Default: fail with TOPIC_ALREADY_EXISTS. */
  readonly ifNotExists?: boolean;
  /**
   * Called with each warning from the cluster: that a setting has no effect, or that a broker now
   * has more replicas than Relevo is tested with. Default: the client logs the warning.
   */
  readonly onWarning?: (warning: string) => void;
}

export interface ConfigChange extends AdminCallOptions {
  readonly topic: string;
  readonly set?: TopicConfig;
  /** Settings to reset to their defaults. */
  readonly unset?: readonly string[];
  /** Called for each setting that is accepted but has no effect. Default: the client logs a warning. */
  readonly onWarning?: (warning: string) => void;
}

export interface OffsetsQuery extends AdminCallOptions {
  readonly topic: string;
  /** The partitions whose offsets to list. Default: all. */
  readonly partitions?: readonly number[];
  /** Start or end of the log, or a time in ms since 1970 for the first record at or after it. Default: latest. */
  readonly at?: 'earliest' | 'latest' | number;
  /** With `read_committed`, the log ends where its oldest open transaction begins. Default: read_uncommitted. */
  readonly isolation?: Isolation;
}

export interface RecordsDeletion extends AdminCallOptions {
  readonly topic: string;
  /** The partitions to delete records from. Default: all. */
  readonly partitions?: readonly number[];
  /** Records below this offset are deleted. `latest` deletes all records written so far. */
  readonly before: 'latest' | number;
}

export interface ElectionRequest extends AdminCallOptions {
  /** The topic whose leaders to elect. Default: all topics. */
  readonly topic?: string;
  /** Default: all partitions of the topic. */
  readonly partitions?: readonly number[];
}

export interface LogDirsQuery extends AdminCallOptions {
  /** The topics whose log sizes to report. Default: all. */
  readonly topics?: readonly string[];
}

const INT32_MIN = -(2 ** 31);
const INT32_MAX = 2 ** 31 - 1;

export interface TopicDeletionOptions extends AdminCallOptions {
  /** Erases the topic now, so that it cannot be restored. Default: false. */
  readonly purge?: boolean | undefined;
}

export interface TopicPurgeOptions extends AdminCallOptions {
  /** Selects one topic if several deleted topics have the same name; see `listDeletedTopics`. Default: any. */
  readonly topicId?: string | undefined;
}

export interface TopicRestoreOptions extends TopicPurgeOptions {
  /** The name of the restored topic. Default: the one that it had. */
  readonly as?: string | undefined;
}

const CALL: OptionNames<AdminCallOptions> = { timeoutMs: true, signal: true };
const NEW_TOPIC: OptionNames<NewTopic> = {
  topic: true,
  partitions: true,
  replicationFactor: true,
  config: true,
  assignment: true,
  validateOnly: true,
  ifNotExists: true,
  onWarning: true,
  ...CALL,
};
const CHANGE: OptionNames<ConfigChange> = {
  topic: true,
  set: true,
  unset: true,
  onWarning: true,
  ...CALL,
};
const OFFSETS: OptionNames<OffsetsQuery> = {
  topic: true,
  partitions: true,
  at: true,
  isolation: true,
  ...CALL,
};
const DELETION: OptionNames<RecordsDeletion> = {
  topic: true,
  partitions: true,
  before: true,
  ...CALL,
};
const ELECTION: OptionNames<ElectionRequest> = { topic: true, partitions: true, ...CALL };
const LOG_DIRS: OptionNames<LogDirsQuery> = { topics: true, ...CALL };

/** Validates the options of an admin call. `names` lists those allowed besides `timeoutMs` and `signal`. */
export function checkAdminCallOptions(
  what: string,
  options: AdminCallOptions,
  names: Readonly<Record<string, true>> = {},
): void {
  checkOptionNames(what, options, { ...names, ...CALL });
  checkCallValues(options);
}

/** Validates the options of `deleteTopic`, `restoreTopic` and `purgeTopic`. */
export function checkTopicDeletionOptions(
  what: string,
  options: TopicDeletionOptions & TopicRestoreOptions,
  names: Readonly<Record<string, true>>,
): void {
  checkAdminCallOptions(what, options, names);
  checkedBoolean('purge', options.purge ?? false);
  if (options.topicId !== undefined) checkedString('topicId', options.topicId);
  if (options.as !== undefined) checkedString('as', options.as);
}

export function checkNewTopic(options: NewTopic): void {
  // Tolerate the extra fields of `listTopics` and `createTopic` results, so these work as input.
  checkOptionNames('call of createTopic', options, NEW_TOPIC, ['topicId', 'created']);
  checkCallValues(options);
  const { topic, partitions = -1, replicationFactor = -1, validateOnly = false } = options;
  checkTopicNameIsString(topic);
  // Check only that the numbers fit into the request. The cluster decides which values it allows.
  checkedInteger('partitions', partitions, INT32_MIN, INT32_MAX);
  checkedInteger('replicationFactor', replicationFactor, INT32_MIN, INT32_MAX);
  checkedBoolean('validateOnly', validateOnly);
  checkedBoolean('ifNotExists', options.ifNotExists ?? false);
  checkFunction('onWarning', options.onWarning);
  checkTopicConfigOption('config', options.config);
  for (const replicas of checkedArray('assignment', options.assignment ?? [])) {
    checkInt32ArrayOption('the replicas of a partition', replicas);
  }
}

export function checkAlterTopicConfigOptions(options: ConfigChange): void {
  checkOptionNames('call of alterTopicConfig', options, CHANGE);
  checkCallValues(options);
  checkTopicNameIsString(options.topic);
  checkFunction('onWarning', options.onWarning);
  checkTopicConfigOption('set', options.set);
  for (const name of checkedArray('unset', options.unset ?? [])) checkedString('a setting', name);
}

export function checkOffsetsQuery(options: OffsetsQuery): void {
  checkOptionNames('call of listOffsets', options, OFFSETS);
  if (options.isolation !== undefined) checkedIsolation(options.isolation);
  checkCallValues(options);
  checkTopicNameIsString(options.topic);
  checkInt32ArrayOption('partitions', options.partitions ?? []);
}

export function checkRecordsDeletion(options: RecordsDeletion): void {
  checkOptionNames('call of deleteRecords', options, DELETION);
  checkCallValues(options);
  checkTopicNameIsString(options.topic);
  checkInt32ArrayOption('partitions', options.partitions ?? []);
  const { before } = options;
  if (before !== 'latest') checkedInteger('before', before, 0, Number.MAX_SAFE_INTEGER);
}

export function checkLeaderElectionRequest(options: ElectionRequest): void {
  checkOptionNames('call of electLeaders', options, ELECTION);
  checkCallValues(options);
  if (options.topic !== undefined) checkTopicNameIsString(options.topic);
  checkInt32ArrayOption('partitions', options.partitions ?? []);
  if (options.topic !== undefined || options.partitions === undefined) return;
  throw new RelevoError('INVALID_ARGUMENT', 'partitions can only be used together with topic');
}

export function checkLogDirsQuery(options: LogDirsQuery): void {
  checkOptionNames('call of describeLogDirs', options, LOG_DIRS);
  checkCallValues(options);
  for (const topic of checkedArray('topics', options.topics ?? [])) checkTopicNameIsString(topic);
}

export const checkBrokerId = (id: number): number => checkedInteger('broker', id, 0, INT32_MAX);
export const checkNodeId = (id: number): number => checkedInteger('node', id, 0, INT32_MAX);

/** Checks only that the topic name is a string. The cluster decides which names are valid. */
export function checkTopicNameIsString(topic: string): void {
  if (typeof topic !== 'string') throw invalidArgument('topic', 'a string', topic);
}

export const checkPartitionTotalIsInt32 = (total: number): number =>
  checkedInteger('total', total, INT32_MIN, INT32_MAX);

export function checkCreatePartitionsOptions(
  options: AdminCallOptions & Pick<NewTopic, 'onWarning'>,
): void {
  checkAdminCallOptions('call of createPartitions', options, { onWarning: true });
  checkFunction('onWarning', options.onWarning);
}

function checkCallValues({ timeoutMs, signal }: AdminCallOptions): void {
  if (timeoutMs !== undefined) checkedNumber('timeoutMs', timeoutMs, 1, DAY_MS);
  checkOptionalObjectHasMethods('signal', signal, ['addEventListener', 'removeEventListener']);
}

export function checkInt32ArrayOption(name: string, numbers: readonly number[]): void {
  for (const number of checkedArray(name, numbers))
    checkedInteger(`one of ${name}`, number, 0, INT32_MAX);
}

export function checkTopicConfigOption(name: string, config: TopicConfig | undefined): void {
  if (config === undefined) return;
  // The entries of a Map are not properties, so they would be ignored silently.
  if (Object.prototype.toString.call(config) !== '[object Object]') {
    throw invalidArgument(name, 'an object of settings by name', config);
  }
  for (const [setting, value] of Object.entries(config)) {
    if (['string', 'number', 'boolean'].includes(typeof value)) continue;
    throw invalidArgument(`${name}["${setting}"]`, 'a string, a number or a boolean', value);
  }
}

export const topicConfigToMap = (config: TopicConfig | undefined): ReadonlyMap<string, string> =>
  new Map(Object.entries(config ?? {}).map(([name, value]) => [name, String(value)]));
