/**
 * Session windows. The store entry `:KEY` lists a key's open sessions in time order. Each has a
 * timer to close it. If the session has grown when its timer fires, a new timer is set.
 *
 * With a retention, a key's closed sessions form a linked list. Each is stored under its end time
 * plus 1 ms, and the entry `=KEY` points to the latest one.
 *
 * With `lateness: 'plain'`, results must not depend on the order in which partitions are read. So
 * if several partitions feed the step, an old record is late even if it falls in an open session.
 * Sessions then stay open for one extra gap, because a record that is just on time can extend a
 * session that ended one gap before it.
 */
import type { Windowed } from '../api.ts';
import { applyStoreDeserializer } from '../codec.ts';
import type { StateStoreCodec } from '../codec.ts';
import {
  CLOSED_WINDOW_PREFIX,
  TIMER_KEY_PREFIX,
  closedWindowKey,
  timerKey,
  nameOfTimerKey,
} from '../state/timers.ts';
import type { SessionWindows } from '../windows.ts';
import type { Aggregation } from './aggregation.ts';
import { createResultEvent, currentEventTime } from './operator.ts';
import type { StreamOperatorFactory, OperatorContext, WindowStoreLayout } from './operator.ts';

type Session = readonly [start: number, end: number, sum: unknown];
/** The indexes into a `Session`. Every event reads sessions, and indexing is faster than destructuring. */
const [START, END, SUM] = [0, 1, 2] as const;

interface Closed {
  readonly session: Session;
  /** The time under which the key's previous closed session is stored, or 0 if none. It may have expired. */
  readonly previousMs: number;
}

export const sessionWindowOperator =
  (
    { gapMs, graceMs, retentionMs, isFinal }: SessionWindows,
    aggregation: Aggregation,
  ): StreamOperatorFactory =>
  (context) => {
    const isJudgedAlone = context.task.settings.lateness === 'plain' && context.isInterleaved;
    const openMs = (isJudgedAlone ? 2 : 1) * gapMs + graceMs;
    return {
      graceMs: openMs,
      retentionMs,
      onEvent(event) {
        if (!context.hasKey(event)) return;
        const { key, timestamp } = event;
        const entry = `:${key}`;
        const all = context.store.get<Session[]>(entry) ?? [];
        // Do not merge with a session that has closed, but whose timer has not fired yet.
        const leastEnd = Math.max(timestamp - gapMs, context.watermarkMs - openMs);
        // The sessions from `at` up to `until` merge with the event.
        const at = all.findLastIndex((each) => each[END] < leastEnd) + 1;
        const until = all.findLastIndex((each) => each[START] <= timestamp + gapMs) + 1;
        const isNew = until <= at;
        const start = isNew ? timestamp : Math.min(timestamp, all[at]?.[START] ?? timestamp);
        const end = isNew ? timestamp : Math.max(timestamp, all[until - 1]?.[END] ?? timestamp);
        const closedMs = currentEventTime(event, context) - gapMs - graceMs;
        if ((isJudgedAlone ? timestamp : end) < closedMs) return context.late(event);
        let sum = isNew ? undefined : all[at]?.[SUM];
        for (let next = at + 1; next < until; next++)
          sum = aggregation.merge(sum, all[next]?.[SUM]);
        const session: Session = [start, end, aggregation.add(sum, event)];
        if (until === at + 1) all[at] = session;
        else all.splice(at, until - at, session);
        context.store.set(entry, all);
        if (isNew) context.timers.set(timerKey(end + 1, key), 0);
        if (!isFinal)
          context.emit(createResultEvent(key, unpacked(key, session, aggregation), end, closedMs));
      },
      onTimer(timeMs, key) {
        const entry = `:${key}`;
        const [first, ...later] = context.store.get<Session[]>(entry) ?? [];
        if (first === undefined) return;
        const [, end] = first;
        if (end >= timeMs) return context.timers.set(timerKey(end + 1, key), 0);
        context.store.set(entry, later.length > 0 ? later : undefined);
        if (retentionMs > 0) retain(context, key, first, retentionMs);
        if (isFinal) context.emit(createResultEvent(key, unpacked(key, first, aggregation), end));
      },
      onExpired(timeMs, key) {
        if (context.store.get(`=${key}`) === timeMs) context.store.set(`=${key}`, undefined);
      },
    };
  };

export const sessionWindowStoreLayout = (
  { gapMs }: SessionWindows,
  codec: StateStoreCodec,
): WindowStoreLayout => ({
  kind: 'windows',
  codec,
  gapMs,
  overlaps: ({ start, end }, { fromMs, toMs }) => start < toMs && end >= fromMs,
  find(read, key, { fromMs }) {
    const found = (read(`:${key}`) ?? []) as Session[];
    for (let timeMs = Number(read(`=${key}`) ?? 0); timeMs > fromMs;) {
      const closed = read(closedWindowKey(timeMs, key)) as Closed | undefined;
      if (closed === undefined) break;
      found.push(closed.session);
      timeMs = closed.previousMs;
    }
    return found.map((session) => windowed(key, session));
  },
  ranges: ({ fromMs }) => [
    // All open sessions (`:KEY`). The bounds are exclusive, and ':' lies between '9' and ';'.
    { after: '9', before: ';' },
    { after: closedWindowKey(fromMs, ''), before: closedWindowKey(Number.MAX_SAFE_INTEGER, '') },
  ],
  // The test driver must not compare timers, whose times depend on the order of the records.
  isIncidental: (entry) => entry.startsWith(TIMER_KEY_PREFIX),
  windowsIn: (entry, value) =>
    entry.startsWith(CLOSED_WINDOW_PREFIX)
      ? [windowed(nameOfTimerKey(entry), (value as Closed).session)]
      : (value as Session[]).map((session) => windowed(entry.slice(1), session)),
});

function retain(
  { store, closedWindows }: OperatorContext,
  key: string,
  session: Session,
  retentionMs: number,
): void {
  const timeMs = session[1] + 1;
  const latestMs = store.get<number>(`=${key}`) ?? 0;
  // Skip a session older than the last closed one, which can happen after `grace` was raised.
  // Adding it could create a cycle in the linked list of closed sessions.
  if (timeMs <= latestMs) return;
  // Link to the key's previous session only if it is within the retention. An expired one may or
  // may not be deleted yet, and the stored value must not depend on that.
  const previousMs = latestMs > timeMs - retentionMs ? latestMs : 0;
  closedWindows.set(closedWindowKey(timeMs, key), { session, previousMs } satisfies Closed);
  store.set(`=${key}`, timeMs);
}

const unpacked = (
  key: string,
  [start, end, sum]: Session,
  { codec }: Aggregation,
): Windowed<unknown> => windowed(key, [start, end, applyStoreDeserializer(codec, sum)]);

const windowed = (key: string, [start, end, value]: Session): Windowed<unknown> => ({
  key,
  start,
  end,
  value,
});
