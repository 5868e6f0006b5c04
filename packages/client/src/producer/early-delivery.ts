/** Warns of a record whose delivery time is probably a delay, or a time in seconds. */
import type { Logger } from '@relevo/base/ports';
import { implausibleDeliverAtWarning } from '@relevo/domain/mistaken-time';
import { DELIVER_AT_HEADER } from '@relevo/domain/queue-headers';
import type { HeaderInput } from '@relevo/record/batch-builder';
import { readDeliverAt } from '@relevo/record/deliver-at';

/** The loggers of the clients that have been warned. Applications often create a producer for each record. */
const warned = new WeakSet<Logger>();

/** Logs at most one warning for each client. */
export function warnOfImplausibleDeliveryTime(
  logger: Logger,
  topic: string,
  headers: readonly HeaderInput[],
  nowMs: number,
): void {
  for (const [name, value] of headers) {
    if (name !== DELIVER_AT_HEADER || !(value instanceof Uint8Array)) continue;
    const warning = implausibleDeliverAtWarning('deliverAt', readDeliverAt(value), nowMs);
    if (warning === undefined || warned.has(logger)) return;
    warned.add(logger);
    logger.warn(warning, { topic });
  }
}
