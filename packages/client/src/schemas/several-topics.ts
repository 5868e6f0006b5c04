/** Types for consuming several `defineTopic` topics at once. Records form a union, discriminated by `topic`. */
import type { ConsumedRecord } from '../consumer/consumer-options.ts';
import type { Consumer, RecordStream } from '../consumer/consumer.ts';
import type { GroupConsumer } from '../group/group-consumer.ts';
import type { RunOptions } from '../group/run-options.ts';
import type { Job } from '../queue/job.ts';
import type { JobRunOptions, QueueRunOptions, ResultRunOptions } from '../queue/queue-options.ts';
import type { Queue } from '../queue/queue.ts';
import type { Topic, TopicKey, TopicValue } from './topic.ts';
import type { TypedProcessorHandler } from './typed-options.ts';

/** A record of one of these topics: `RecordOf<typeof orders | typeof refunds>`. */
export type RecordOf<From extends Topic> = From extends unknown
  ? ConsumedRecord<TopicKey<From>, TopicValue<From>> & { readonly topic: From['name'] }
  : never;
/** A job of one of these topics. */
export type JobOf<From extends Topic> = From extends unknown
  ? Job<TopicKey<From>, TopicValue<From>> & { readonly topic: From['name'] }
  : never;

/** `unknown` if `From` is a union, else `never`. It restricts an overload to calls with several topics. */
export type IfSeveralTopics<From, All = From> = From extends unknown
  ? [All] extends [From]
    ? never
    : unknown
  : never;

/** `Options`, with the record parameter of each callback changed to the type `Item`. */
type Taking<Options, Item> = { [Name in keyof Options]: CallbackTaking<Options[Name], Item> };
type CallbackTaking<Option, Item> = Option extends (
  first: infer First,
  ...rest: infer Rest
) => infer Result
  ? (first: First extends readonly unknown[] ? readonly Item[] : Item, ...rest: Rest) => Result
  : Option;

export interface TopicsConsumer<From extends Topic> extends Consumer<
  TopicKey<From>,
  TopicValue<From>
> {
  [Symbol.asyncIterator](): AsyncIterableIterator<RecordOf<From>>;
  batches(): AsyncIterableIterator<RecordOf<From>[]>;
  stream(options?: { readonly highWaterMark?: number }): RecordStream<RecordOf<From>>;
}

export interface TopicsGroupConsumer<From extends Topic> extends GroupConsumer<
  TopicKey<From>,
  TopicValue<From>
> {
  [Symbol.asyncIterator](): AsyncIterableIterator<RecordOf<From>>;
  batches(): AsyncIterableIterator<RecordOf<From>[]>;
  stream(): RecordStream<RecordOf<From>>;
  run(options: Taking<RunOptions<unknown, unknown>, RecordOf<From>>): Promise<void>;
}

/** `Options` for the jobs of these topics. `onFailed` also gets jobs that have no key and value. */
type TakingJobs<Options, From extends Topic> = {
  [Name in keyof Options]: Name extends 'onFailed'
    ? QueueRunOptions<TopicKey<From>, TopicValue<From>>['onFailed'] & {}
    : CallbackTaking<Options[Name], JobOf<From>>;
};

export interface TopicsQueue<From extends Topic> extends Queue<TopicKey<From>, TopicValue<From>> {
  [Symbol.asyncIterator](): AsyncGenerator<JobOf<From>, void, undefined>;
  run<Result>(
    options: Pick<ResultRunOptions<unknown, unknown, Result>, 'result'> &
      NoInfer<TakingJobs<ResultRunOptions<unknown, unknown, Result>, From>>,
  ): Promise<void>;
  run(options: TakingJobs<JobRunOptions<unknown, unknown>, From>): Promise<void>;
}

export type TopicsHandler<From extends Topic, OutKey, OutValue> = (
  record: RecordOf<From>,
  context: Parameters<TypedProcessorHandler<From, OutKey, OutValue>>[1],
) => unknown;
