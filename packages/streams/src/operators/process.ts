/** The user's own step. The entry `:KEY` is a key's state. The effects of a call are collected, and applied if it returns. */
import { invalid } from '@relevo/client/options';
import type { KeyedProcessor, KeyedStep } from '../api.ts';
import { timerKey } from '../state/timers.ts';
import { checkedTime } from '../values.ts';
import { NO_TIME, result, synchronous, withValue } from './operator.ts';
import type { CreateOperator, Event, StoreLayout } from './operator.ts';

export type AnyProcessor = KeyedProcessor<unknown, string, unknown, unknown>;
type Step = KeyedStep<string, unknown, unknown>;

export const PROCESS_LAYOUT: StoreLayout = {
  get: (read, key) => read(`:${key}`),
  entries: (entry, state) => (entry.startsWith(':') ? [[entry.slice(1), state]] : []),
};

export const process =
  (processor: AnyProcessor): CreateOperator =>
  (context) => {
    const { store, timers } = context;

    const call = (
      key: string,
      event: Event,
      firingMs: number,
      handler: (step: Step) => unknown,
    ): void => {
      const effects: (() => void)[] = [];
      const step: Step = {
        key,
        timestamp: event.timestamp,
        headers: event.headers,
        state: store.get(`:${key}`),
        emit: (value) => void effects.push(() => context.emit(withValue(event, value))),
        setTimer(time) {
          const timeMs = checkedTime('a timer', time);
          if (processor.onTimer === undefined)
            throw invalid('onTimer', 'a function if timers are set', undefined);
          if (timeMs <= firingMs)
            throw invalid('a timer', `later than the one that fires (${firingMs})`, time);
          effects.push(() => timers.set(timerKey(timeMs, key), 0));
        },
        clearTimer(time) {
          const entry = timerKey(checkedTime('a timer', time), key);
          effects.push(() => store.set(entry, undefined));
        },
      };
      try {
        synchronous(handler(step));
        store.set(`:${key}`, step.state);
      } catch (error) {
        return context.failed(event, error);
      }
      for (const effect of effects) effect();
    };

    return {
      onEvent(event) {
        if (context.hasKey(event))
          call(event.key, event, NO_TIME, (step) => processor.onRecord(event.value, step));
      },
      onTimer: (timeMs, key) =>
        call(key, result(key, null, timeMs), timeMs, (step) => processor.onTimer?.(step)),
    };
  };
