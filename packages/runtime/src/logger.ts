/**
 * The `Logger` port, using pino. Writes one JSON object per line with `level`, `time` (ISO 8601), `event` and
 * the fields, or readable lines.
 *
 * No key is written twice, because a reader of JSON would see only one of the values. `level`, `time` and `event`
 * belong to the logger. Any other key belongs to the line's own field, or else to the innermost child that has
 * it. A different value that wants the same key gets underscores after it, as many as make it unique: `event_`.
 */
import { createRequire } from 'node:module';
import { pino, stdSerializers, stdTimeFunctions } from 'pino';
import type { Logger as Pino } from 'pino';
import type { LogFields, Logger } from '@relevo/base/ports';
import { escapeControlCharacters } from '@relevo/base/printable';
import { logOutput } from './log-output.ts';

export type LogLevel = 'debug' | 'info' | 'warn' | 'error' | 'silent';

export interface LoggerOptions {
  /** Less severe lines are dropped. Default: info. */
  readonly level?: LogLevel;
  /** Readable, coloured lines instead of JSON. Default: false. */
  readonly pretty?: boolean;
  /** Default: stderr. */
  readonly to?: 'stderr' | 'stdout';
}

export interface ClosableLogger extends Logger {
  /** Writes buffered lines, but waits for a reader for at most a second. Also done when the process exits. */
  flush(): void;
  /** Changes the level of this logger and of all its children, including existing ones. */
  setLevel(level: LogLevel): void;
}

export function createLogger(options: LoggerOptions = {}): ClosableLogger {
  const { level = 'info', pretty = false, to = 'stderr' } = options;
  const fd = to === 'stderr' ? 2 : 1;
  const output = logOutput(fd);
  const format = pretty
    ? prettyFormat(fd)
    : (line: string): string => escapeControlCharacters(line, '\n');
  const root = pino(
    {
      // Let pino pass everything. `PinoLogger` filters, so that a level change reaches child
      // loggers.
      level: 'debug',
      messageKey: 'event',
      base: null,
      timestamp: stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      serializers: { error: stdSerializers.err },
    },
    { write: (line) => output.write(format(line)) },
  );
  const least = { severity: SEVERITY[level] };
  const setLevel = (next: LogLevel): void => void (least.severity = SEVERITY[next]);
  return Object.assign(new PinoLogger(root, least, []), { flush: () => output.flush(), setLevel });
}

const SEVERITY = { debug: 0, info: 1, warn: 2, error: 3, silent: 4 } as const;

/** Escapes the control characters in a log line, which pino-pretty would print raw. Stacks keep their lines. */
const prettyInput = (line: string): string =>
  `${JSON.stringify(JSON.parse(line), (key, value: unknown) => {
    if (typeof value !== 'string') return value;
    const parts = key === 'stack' ? value.split(/\n(?= {4}at )/) : [value];
    return parts.map((part) => escapeControlCharacters(part)).join('\n');
  })}\n`;

/** Returns the function that turns a line of JSON into a readable one. */
function prettyFormat(fd: number): (line: string) => string {
  // Loaded only when needed, because it is large.
  const load = createRequire(import.meta.url) as (name: 'pino-pretty') => PrettyModule;
  const format = load('pino-pretty').prettyFactory({
    colorize: process.stderr.isTTY && fd === 2,
    messageKey: 'event',
    translateTime: 'SYS:HH:MM:ss.l',
    singleLine: true,
  });
  return (line) => format(prettyInput(line));
}

interface PrettyModule {
  prettyFactory(options: Readonly<Record<string, unknown>>): (line: string) => string;
}

class PinoLogger implements Logger {
  readonly #pino: Pino;
  /** The lowest severity that is logged. A logger and its children share this object, so all see a level change. */
  readonly #least: { readonly severity: number };
  /**
   * The fields that `child()` calls have added to every line, newest first. pino's own child
   * loggers are not used, because they can write a key twice.
   */
  readonly #bound: readonly LogFields[];

  constructor(root: Pino, least: { readonly severity: number }, bound: readonly LogFields[]) {
    this.#pino = root;
    this.#least = least;
    this.#bound = bound;
  }

  debug(event: string, fields?: LogFields): void {
    if (SEVERITY.debug >= this.#least.severity) this.#pino.debug(this.#with(fields), event);
  }

  info(event: string, fields?: LogFields): void {
    if (SEVERITY.info >= this.#least.severity) this.#pino.info(this.#with(fields), event);
  }

  warn(event: string, fields?: LogFields): void {
    if (SEVERITY.warn >= this.#least.severity) this.#pino.warn(this.#with(fields), event);
  }

  error(event: string, fields?: LogFields): void {
    if (SEVERITY.error >= this.#least.severity) this.#pino.error(this.#with(fields), event);
  }

  child(fields: LogFields): Logger {
    return new PinoLogger(this.#pino, this.#least, [{ ...fields }, ...this.#bound]);
  }

  #with(fields: LogFields = {}): LogFields {
    return merged([fields, ...this.#bound]);
  }
}

const OWN_KEYS: ReadonlySet<string> = new Set(['level', 'time', 'event']);

/** Merges sets of log fields. In a conflict, the earlier set keeps the key and the later gets `key_`. */
function merged(layers: readonly LogFields[]): LogFields {
  // Insert in reverse order, so that fields from `child()` are printed before those of the log
  // call.
  const line = new Map<string, unknown>();
  for (const layer of layers.toReversed())
    for (const [key, value] of Object.entries(layer))
      if (value !== undefined && !OWN_KEYS.has(key)) line.set(key, value);
  for (const layer of layers) {
    for (const [key, value] of Object.entries(layer)) {
      if (value === undefined || Object.is(line.get(key), value)) continue;
      let free = `${key}_`;
      while (line.has(free)) free += '_';
      // pino serializes an Error under the key `error`, but not under a renamed key like `error_`.
      line.set(free, value instanceof Error ? stdSerializers.err(value) : value);
    }
  }
  return Object.fromEntries(line);
}
