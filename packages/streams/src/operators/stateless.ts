import {
  packEventValueForStore,
  storedValueBeforeAndAfterTransform,
  applyStoreDeserializer,
} from '../codec.ts';
import type { StateStoreCodec } from '../codec.ts';
import { DeepCopiedValueSnapshot } from '../copy.ts';
import { recordKeyToText } from '../values.ts';
import {
  requireNonThenable,
  requireSynchronous,
  eventWithComputedValue,
  eventWithValue,
} from './operator.ts';
import type { StreamOperatorFactory, EventHandler } from './operator.ts';

export const passThroughOperator: StreamOperatorFactory = (context) => ({
  onEvent: (event) => context.emit(event),
});

export const mapOperator =
  (handler: EventHandler): StreamOperatorFactory =>
  (context) => ({
    onEvent: (event) =>
      context.emit(eventWithComputedValue(event, requireSynchronous(handler(event.value, event)))),
  });

export const flatMapOperator =
  (handler: EventHandler<Iterable<unknown>>): StreamOperatorFactory =>
  (context) => ({
    onEvent(event) {
      for (const result of itemsOf(requireNonThenable(handler(event.value, event))))
        context.emit(eventWithComputedValue(event, result));
    },
  });

/** Lists the items as they were when they were yielded, because a generator may change an item and yield it again. */
function itemsOf(items: Iterable<unknown>): unknown[] {
  if (Array.isArray(items)) return [...items];
  return [...keepEach(items)].map((kept) => kept.get());
}

function* keepEach(items: Iterable<unknown>): Generator<DeepCopiedValueSnapshot> {
  for (const item of items) yield new DeepCopiedValueSnapshot(item);
}

export const filterOperator =
  (test: EventHandler): StreamOperatorFactory =>
  (context) => ({
    onEvent(event) {
      if (requireNonThenable(test(event.value, event))) context.emit(event);
    },
  });

export const keyByOperator =
  (handler: EventHandler): StreamOperatorFactory =>
  (context) => ({
    onEvent(event) {
      const { value, timestamp, headers, partitionTimeMs, origin, read } = event;
      context.emit({
        key: recordKeyToText(requireNonThenable(handler(value, event))),
        value,
        timestamp,
        headers,
        partitionTimeMs,
        origin,
        read,
      });
    },
  });

/** Sends each event to the branch of the first predicate that it matches, or to an extra last branch if none does. */
export const branchOperator =
  (tests: readonly EventHandler[]): StreamOperatorFactory =>
  (context) => ({
    onEvent(event) {
      const index = tests.findIndex((test) => requireNonThenable(test(event.value, event)));
      context.emitTo(index < 0 ? tests.length : index, event);
    },
  });

export const peekOperator =
  (handler: EventHandler): StreamOperatorFactory =>
  (context) => ({
    onEvent(event) {
      requireSynchronous(handler(event.value, event));
      context.emit(event);
    },
  });

export const repartitionSinkOperator =
  (topic: string, needsValues: boolean, codec: StateStoreCodec): StreamOperatorFactory =>
  (context) => ({
    onEvent: (event) =>
      context.task.repartition(
        topic,
        eventWithValue(event, needsValues ? packEventValueForStore(codec, event) : null),
        context.watermarkMs,
      ),
  });

export const repartitionSourceOperator =
  (codec: StateStoreCodec): StreamOperatorFactory =>
  (context) => ({
    onEvent(event) {
      const value = applyStoreDeserializer(codec, event.value);
      const read = storedValueBeforeAndAfterTransform(codec, event.value, value);
      if (read !== undefined) context.emit({ ...event, value, read });
      else context.emit(value === event.value ? event : eventWithValue(event, value));
    },
  });
