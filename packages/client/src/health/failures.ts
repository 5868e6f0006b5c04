/**
 * Describes errors for probes and metrics. An error's text may quote a key or a value, so it is
 * left to the log and to the caller of `run`. Probes get the error's kind, and the record's place.
 */
import type { RelevoError } from '@relevo/client-connection/errors';
import type { HealthProblem } from './health.ts';
import { recordLocationText } from './hanging-call-tracker.ts';

/** A symbol, because libraries such as streams may bundle their own copy of the SDK. */
const PROBLEM = Symbol.for('relevo.problem');
/** The codes of errors whose text only names topics, groups and offsets. */
const IMPERSONAL = /AUTH|UNKNOWN_TOPIC|OUT_OF_RANGE|LOG_TRUNCATED/;

/** Names an error by its class and code, such as `DatabaseError 25006`. */
export function errorClassAndCodeText(error: unknown): string {
  if (!(error instanceof Error)) return 'a value that is no Error';
  const code: unknown = Reflect.get(error, 'code');
  const isCode = typeof code === 'string' && /^[A-Z\d_]{1,40}$/.test(code);
  return isCode ? `${error.name} ${code}` : error.name;
}

/** Notes what `health()` reports if this error ends a reader. The first note of an error stays. */
export function tagErrorWithHealthProblem(
  error: RelevoError,
  problem: Partial<HealthProblem>,
): RelevoError {
  Reflect.defineProperty(error, PROBLEM, { value: problem });
  return error;
}

/** The problem of a reader that `error` has ended. */
export function stoppedReaderProblem(error: RelevoError): HealthProblem {
  const noted: Partial<HealthProblem> = Reflect.get(error, PROBLEM) ?? {};
  const message = IMPERSONAL.test(error.code)
    ? error.message
    : `${recordLocationText(noted)}it has stopped with ${error.code}`;
  return { cause: 'stopped', message, ...noted };
}
