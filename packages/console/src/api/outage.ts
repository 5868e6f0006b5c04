/** Says when nothing on the screen is known to be true any more. The heartbeat finds that out for all pages. */
import type { HttpRouteOutput } from '@relevo/http-api/api';
import { createContext } from 'preact';

/** Trouble is hidden for this long, so that a failover shows no error. */
export const QUIET_MS = 4_000;

export interface Outage {
  readonly error: Error;
  /** When the facts were last known to be true, by the browser's clock. Undefined if that is unknown. */
  readonly sinceMs: number | undefined;
}

/** Set if the facts of the components inside are out of date. */
export const OutageContext = createContext<Outage | undefined>(undefined);

export function outageOf({
  data,
  answeredMs = Date.now(),
  error,
}: {
  readonly data?: HttpRouteOutput<'describeSession'> | undefined;
  readonly answeredMs?: number | undefined;
  readonly error?: Error | undefined;
}): Outage | undefined {
  // A broker without a controller still answers, but from metadata that nobody updates.
  const { broker, stale = { ageMs: 0 } } = data?.session ?? {};
  const sinceMs = stale.ageMs === undefined ? undefined : answeredMs - stale.ageMs;
  if (error) return { error, sinceMs };
  if ((stale.ageMs ?? Infinity) < QUIET_MS) return undefined;
  const advice = 'Check that more than half of the controllers run, and that it can reach them.';
  return {
    error: new Error(`Broker ${broker} has no contact with a controller. ${advice}`),
    sinceMs,
  };
}
