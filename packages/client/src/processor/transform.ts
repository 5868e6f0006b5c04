/** Turns one input record of a processor into its outputs, or into a dead letter. It writes nothing. */
import { errorMessageOf } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import { RelevoError } from '@relevo/client-connection/errors';
import type { ConsumedRecord, DefaultData } from '../consumer/consumer-options.ts';
import { deadLetterRecord } from '../consumer/dead-letters.ts';
import { StackDeduplicator } from '../handlers/error-stacks.ts';
import type { HandlerContext } from '../handlers/handling-options.ts';
import { isSkipRetriesError } from '../handlers/unrecoverable-error.ts';
import { deserializersOf } from '../consumer/deserializers.ts';
import type { Deserializers } from '../consumer/deserializers.ts';
import type { AccumulatorDeps } from '../producer/accumulator.ts';
import { CoarseClock } from '../producer/coarse-clock.ts';
import { RecordPreparer, checkedRecordSize } from '../producer/prepared-record.ts';
import type { PreparedRecord } from '../producer/prepared-record.ts';
import type { ProducerRecord } from '../producer/producer-options.ts';
import { isReadonlyArray, prepareAllRecords } from '../producer/send-all.ts';
import { appliedSchemaTransformsOf } from '../schemas/forwarding.ts';
import type { ValuesBeforeAndAfterTransform } from '../schemas/forwarding.ts';
import type { RecordKeyValueAndHeaders, Topic } from '../schemas/topic.ts';
import { isSchemaPending } from '../schemas/registry.ts';
import type {
  ProcessorContext,
  ProcessorHandler,
  ProcessorSettings,
  ProcessorSetup,
} from './processor-options.ts';

export interface RawRecord extends ConsumedRecord<DefaultData, DefaultData> {
  /** Decodes this record with its topic's schemas. It is set only if the topic was given with `defineTopic`. */
  readonly decode?: (() => RecordKeyValueAndHeaders) & { readonly topic?: Topic };
}

/** The output records, or the dead letter, that one input record has produced. */
export interface TransformOutputs {
  readonly offset: number;
  readonly records: readonly PreparedRecord[];
  readonly isDeadLetter: boolean;
}

/** A dead letter's error message is cut to this length, so that it does not make the record too large. */
const ERROR_CHARACTERS_MAX = 1_000;

export interface Transform {
  /** Rejects if the record must be tried again, or if it has failed and there is no dead-letter topic. */
  apply(record: RawRecord, context: HandlerContext): Promise<TransformOutputs>;
  /** Throws `error` if there is no dead-letter topic. */
  deadLetter(record: RawRecord, error: unknown, attempts: number): TransformOutputs;
}

export class ProcessorHandlerRunner<Key, Value, OutKey, OutValue> implements Transform {
  readonly #handler: ProcessorHandler<Key, Value, OutKey, OutValue>;
  readonly #settings: ProcessorSettings;
  readonly #deps: AccumulatorDeps;
  readonly #stacks = new StackDeduplicator();
  readonly #input: Deserializers<Key, Value>;
  readonly #outputs: RecordPreparer<OutKey, OutValue>;
  readonly #deadLetterPreparer: RecordPreparer<Uint8Array | null, Uint8Array | null>;

  constructor(
    handler: ProcessorHandler<Key, Value, OutKey, OutValue>,
    options: ProcessorSetup<Key, Value, OutKey, OutValue>,
    settings: ProcessorSettings,
    deps: AccumulatorDeps,
  ) {
    const clock = new CoarseClock(deps.ports.clock);
    const { tracing } = deps;
    this.#handler =
      tracing === undefined
        ? handler
        : (record, context) =>
            tracing.handle(settings.input.group, [record], () => handler(record, context));
    this.#settings = settings;
    this.#deps = deps;
    this.#input = deserializersOf(options);
    this.#outputs = new RecordPreparer(clock, options.output ?? {}, deps.tracing);
    this.#deadLetterPreparer = new RecordPreparer(clock, {});
  }

  async apply(raw: RawRecord, { signal, attempt }: HandlerContext): Promise<TransformOutputs> {
    let record: ConsumedRecord<Key, Value>;
    try {
      const { key, value } = this.#input;
      record =
        raw.decode === undefined
          ? { ...raw, key: key.deserialize(raw.key), value: value.deserialize(raw.value) }
          : (decoded(raw) as ConsumedRecord<Key, Value>);
    } catch (cause) {
      // If the schema is unusable, the record is not at fault and must not be dead-lettered.
      // Awaiting `loading` throws the schema's error instead.
      if (isSchemaPending(cause)) await cause.loading;
      const message = `the record cannot be deserialized: ${errorMessageOf(cause)}`;
      return this.deadLetter(raw, new RelevoError('SERIALIZATION_FAILED', message, { cause }), 0);
    }
    const records: PreparedRecord[] = [];
    const readings = raw.decode?.topic && appliedSchemaTransformsOf(raw.decode.topic, raw, record);
    const read = readings && { ...readings, isRemade: true };
    const prepare = (output: ProducerRecord<OutKey, OutValue>) =>
      this.#prepare(output, read, raw.timestamp);
    let isOver = false;
    const send: ProcessorContext<OutKey, OutValue>['send'] = (output) => {
      if (isOver) {
        throw new RelevoError(
          'CLOSED',
          'send was called after its handler had finished; await all work in the handler',
        );
      }
      if (!isReadonlyArray(output)) records.push(prepare(output));
      else for (const each of prepareAllRecords(output, prepare)) records.push(each);
    };
    try {
      await this.#handler(record, { send, signal, attempt });
      return { offset: raw.offset, records, isDeadLetter: false };
    } catch (error) {
      const mayRetry = attempt < this.#settings.attempts && !isSkipRetriesError(error);
      if (mayRetry || signal.aborted) throw error;
      return this.deadLetter(raw, error, attempt);
    } finally {
      isOver = true;
    }
  }

  deadLetter(raw: RawRecord, error: unknown, attempts: number): TransformOutputs {
    const { deadLetterTopic, input } = this.#settings;
    if (deadLetterTopic === undefined) throw error;
    const { offset } = raw;
    const why = errorMessageOf(error)
      .slice(0, ERROR_CHARACTERS_MAX)
      .replace(/\p{Surrogate}/gu, '\uFFFD');
    const partition = partitionName(raw.topic, raw.partition);
    this.#deps.ports.logger.warn('a record goes to the dead-letter topic', {
      partition,
      offset,
      deadLetterTopic,
      why,
      ...this.#stacks.stackIfNew(error),
    });
    const letter = { ...raw, error: why, handling: { group: input.group, attempts } };
    const records = [this.#deadLetterPreparer.prepare(deadLetterRecord(letter, deadLetterTopic))];
    return { offset, records, isDeadLetter: true };
  }

  /** Copies the bytes, because the handler may reuse its buffers before the commit. */
  #prepare(
    output: ProducerRecord<OutKey, OutValue>,
    read: ValuesBeforeAndAfterTransform | undefined,
    readMs: number,
  ): PreparedRecord {
    const record = this.#outputs.prepare(output, read, readMs);
    const topic = this.#deps.metadata.view.topic(record.topic);
    return {
      ...checkedRecordSize(record, topic, this.#settings.maxRecordBytes),
      key: copyOf(record.key),
      value: copyOf(record.value),
      headers: record.headers.map(([name, value]) => [name, copyOf(value)]),
    };
  }
}

const decoded = ({ decode, ...record }: RawRecord): ConsumedRecord<unknown, unknown> =>
  Object.assign(record, decode?.());

const copyOf = <Field>(field: Field): Field | Uint8Array =>
  field instanceof Uint8Array ? new Uint8Array(field) : field;
