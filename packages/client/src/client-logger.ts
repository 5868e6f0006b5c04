/** Lets users pass the logger of their application: `console`, winston or pino. */
import type { LogFields, Logger } from '@relevo/base/ports';

/** A logger such as `console`, winston or pino. pino is detected, and is called with the fields first. */
export interface ClientLogger {
  debug(event: string, fields?: LogFields): void;
  info(event: string, fields?: LogFields): void;
  warn(event: string, fields?: LogFields): void;
  error(event: string, fields?: LogFields): void;
  /** Optional, for loggers that can create child loggers. The SDK never calls it. */
  child?(fields: LogFields): unknown;
}

type Write = (event: string, fields?: LogFields) => void;

/** A logger that adds `fields` to each line. */
export function loggerWithFields(logger: ClientLogger, fields: LogFields): Logger {
  const isPino = 'bindings' in logger && typeof logger.bindings === 'function';
  const write = (level: Exclude<keyof ClientLogger, 'child'>): Write => {
    const plain = (event: string, more?: LogFields): void =>
      logger[level](event, { ...fields, ...more });
    if (!isPino) return plain;
    const swapped = logger as unknown as Record<string, (facts: LogFields, event: string) => void>;
    return (event, more) => swapped[level]?.({ ...fields, ...more }, event);
  };
  return {
    debug: write('debug'),
    info: write('info'),
    warn: write('warn'),
    error: write('error'),
    child: (more) => loggerWithFields(logger, { ...fields, ...more }),
  };
}
