/** Lets libraries such as streams and connectors appear in a client's `health()` and metrics. */
import type { RelevoError } from '@relevo/client-connection/errors';
import type { RawClientHealth } from './health.ts';

/** Takes a reader off the list. With an error, it stays listed as failed until another of its name opens. */
export type UnregisterHealthActivity = (error?: RelevoError) => void;
type Report = (name: string, activity: () => RawClientHealth) => UnregisterHealthActivity;

const REPORT = Symbol.for('relevo.reportActivity');

export function setHealthActivityRegistrar(client: object, value: Report): void {
  Object.defineProperty(client, REPORT, { value });
}

/** Lists `activity` under `name` among the client's readers, until the returned function is called. */
export function registerHealthActivity(
  client: object,
  name: string,
  activity: () => RawClientHealth,
): UnregisterHealthActivity {
  const report: Report = Reflect.get(client, REPORT);
  return report(name, activity);
}
