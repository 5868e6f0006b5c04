/** Options of a processor, and their checks. */
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { checkDeadLetterTopic } from '../consumer/consumer-options.ts';
import type { ConsumedRecord } from '../consumer/consumer-options.ts';
import { groupSettings } from '../group/group-options.ts';
import type { GroupConsumerOptions } from '../group/group-options.ts';
import { runSettings } from '../group/run-options.ts';
import type { HandlerContext, RetryOptions } from '../group/run-options.ts';
import { checkFunction, checkNames, invalid, wholeWithin } from '../options.ts';
import type { NamesOf } from '../options.ts';
import type { ProducerOptions, ProducerRecord } from '../producer/producer-options.ts';
import { checkedTransactionTimeout } from '../transactions/transaction-options.ts';
import { PROCESSOR_GROUP_LENGTH_MAX } from './processor-id.ts';
import type { Owner } from './processor-id.ts';

export interface ProcessorContext<Key, Value> extends HandlerContext {
  /**
   * Adds outputs for this record. They are written only if the handler succeeds. Throws if an output is invalid or too large,
   * and CLOSED after the handler has finished.
   */
  readonly send: (
    output: ProducerRecord<Key, Value> | readonly ProducerRecord<Key, Value>[],
  ) => void;
}

/** The options that a processor passes on to its consumer. */
export type InputOptions = Pick<
  GroupConsumerOptions<never, never>,
  | 'group'
  | 'topics'
  | 'from'
  | 'instanceId'
  | 'rack'
  | 'assignor'
  | 'rebalanceTimeoutMs'
  | 'bufferBytes'
  | 'onOutOfRange'
  | 'onGap'
  | 'onStalled'
  | 'onAssigned'
  | 'onRevoked'
  | 'onLost'
  | 'signal'
>;

/** `key`, `value` and `serializers` are for the input. `from` is `earliest` by default. */
export interface ProcessorOptions<Key, Value, OutKey, OutValue>
  extends InputOptions, Pick<GroupConsumerOptions<Key, Value>, 'key' | 'value' | 'serializers'> {
  /**
   * Called for each record, and may be async. After a failure it can be called again for the same record; only the outputs of
   * one call are committed. Its other effects, for example on a database, are not part of the transaction.
   */
  readonly handler: (
    record: ConsumedRecord<Key, Value>,
    context: ProcessorContext<OutKey, OutValue>,
  ) => unknown;
  /** How to write the outputs, as for a producer. */
  readonly output?: Pick<
    ProducerOptions<OutKey, OutValue>,
    'key' | 'value' | 'partitioner' | 'maxRecordBytes'
  >;
  /** How many handlers run at the same time, 1 to 10,000. Default: 64. */
  readonly concurrency?: number;
  /**
   * What is handled one after the other: all records of a partition, or those with the same key. In both cases the outputs
   * are written in the order of their inputs. Default: partition.
   */
  readonly by?: 'partition' | 'key';
  /** What happens when a handler throws or rejects. Other partitions continue meanwhile. */
  readonly retry?: RetryOptions;
  /**
   * Where a record goes, inside the transaction, if it cannot be deserialized, its handler fails in all attempts, or a broker
   * refuses one of its outputs. Without it, such a record stops the processor.
   */
  readonly deadLetterTopic?: string;
  /** How often the handled records are committed, 1 to 60,000 ms. Default: 100. */
  readonly commitIntervalMs?: number;
  /** They are committed earlier when there are this many, 1 to 100,000. Default: 1,000. */
  readonly commitRecords?: number;
  /** They are also committed earlier when their outputs have this size, in bytes, up to 256 MiB. Default: 1 MiB. */
  readonly commitBytes?: number;
  /**
   * Time limit for writing one transaction, ms; handlers run before it begins. A frozen instance can block the readers of
   * its outputs for this long. Default: 5,000.
   */
  readonly transactionTimeoutMs?: number;
  /**
   * Comes before the transactional id, `processor:MEMBER@GROUP`. With `billing.`, the right to transact with `billing.*` is
   * enough. Without one it needs `processor:*`, which covers the processors of other services too. Default: none.
   */
  readonly transactionalIdPrefix?: string;
}

export interface ProcessorSettings {
  readonly input: InputOptions;
  readonly owner: Owner;
  readonly run: {
    readonly concurrency: number;
    readonly by: 'partition' | 'key';
    readonly retry: RetryOptions;
  };
  readonly attempts: number;
  readonly deadLetterTopic: string | undefined;
  readonly maxRecordBytes: number;
  readonly commitIntervalMs: number;
  readonly commitRecords: number;
  readonly commitBytes: number;
  readonly transactionTimeoutMs: number;
}

const MIB = 1024 * 1024;
const INPUT_NAMES: NamesOf<InputOptions> = {
  group: true,
  topics: true,
  from: true,
  instanceId: true,
  rack: true,
  assignor: true,
  rebalanceTimeoutMs: true,
  bufferBytes: true,
  onOutOfRange: true,
  onGap: true,
  onStalled: true,
  onAssigned: true,
  onRevoked: true,
  onLost: true,
  signal: true,
};
const NAMES: NamesOf<ProcessorOptions<never, never, never, never>> = {
  ...INPUT_NAMES,
  key: true,
  value: true,
  serializers: true,
  handler: true,
  output: true,
  concurrency: true,
  by: true,
  retry: true,
  deadLetterTopic: true,
  commitIntervalMs: true,
  commitRecords: true,
  commitBytes: true,
  transactionTimeoutMs: true,
  transactionalIdPrefix: true,
};

/** Throws INVALID_ARGUMENT. */
export function processorSettings<Key, Value, OutKey, OutValue>(
  options: ProcessorOptions<Key, Value, OutKey, OutValue>,
): ProcessorSettings {
  checkNames('processor', options, NAMES);
  const { group, topics, from = 'earliest', handler, output = {}, deadLetterTopic } = options;
  const { concurrency = 64, by = 'partition', retry = {}, transactionTimeoutMs = 5_000 } = options;
  const { commitIntervalMs = 100, commitRecords = 1_000, commitBytes = MIB } = options;
  if (typeof handler !== 'function') throw invalid('handler', 'a function', handler);
  checkNames("processor's output", output, {
    key: true,
    value: true,
    partitioner: true,
    maxRecordBytes: true,
  });
  checkFunction('output.partitioner', output.partitioner);
  const given = Object.entries(options).filter(([name]) => name in INPUT_NAMES);
  const input = { ...Object.fromEntries(given), group, topics, from };
  const { reads } = groupSettings(input);
  if (group.length > PROCESSOR_GROUP_LENGTH_MAX)
    throw invalid('group', `at most ${PROCESSOR_GROUP_LENGTH_MAX} characters`, group);
  const { transactionalIdPrefix: prefix = '' } = options;
  const room = PROCESSOR_GROUP_LENGTH_MAX - group.length;
  if (typeof prefix !== 'string' || prefix.length > room)
    throw invalid('transactionalIdPrefix', `a string of at most ${room} characters`, prefix);
  if (deadLetterTopic !== undefined) checkDeadLetterTopic(deadLetterTopic, reads);
  const run = { concurrency, by, retry };
  return {
    input,
    run,
    owner: { prefix, group },
    attempts: runSettings({ ...run, handler: () => undefined }, reads).attempts,
    deadLetterTopic,
    maxRecordBytes: wholeWithin(
      'output.maxRecordBytes',
      output.maxRecordBytes ?? MIB,
      1024,
      BATCH_BYTES_MAX,
    ),
    commitIntervalMs: wholeWithin('commitIntervalMs', commitIntervalMs, 1, 60_000),
    commitRecords: wholeWithin('commitRecords', commitRecords, 1, 100_000),
    commitBytes: wholeWithin('commitBytes', commitBytes, 1, 256 * MIB),
    transactionTimeoutMs: checkedTransactionTimeout(transactionTimeoutMs),
  };
}
