/** Defines windows for aggregations and joins. The functions throw INVALID_ARGUMENT for invalid arguments. */
import { RelevoError } from '@relevo/client';
import { checkOptionNames, checkedChoice, checkedString } from '@relevo/client/internal';
import { durationText, durationToMs } from './durations.ts';
import type { Duration } from './durations.ts';

export interface LatenessOptions {
  /** How long a window stays open after its end, for records that come out of order. With 0, any such record can be late. */
  readonly grace: Duration;
  /** A topic for records whose windows have all closed. Default: they are only counted. */
  readonly late?: string;
}

export interface WindowOptions extends LatenessOptions {
  /** `final` emits one result when the window closes. `running` emits an update for each record. Default: final. */
  readonly emit?: 'final' | 'running';
  /** How long a closed window can still be queried, measured in event time. Default: 0. */
  readonly retention?: Duration;
}

interface AnyWindow {
  /** Describes the window, such as `tumbling 1m`. It is part of the stored topology. */
  readonly label: string;
  readonly graceMs: number;
  readonly lateTopic: string | undefined;
}

export interface TimeWindows extends AnyWindow {
  readonly kind: 'time';
  readonly sizeMs: number;
  readonly everyMs: number;
  readonly retentionMs: number;
  readonly isFinal: boolean;
}

export interface SessionWindows extends AnyWindow {
  readonly kind: 'session';
  readonly gapMs: number;
  readonly retentionMs: number;
  readonly isFinal: boolean;
}

export interface JoinWindow extends AnyWindow {
  readonly kind: 'join';
  readonly beforeMs: number;
  readonly afterMs: number;
}

const WINDOWS_PER_RECORD_MAX = 10_000;

/** Defines fixed-size windows without gaps or overlaps. They start at multiples of `size` since 1970 UTC. */
export function tumbling(size: Duration, options: WindowOptions): TimeWindows {
  const sizeMs = durationToMs('the size of a window', size, 1);
  return {
    kind: 'time',
    label: `tumbling ${durationText(sizeMs)}`,
    sizeMs,
    everyMs: sizeMs,
    ...checked(options),
  };
}

/** Defines overlapping windows of length `size`. `options.every` is the time between the starts of two windows. */
export function hopping(
  size: Duration,
  options: WindowOptions & { readonly every: Duration },
): TimeWindows {
  const sizeMs = durationToMs('the size of a window', size, 1);
  const common = checked(options, ['every']);
  const everyMs = durationToMs(
    'every',
    options.every,
    Math.ceil(sizeMs / WINDOWS_PER_RECORD_MAX),
    sizeMs,
  );
  return {
    kind: 'time',
    label: `hopping ${durationText(sizeMs)} every ${durationText(everyMs)}`,
    sizeMs,
    everyMs,
    ...common,
  };
}

/** A session has the records of a key that are at most `gap` apart. */
export function session(gap: Duration, options: WindowOptions): SessionWindows {
  const gapMs = durationToMs('the gap of sessions', gap, 1);
  return { kind: 'session', label: `session ${durationText(gapMs)}`, gapMs, ...checked(options) };
}

/** Defines a join window: how much earlier or later the other stream's record may be. Both limits are inclusive. */
export function within(
  reach: Duration | { readonly before: Duration; readonly after: Duration },
  options: LatenessOptions,
): JoinWindow {
  checkOptionNames('join window', options ?? {}, { grace: true, late: true });
  const { before, after } =
    typeof reach === 'object' ? { ...reach } : { before: reach, after: reach };
  const beforeMs = durationToMs('before', before);
  const afterMs = durationToMs('after', after);
  return {
    kind: 'join',
    label: `${durationText(beforeMs)} before to ${durationText(afterMs)} after`,
    beforeMs,
    afterMs,
    ...checked(options),
  };
}

function checked(
  options: WindowOptions,
  more: readonly string[] = [],
): Pick<TimeWindows, 'graceMs' | 'lateTopic' | 'isFinal' | 'retentionMs'> {
  checkOptionNames(
    'window',
    options ?? {},
    { grace: true, late: true, emit: true, retention: true },
    more,
  );
  if (options?.grace === undefined)
    throw new RelevoError(
      'INVALID_ARGUMENT',
      "a window needs a grace, which is how long it waits for records that come out of order: add an option such as { grace: '10s' }, or { grace: 0 } to leave them out",
    );
  const { grace, late, emit = 'final' } = options;
  return {
    graceMs: durationToMs('grace', grace),
    retentionMs: durationToMs('retention', options.retention ?? 0),
    lateTopic: late === undefined ? undefined : checkedString('late', late),
    isFinal: checkedChoice('emit', emit, ['final', 'running']) === 'final',
  };
}
