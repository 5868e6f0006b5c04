import { packEvent, readingsIn, unpack } from '../codec.ts';
import type { Codec } from '../codec.ts';
import { derived, mapped } from '../constants.ts';
import { keyText } from '../values.ts';
import { synchronous, withValue } from './operator.ts';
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
      const resultsOf = (value: unknown): unknown[] => [...synchronous(handler(value, event))];
      for (const [index, result] of resultsOf(event.value).entries())
        context.emit(derived(event, (value) => resultsOf(value)[index], result));
    },
  });

export const filter =
  (test: EventHandler): CreateOperator =>
  (context) => ({
    onEvent(event) {
      if (synchronous(test(event.value, event))) context.emit(event);
    },
  });

export const keyBy =
  (handler: EventHandler): CreateOperator =>
  (context) => ({
    onEvent(event) {
      const { value, timestamp, headers, partitionTimeMs, origin, read } = event;
      context.emit({
        key: keyText(synchronous(handler(value, event))),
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
      const index = tests.findIndex((test) => synchronous(test(event.value, event)));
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
