/** Options of a processor, and their checks. */
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import {
  checkFunction,
  checkOptionNames,
  invalidArgument,
  checkedInteger,
} from '@relevo/client-connection/options';
import type { OptionNames } from '@relevo/client-connection/options';
import { checkDeadLetterTopicNotConsumed } from '../consumer/consumer-options.ts';
import type { ConsumedRecord } from '../consumer/consumer-options.ts';
import { resolveGroupConsumerSettings } from '../group/group-options.ts';
import type { GroupConsumerOptions } from '../group/group-options.ts';
import { GROUP_HANDLING_OPTION_NAMES, consumerRunSettings } from '../group/run-options.ts';
import type { GroupHandlingOptions } from '../group/run-options.ts';
import { checkHandlingOptions } from '../handlers/handling-options.ts';
import type { HandlerContext } from '../handlers/handling-options.ts';
import type { ProducerOptions, ProducerRecord } from '../producer/producer-options.ts';
import { checkedTransactionTimeout } from '../transactions/transaction-options.ts';
import { PROCESSOR_GROUP_LENGTH_MAX } from './processor-id.ts';
import type { ProcessorIdPrefixAndGroup } from './processor-id.ts';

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
export type ProcessorInputOptions = Pick<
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

export interface ProcessorRunOptions<Handler> extends GroupHandlingOptions {
  /**
   * Called with each record and `{ send, signal, attempt }`, and may be async. After a failure it can be called again for the same
   * record; only the outputs of one call are committed. Its other effects, for example on a database, are not part of the transaction.
   */
  readonly handler: Handler;
}

export type ProcessorHandler<
  Key = unknown,
  Value = unknown,
  OutKey = unknown,
  OutValue = unknown,
> = (record: ConsumedRecord<Key, Value>, context: ProcessorContext<OutKey, OutValue>) => unknown;

/** A processor's options. `key`, `value` and `serializers` decode its input. */
export interface ProcessorSetup<Key, Value, OutKey, OutValue>
  extends
    ProcessorInputOptions,
    Pick<GroupConsumerOptions<Key, Value>, 'key' | 'value' | 'serializers'> {
  /** How to write the outputs, as for a producer. */
  readonly output?: Pick<
    ProducerOptions<OutKey, OutValue>,
    'key' | 'value' | 'partitioner' | 'maxRecordBytes'
  >;
  /** How often the handled records are committed, 1 to 60,000 ms. Default: 100. */
  readonly commitIntervalMs?: number;
  /** Commit before the interval ends once this many records are handled, 1 to 100,000. Default: 1,000. */
  readonly commitRecords?: number;
  /** Commit before the interval ends once the outputs have this many bytes, up to 256 MiB. Default: 1 MiB. */
  readonly commitBytes?: number;
  /**
   * The transaction timeout, in ms. It excludes the handlers, which run before the transaction
   * begins. If this process hangs, consumers of its outputs are blocked for up to this long.
   * Default: 5,000.
   */
  readonly transactionTimeoutMs?: number;
  /**
   * A prefix for the transactional id `processor:MEMBER@GROUP`. With `billing.`, an ACL for
   * `billing.*` is enough, instead of one for `processor:*`, which covers other services too.
   * Default: none.
   */
  readonly transactionalIdPrefix?: string;
}

export interface ProcessorSettings {
  readonly input: ProcessorInputOptions;
  readonly owner: ProcessorIdPrefixAndGroup;
  /** The options that the processor passes to its consumer's `run`. */
  readonly run: GroupHandlingOptions;
  readonly timeoutMs: number | undefined;
  readonly attempts: number;
  readonly deadLetterTopic: string | undefined;
  readonly maxRecordBytes: number;
  readonly commitIntervalMs: number;
  readonly commitRecords: number;
  readonly commitBytes: number;
  readonly transactionTimeoutMs: number;
}

const MIB = 1024 * 1024;
const INPUT_NAMES: OptionNames<ProcessorInputOptions> = {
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
const NAMES: OptionNames<ProcessorSetup<never, never, never, never>> = {
  ...INPUT_NAMES,
  key: true,
  value: true,
  serializers: true,
  output: true,
  commitIntervalMs: true,
  commitRecords: true,
  commitBytes: true,
  transactionTimeoutMs: true,
  transactionalIdPrefix: true,
};

export type GivenProcessorOptions = ProcessorSetup<unknown, unknown, unknown, unknown>;

/** Validates the options of a processor and of its `run`, and fills in defaults. Throws INVALID_ARGUMENT. */
export function processorSettings(
  options: GivenProcessorOptions,
  handling: GroupHandlingOptions = {},
): ProcessorSettings {
  checkOptionNames('processor', options, NAMES);
  checkOptionNames("processor's run", handling, { handler: true, ...GROUP_HANDLING_OPTION_NAMES });
  const { group, topics, from, output = {}, transactionTimeoutMs = 5_000 } = options;
  const { commitIntervalMs = 100, commitRecords = 1_000, commitBytes = MIB } = options;
  const { concurrency = 64, by = 'partition', retry = {}, deadLetterTopic } = handling;
  checkOptionNames("processor's output", output, {
    key: true,
    value: true,
    partitioner: true,
    maxRecordBytes: true,
  });
  checkFunction('output.partitioner', output.partitioner);
  const given = Object.entries(options).filter(([name]) => name in INPUT_NAMES);
  const input = { ...Object.fromEntries(given), group, topics, from };
  const { reads } = resolveGroupConsumerSettings(input);
  if (group.length > PROCESSOR_GROUP_LENGTH_MAX)
    throw invalidArgument('group', `at most ${PROCESSOR_GROUP_LENGTH_MAX} characters`, group);
  const { transactionalIdPrefix: prefix = '' } = options;
  const room = PROCESSOR_GROUP_LENGTH_MAX - group.length;
  if (typeof prefix !== 'string' || prefix.length > room)
    throw invalidArgument(
      'transactionalIdPrefix',
      `a string of at most ${room} characters`,
      prefix,
    );
  checkHandlingOptions(handling);
  if (deadLetterTopic !== undefined) checkDeadLetterTopicNotConsumed(deadLetterTopic, reads);
  const { timeoutMs, aheadBytes } = handling;
  const run = { concurrency, by, retry, ...(aheadBytes === undefined ? {} : { aheadBytes }) };
  return {
    input,
    run,
    timeoutMs,
    owner: { prefix, group },
    attempts: consumerRunSettings({ ...run, handler: () => undefined }, reads).attempts,
    deadLetterTopic,
    maxRecordBytes: checkedInteger(
      'output.maxRecordBytes',
      output.maxRecordBytes ?? MIB,
      1024,
      BATCH_BYTES_MAX,
    ),
    commitIntervalMs: checkedInteger('commitIntervalMs', commitIntervalMs, 1, 60_000),
    commitRecords: checkedInteger('commitRecords', commitRecords, 1, 100_000),
    commitBytes: checkedInteger('commitBytes', commitBytes, 1, 256 * MIB),
    transactionTimeoutMs: checkedTransactionTimeout(transactionTimeoutMs),
  };
}
