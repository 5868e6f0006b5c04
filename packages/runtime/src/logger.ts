/**
 * The `Logger` port, using pino. Writes one JSON object per line with `level`, `time` (ISO 8601), `event` and
 * the fields, or readable lines.
 */
import { createRequire } from 'node:module';
import { destination, pino, stdSerializers, stdTimeFunctions } from 'pino';
import type { DestinationStream, Logger as Pino } from 'pino';
import type { LogFields, Logger } from '@relevo/base/ports';
import { printable } from '@relevo/base/printable';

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
  /** Writes buffered lines. Also done when the process exits. */
  flush(): void;
  /** Also for the children that exist. */
  setLevel(level: LogLevel): void;
}

export function createLogger(options: LoggerOptions = {}): ClosableLogger {
  const { level = 'info', pretty = false, to = 'stderr' } = options;
  const fd = to === 'stderr' ? 2 : 1;
  const sink = pretty ? prettySink(fd) : jsonSink(fd);
  const root = pino(
    {
      // The children of pino do not follow the level of their parent, so `PinoLogger` filters.
      level: 'debug',
      messageKey: 'event',
      base: null,
      timestamp: stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      serializers: { error: stdSerializers.err },
      hooks: { streamWrite: pretty ? prettyInput : (line) => printable(line, '\n') },
    },
    sink.stream,
  );
  const least = { severity: SEVERITY[level] };
  const setLevel = (next: LogLevel): void => void (least.severity = SEVERITY[next]);
  return Object.assign(new PinoLogger(root, least), { flush: sink.flush, setLevel });
}

const SEVERITY = { debug: 0, info: 1, warn: 2, error: 3, silent: 4 } as const;

/** pino-pretty undoes JSON's escapes in events and errors. Only the breaks between the frames of a stack are ours. */
const prettyInput = (line: string): string =>
  `${JSON.stringify(JSON.parse(line), (key, value: unknown) => {
    if (typeof value !== 'string') return value;
    const parts = key === 'stack' ? value.split(/\n(?= {4}at )/) : [value];
    return parts.map((part) => printable(part)).join('\n');
  })}\n`;

interface Sink {
  readonly stream: DestinationStream;
  readonly flush: () => void;
}

/** Writes in the background, so that a slow terminal or pipe does not block the event loop. */
function jsonSink(fd: number): Sink {
  const stream = destination({ fd, sync: false });
  const flush = (): void => {
    try {
      stream.flushSync();
    } catch {
      // Nobody reads the log any more.
    }
  };
  process.once('exit', flush);
  return { stream, flush };
}

/** Writes synchronously and in order: for terminals, and for tests that read the output. */
function prettySink(fd: number): Sink {
  // Loaded only when needed, because it is large.
  const load = createRequire(import.meta.url) as (name: 'pino-pretty') => PrettyModule;
  const stream = load('pino-pretty')({
    destination: fd,
    sync: true,
    colorize: process.stderr.isTTY && fd === 2,
    messageKey: 'event',
    translateTime: 'SYS:HH:MM:ss.l',
    singleLine: true,
  });
  return { stream, flush: () => undefined };
}

type PrettyModule = (options: Readonly<Record<string, unknown>>) => DestinationStream;

class PinoLogger implements Logger {
  readonly #pino: Pino;
  /** Shared with the parent and the children. */
  readonly #least: { readonly severity: number };

  constructor(root: Pino, least: { readonly severity: number }) {
    this.#pino = root;
    this.#least = least;
  }

  debug(event: string, fields?: LogFields): void {
    if (SEVERITY.debug >= this.#least.severity) this.#pino.debug(fields, event);
  }

  info(event: string, fields?: LogFields): void {
    if (SEVERITY.info >= this.#least.severity) this.#pino.info(fields, event);
  }

  warn(event: string, fields?: LogFields): void {
    if (SEVERITY.warn >= this.#least.severity) this.#pino.warn(fields, event);
  }

  error(event: string, fields?: LogFields): void {
    if (SEVERITY.error >= this.#least.severity) this.#pino.error(fields, event);
  }

  child(fields: LogFields): Logger {
    return new PinoLogger(this.#pino.child(fields), this.#least);
  }
}
