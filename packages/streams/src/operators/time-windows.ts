/**
 * Tumbling and hopping windows. Each window's aggregate is stored as the value of a timer that
 * fires at the window's end. With a retention, it is then kept as a closed window for queries.
 */
import type { Windowed } from '../api.ts';
import { applyStoreDeserializer } from '../codec.ts';
import type { StateStoreCodec } from '../codec.ts';
import { DeepCopiedValueSnapshot } from '../copy.ts';
import { closedWindowKey, timerKey, nameOfTimerKey, timeOfTimerKey } from '../state/timers.ts';
import type { TimeWindows } from '../windows.ts';
import { COUNT_AGGREGATION } from './aggregation.ts';
import type { Aggregation } from './aggregation.ts';
import { createResultEvent, currentEventTime, eventWithPreservedValue } from './operator.ts';
import type { StreamOperatorFactory, WindowStoreLayout } from './operator.ts';

/** A query for one key looks up each window in its time range. With more windows than this, it scans the store. */
const LOOKUPS_MAX = 10_000;

export const timeWindowOperator =
  (windows: TimeWindows, aggregation: Aggregation): StreamOperatorFactory =>
  (context) => {
    const { sizeMs, everyMs, graceMs, retentionMs, isFinal } = windows;
    const { codec } = aggregation;
    const sharesValues = sizeMs > everyMs && aggregation !== COUNT_AGGREGATION;
    return {
      graceMs,
      retentionMs,
      onEvent(event) {
        if (!context.hasKey(event)) return;
        const { key, timestamp } = event;
        const closedMs = currentEventTime(event, context) - graceMs;
        const firstEnd = firstEndAfter(windows, Math.max(timestamp, closedMs));
        if (firstEnd > timestamp + sizeMs) context.late(event);
        const kept = sharesValues ? new DeepCopiedValueSnapshot(event.value) : undefined;
        for (let end = firstEnd; end <= timestamp + sizeMs; end += everyMs) {
          const entry = timerKey(end, key);
          const own = kept && end > firstEnd ? eventWithPreservedValue(event, kept.get()) : event;
          const sum = aggregation.add(context.store.get(entry), own);
          context.timers.set(entry, sum);
          if (!isFinal)
            context.emit(
              createResultEvent(
                key,
                windowed(windows, key, end, applyStoreDeserializer(codec, sum)),
                timestamp,
                closedMs,
              ),
            );
        }
      },
      onTimer(end, key, sum) {
        if (retentionMs > 0) context.closedWindows.set(closedWindowKey(end, key), sum);
        if (isFinal)
          context.emit(
            createResultEvent(
              key,
              windowed(windows, key, end, applyStoreDeserializer(codec, sum)),
              end - 1,
            ),
          );
      },
    };
  };

export const timeWindowStoreLayout = (
  windows: TimeWindows,
  codec: StateStoreCodec,
): WindowStoreLayout => ({
  kind: 'windows',
  codec,
  gapMs: 0,
  overlaps: ({ start, end }, { fromMs, toMs }) => start < toMs && end > fromMs,
  find(read, key, { fromMs, toMs }) {
    const { sizeMs, everyMs } = windows;
    if ((toMs - fromMs) / everyMs > LOOKUPS_MAX) return undefined;
    const found: Windowed<unknown>[] = [];
    for (let end = firstEndAfter(windows, fromMs); end < toMs + sizeMs; end += everyMs) {
      const open = read(timerKey(end, key));
      const sum = open === undefined ? read(closedWindowKey(end, key)) : open;
      if (sum !== undefined) found.push(windowed(windows, key, end, sum));
    }
    return found;
  },
  ranges: ({ fromMs, toMs }) =>
    [timerKey, closedWindowKey].map((entryAt) => ({
      after: entryAt(fromMs, ''),
      before: entryAt(toMs + windows.sizeMs, ''),
    })),
  windowsIn: (entry, sum) => [windowed(windows, nameOfTimerKey(entry), timeOfTimerKey(entry), sum)],
});

/** The end of the first window that ends after `timeMs`. No window starts before 1970. */
const firstEndAfter = ({ sizeMs, everyMs }: TimeWindows, timeMs: number): number =>
  Math.max(0, Math.floor((timeMs - sizeMs) / everyMs) + 1) * everyMs + sizeMs;

const windowed = (
  { sizeMs }: TimeWindows,
  key: string,
  end: number,
  value: unknown,
): Windowed<unknown> => ({ key, start: end - sizeMs, end, value });
