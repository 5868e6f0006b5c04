/** Rate-limits the warnings that clients can cause, so that they cannot fill the disk with log lines. */
import type { Clock, Logger } from './ports.ts';

/** The shortest time between two warnings of one kind. */
const INTERVAL_MS = 10_000;

/**
 * Returns a logger that writes each kind of warning at most every 10 s. Repeats within that time
 * are logged at level debug, and counted in the field `suppressed` of the next warning.
 */
export function rateLimitedLogger(deps: {
  readonly clock: Clock;
  readonly logger: Logger;
}): Logger {
  const kinds = new Map<string, { readonly nextMs: number; suppressed: number }>();
  const limited = (logger: Logger): Logger => ({
    debug: (event, fields) => logger.debug(event, fields),
    info: (event, fields) => logger.info(event, fields),
    error: (event, fields) => logger.error(event, fields),
    child: (fields) => limited(logger.child(fields)),
    warn: (event, fields) => {
      const nowMs = deps.clock.monotonicMs();
      const last = kinds.get(event);
      if (last !== undefined && nowMs < last.nextMs) {
        last.suppressed++;
        logger.debug(event, fields);
        return;
      }
      kinds.set(event, { nextMs: nowMs + INTERVAL_MS, suppressed: 0 });
      const suppressed = last?.suppressed ?? 0;
      logger.warn(event, suppressed === 0 ? fields : { ...fields, suppressed });
    },
  });
  return limited(deps.logger);
}
