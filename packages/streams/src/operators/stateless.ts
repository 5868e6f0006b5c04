import { invalid } from '@relevo/client/options';
import type { SinkOptions } from '../api.ts';
import { jsonOf, keyText } from '../values.ts';
import { synchronous, withValue } from './operator.ts';
import type { CreateOperator, EventHandler, Field } from './operator.ts';

export const pass: CreateOperator = (context) => ({ onEvent: (event) => context.emit(event) });

export const map =
  (handler: EventHandler): CreateOperator =>
  (context) => ({
    onEvent: (event) => context.emit(withValue(event, synchronous(handler(event.value, event)))),
  });

export const flatMap =
  (handler: EventHandler<Iterable<unknown>>): CreateOperator =>
  (context) => ({
    onEvent(event) {
      for (const value of [...synchronous(handler(event.value, event))])
        context.emit(withValue(event, value));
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
      const { value, timestamp, headers, partitionTimeMs, origin } = event;
      context.emit({
        key: keyText(synchronous(handler(value, event))),
        value,
        timestamp,
        headers,
        partitionTimeMs,
        origin,
      });
    },
  });

/** One step follows for each test, and one for the rest. */
export const branch =
  (tests: readonly EventHandler[]): CreateOperator =>
  (context) => ({
    onEvent(event) {
      const index = tests.findIndex((test) => synchronous(test(event.value, event)));
      context.emitTo(index < 0 ? tests.length : index, event);
    },
  });

export const repartition =
  (topic: string, needsValues: boolean): CreateOperator =>
  (context) => ({
    onEvent: (event) =>
      context.task.repartition(
        topic,
        needsValues ? event : withValue(event, null),
        context.watermarkMs,
      ),
  });

export function sink(topic: string, options: SinkOptions<unknown, string>): CreateOperator {
  const { key: keys = { serialize: (key) => key }, value: values = { serialize: jsonOf } } =
    options;
  return (context) => ({
    onEvent(event) {
      const key = event.key === null ? null : field(keys.serialize(event.key));
      const value =
        event.value === null || event.value === undefined
          ? null
          : field(values.serialize(event.value));
      context.task.write(topic, key, value, event);
    },
  });
}

function field(data: unknown): Field {
  if (typeof data === 'string' || data === null || data instanceof Uint8Array) return data;
  throw invalid('what a serializer returns', 'a string, bytes or null', data);
}
