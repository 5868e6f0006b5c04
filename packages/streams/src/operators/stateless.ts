import { packEvent, readingsIn, unpack } from '../codec.ts';
import type { Codec } from '../codec.ts';
import { derived, mapped } from '../constants.ts';
import { KeptValue } from '../copy.ts';
import { keyText } from '../values.ts';
import { settled, synchronous, withValue } from './operator.ts';
import type { CreateOperator, EventHandler } from './operator.ts';

export const pass: CreateOperator = (context) => ({ onEvent: (event) => context.emit(event) });

export const map =
  (handler: EventHandler): CreateOperator =>
  (context) => ({
    onEvent: (event) => context.emit(mapped(event, (value) => synchronous(handler(value, event)))),
  });

export const flatMap =
  (handler: EventHandler<Iterable<unknown>>): CreateOperator =>
  (context) => ({
    onEvent(event) {
      const resultsOf = (value: unknown): unknown[] => itemsOf(settled(handler(value, event)));
      for (const [index, result] of resultsOf(event.value).entries())
        context.emit(derived(event, (value) => resultsOf(value)[index], result));
    },
  });

/** Lists the items as they were when they were yielded, because a generator may change an item and yield it again. */
function itemsOf(items: Iterable<unknown>): unknown[] {
  if (Array.isArray(items)) return [...items];
  return [...keepEach(items)].map((kept) => kept.get());
}

function* keepEach(items: Iterable<unknown>): Generator<KeptValue> {
  for (const item of items) yield new KeptValue(item);
}

export const filter =
  (test: EventHandler): CreateOperator =>
  (context) => ({
    onEvent(event) {
      if (settled(test(event.value, event))) context.emit(event);
    },
  });

export const keyBy =
  (handler: EventHandler): CreateOperator =>
  (context) => ({
    onEvent(event) {
      const { value, timestamp, headers, partitionTimeMs, origin, read } = event;
      context.emit({
        key: keyText(settled(handler(value, event))),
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
export const branch =
  (tests: readonly EventHandler[]): CreateOperator =>
  (context) => ({
    onEvent(event) {
      const index = tests.findIndex((test) => settled(test(event.value, event)));
      context.emitTo(index < 0 ? tests.length : index, event);
    },
  });

export const peek =
  (handler: EventHandler): CreateOperator =>
  (context) => ({
    onEvent(event) {
      synchronous(handler(event.value, event));
      context.emit(event);
    },
  });

export const repartition =
  (topic: string, needsValues: boolean, codec: Codec): CreateOperator =>
  (context) => ({
    onEvent: (event) =>
      context.task.repartition(
        topic,
        withValue(event, needsValues ? packEvent(codec, event) : null),
        context.watermarkMs,
      ),
  });

export const readRepartitioned =
  (codec: Codec): CreateOperator =>
  (context) => ({
    onEvent(event) {
      const value = unpack(codec, event.value);
      const read = readingsIn(codec, event.value, value);
      if (read !== undefined) context.emit({ ...event, value, read });
      else context.emit(value === event.value ? event : withValue(event, value));
    },
  });
