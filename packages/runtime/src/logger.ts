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
}

export function createLogger(options: LoggerOptions = {}): ClosableLogger {
  const { level = 'info', pretty = false, to = 'stderr' } = options;
  const fd = to === 'stderr' ? 2 : 1;
  const sink = pretty ? prettySink(fd) : jsonSink(fd);
  const root = pino(
    {
      level,
      messageKey: 'event',
      base: null,
      timestamp: stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      serializers: { error: stdSerializers.err },
      hooks: { streamWrite: pretty ? prettyInput : (line) => printable(line, '\n') },
    },
    sink.stream,
  );
  return Object.assign(new PinoLogger(root), { flush: sink.flush });
}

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

  constructor(root: Pino) {
    this.#pino = root;
  }

  debug(event: string, fields?: LogFields): void {
    this.#pino.debug(fields, event);
  }

  info(event: string, fields?: LogFields): void {
    this.#pino.info(fields, event);
  }

  warn(event: string, fields?: LogFields): void {
    this.#pino.warn(fields, event);
  }

  error(event: string, fields?: LogFields): void {
    this.#pino.error(fields, event);
  }

  child(fields: LogFields): Logger {
    return new PinoLogger(this.#pino.child(fields));
  }
}
