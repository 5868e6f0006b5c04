/** Tumbling and hopping windows. The sum of a key's window is the value of a timer at the window's end. */
import type { Windowed } from '../api.ts';
import { timerKey, timerName, timerTime } from '../state/timers.ts';
import type { TimeWindows } from '../windows.ts';
import type { Aggregation } from './aggregation.ts';
import { result, timeOf } from './operator.ts';
import type { CreateOperator, StoreLayout } from './operator.ts';

export const timeWindows =
  (windows: TimeWindows, aggregation: Aggregation): CreateOperator =>
  (context) => {
    const { sizeMs, everyMs, graceMs, isFinal } = windows;
    return {
      graceMs,
      onEvent(event) {
        if (!context.hasKey(event)) return;
        const { key, timestamp } = event;
        const closedMs = timeOf(event, context) - graceMs;
        const firstEnd = firstEndAfter(windows, Math.max(timestamp, closedMs));
        if (firstEnd > timestamp + sizeMs) context.late(event);
        for (let end = firstEnd; end <= timestamp + sizeMs; end += everyMs) {
          const entry = timerKey(end, key);
          const sum = aggregation.add(context.store.get(entry), event);
          context.timers.set(entry, sum);
          if (!isFinal)
            context.emit(result(key, windowed(windows, key, end, sum), timestamp, closedMs));
        }
      },
      onTimer(end, key, sum) {
        if (isFinal) context.emit(result(key, windowed(windows, key, end, sum), end - 1));
      },
    };
  };

export const timeWindowsLayout = (windows: TimeWindows): StoreLayout => ({
  get(read, key, timeMs) {
    const found: Windowed<unknown>[] = [];
    for (
      let end = firstEndAfter(windows, timeMs);
      end <= timeMs + windows.sizeMs;
      end += windows.everyMs
    ) {
      const sum = read(timerKey(end, key));
      if (sum !== undefined) found.push(windowed(windows, key, end, sum));
    }
    return found;
  },
  entries: (entry, sum) => [
    [timerName(entry), windowed(windows, timerName(entry), timerTime(entry), sum)],
  ],
});

/** No window starts before 1970. */
const firstEndAfter = ({ sizeMs, everyMs }: TimeWindows, timeMs: number): number =>
  Math.max(0, Math.floor((timeMs - sizeMs) / everyMs) + 1) * everyMs + sizeMs;

const windowed = (
  { sizeMs }: TimeWindows,
  key: string,
  end: number,
  value: unknown,
): Windowed<unknown> => ({ key, start: end - sizeMs, end, value });
