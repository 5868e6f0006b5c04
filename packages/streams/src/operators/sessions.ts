/**
 * Session windows. The entry `:KEY` lists the open sessions of a key, in the order of time. Each has a timer just after one
 * of its timestamps. A session that grows leaves its timer alone, and sets a new one when that fires.
 */
import type { Windowed } from '../api.ts';
import { timerKey } from '../state/timers.ts';
import type { SessionWindows } from '../windows.ts';
import type { Aggregation } from './aggregation.ts';
import { result, timeOf } from './operator.ts';
import type { CreateOperator, StoreLayout } from './operator.ts';

type Session = readonly [start: number, end: number, sum: unknown];

export const sessions =
  ({ gapMs, graceMs, isFinal }: SessionWindows, aggregation: Aggregation): CreateOperator =>
  (context) => ({
    graceMs: gapMs + graceMs,
    onEvent(event) {
      if (!context.hasKey(event)) return;
      const { key, timestamp } = event;
      const entry = `:${key}`;
      const all = context.store.get<Session[]>(entry) ?? [];
      // A session that has closed may still wait for its timer.
      const leastEnd = Math.max(timestamp, context.watermarkMs - graceMs) - gapMs;
      const at = all.findLastIndex(([, end]) => end < leastEnd) + 1;
      const merged = all.slice(at, all.findLastIndex(([start]) => start <= timestamp + gapMs) + 1);
      const start = Math.min(timestamp, merged[0]?.[0] ?? timestamp);
      const end = Math.max(timestamp, merged.at(-1)?.[1] ?? timestamp);
      const closedMs = timeOf(event, context) - gapMs - graceMs;
      if (end < closedMs) return context.late(event);
      let sum: unknown;
      for (const [, , next] of merged)
        sum = sum === undefined ? next : aggregation.merge(sum, next);
      const session: Session = [start, end, aggregation.add(sum, event)];
      all.splice(at, merged.length, session);
      context.store.set(entry, all);
      if (merged.length === 0) context.timers.set(timerKey(end + 1, key), 0);
      if (!isFinal) context.emit(result(key, windowed(key, session), end, closedMs));
    },
    onTimer(timeMs, key) {
      const entry = `:${key}`;
      const [first, ...later] = context.store.get<Session[]>(entry) ?? [];
      if (first === undefined) return;
      const [, end] = first;
      if (end >= timeMs) return context.timers.set(timerKey(end + 1, key), 0);
      context.store.set(entry, later.length > 0 ? later : undefined);
      if (isFinal) context.emit(result(key, windowed(key, first), end));
    },
  });

export const sessionsLayout = ({ gapMs }: SessionWindows): StoreLayout => ({
  get: (read, key, timeMs) =>
    listed(key, read(`:${key}`)).filter(
      ({ start, end }) => start - gapMs <= timeMs && timeMs <= end + gapMs,
    ),
  entries: (entry, all) => listed(entry.slice(1), all).map((session) => [session.key, session]),
});

const listed = (key: string, all: unknown): Windowed<unknown>[] =>
  Array.isArray(all) ? all.map((session: Session) => windowed(key, session)) : [];

const windowed = (key: string, [start, end, value]: Session): Windowed<unknown> => ({
  key,
  start,
  end,
  value,
});
