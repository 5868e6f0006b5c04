/**
 * The `process` step. A key's state is stored under `:KEY`. What a handler emits or changes takes
 * effect only if it returns without throwing.
 *
 * With `lateness: 'plain'`, a timer that is set in the past remembers the input partition's event
 * time at that moment. Later windows use that time to decide whether the timer's outputs are late.
 * The watermark would not do, because it varies between runs.
 */
import { invalidArgument } from '@relevo/client/internal';
import type { KeyedProcessor, KeyedStep } from '../api.ts';
import { applyStoreSerializer, applyStoreDeserializer } from '../codec.ts';
import type { StateStoreCodec } from '../codec.ts';
import { DeepCopiedValueSnapshot } from '../copy.ts';
import { timerKey } from '../state/timers.ts';
import { checkedTimestamp } from '../values.ts';
import {
  NO_EVENT_TIME,
  eventWithComputedValue,
  createResultEvent,
  requireSynchronous,
} from './operator.ts';
import type { StreamOperatorFactory, StreamEvent, KeyValueStoreLayout } from './operator.ts';

export type AnyKeyedProcessor = KeyedProcessor<unknown, string, unknown, unknown>;
type Step = KeyedStep<string, unknown, unknown>;

/** Limits how many overdue timers fire before one record, since each could set another timer without end. */
const OVERDUE_MAX = 10_000;
const USED_TOO_LATE =
  'the step is used after onRecord or onTimer has returned; to wait for something, put mapAsync before process';

export const processorStoreLayout = (codec: StateStoreCodec): KeyValueStoreLayout => ({
  kind: 'rows',
  prefix: ':',
  codec,
});

export const keyedProcessorOperator =
  (processor: AnyKeyedProcessor, codec: StateStoreCodec): StreamOperatorFactory =>
  (context) => {
    const { store, timers, task } = context;

    /**
     * Runs the user's handler, and then applies its state changes, timers and outputs. But if the
     * handler clears a timer that should already have fired, nothing is applied. That timer's time
     * is returned instead, so that the caller can fire it and run the handler again.
     */
    const call = (
      key: string,
      event: StreamEvent,
      firingMs: number,
      handler: (step: Step) => unknown,
      passedMs: number = NO_EVENT_TIME,
    ): number | undefined => {
      const effects: (() => void)[] = [];
      let overdueMs = Infinity;
      let hasReturned = false;
      const defer = (effect: () => void): void => {
        if (hasReturned) throw new TypeError(USED_TOO_LATE);
        effects.push(effect);
      };
      const step: Step = {
        key,
        timestamp: event.timestamp,
        headers: event.headers,
        state: applyStoreDeserializer(codec, store.get(`:${key}`)),
        emit(value) {
          const kept = new DeepCopiedValueSnapshot(value);
          defer(() => context.emit(eventWithComputedValue(event, kept.get())));
        },
        setTimer(time) {
          const timeMs = checkedTimestamp('a timer', time);
          if (processor.onTimer === undefined)
            throw invalidArgument('onTimer', 'a function if timers are set', undefined);
          if (timeMs <= firingMs)
            throw invalidArgument('a timer', `later than the one that fires (${firingMs})`, time);
          const entry = timerKey(timeMs, key);
          const isPast = task.settings.lateness === 'plain' && timeMs < event.partitionTimeMs;
          defer(() =>
            timers.set(
              entry,
              isPast ? Math.min(store.get<number>(entry) ?? Infinity, event.partitionTimeMs) : 0,
            ),
          );
        },
        clearTimer(time) {
          const timeMs = checkedTimestamp('a timer', time);
          const entry = timerKey(timeMs, key);
          if (timeMs <= passedMs && store.has(entry)) overdueMs = Math.min(overdueMs, timeMs);
          defer(() => store.set(entry, undefined));
        },
      };
      try {
        requireSynchronous(handler(step));
        if (overdueMs < Infinity) return overdueMs;
        store.set(`:${key}`, applyStoreSerializer(codec, step.state));
      } catch (error) {
        context.failed(event, error);
        return undefined;
      } finally {
        hasReturned = true;
      }
      for (const effect of effects) effect();
      return undefined;
    };

    const onTimer = (timeMs: number, key: string, setAtMs: unknown): void =>
      void call(
        key,
        createResultEvent(key, null, timeMs, Number(setAtMs) || NO_EVENT_TIME),
        timeMs,
        (step) => processor.onTimer?.(step),
      );

    return {
      onTimer,
      onEvent(event) {
        if (!context.hasKey(event)) return;
        const isCredible = !task.isEventAhead && event.timestamp <= task.wallMs;
        const passedMs = Math.min(event.timestamp, isCredible ? Infinity : event.partitionTimeMs);
        const kept = processor.onTimer && new DeepCopiedValueSnapshot(event.value);
        for (let fired = 0; ; fired++) {
          const value = fired > 0 && kept ? kept.get() : event.value;
          const overdueMs = call(
            event.key,
            event,
            NO_EVENT_TIME,
            (step) => processor.onRecord(value, step),
            fired < OVERDUE_MAX ? passedMs : NO_EVENT_TIME,
          );
          if (overdueMs === undefined) return;
          // The handler cleared a timer that would have fired already, had slower partitions not
          // held the watermark back. To keep results deterministic, fire the timer now and then run
          // the handler again.
          const entry = timerKey(overdueMs, event.key);
          const setAtMs = store.get(entry);
          store.set(entry, undefined);
          onTimer(overdueMs, event.key, setAtMs);
        }
      },
    };
  };
