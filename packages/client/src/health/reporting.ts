/** Lets libraries such as streams and connectors appear in a client's `health()` and metrics. */
import type { Activity } from './health.ts';

/** Lists `activity` under `name` among the client's readers, until the returned function is called. */
type Report = (name: string, activity: () => Activity) => () => void;

const REPORT = Symbol.for('relevo.reportActivity');

export function setActivityReport(client: object, value: Report): void {
  Object.defineProperty(client, REPORT, { value });
}

/** Lists `activity` under `name` among the client's readers, until the returned function is called. */
export function reportActivity(client: object, name: string, activity: () => Activity): () => void {
  const report: Report = Reflect.get(client, REPORT);
  return report(name, activity);
}

/**
 * Names an error by its class and code, for probes and metrics. Its message belongs in the log
 * only, because it may quote a key or a value.
 */
export function errorKind(error: unknown): string {
  if (!(error instanceof Error)) return 'a value that is no Error';
  const code: unknown = Reflect.get(error, 'code');
  const isCode = typeof code === 'string' && /^[A-Z\d_]{1,40}$/.test(code);
  return isCode ? `${error.name} ${code}` : error.name;
}
