import { escapeControlCharacters } from '@relevo/base/printable';

/**
 * Exit codes, for scripts. 78 is EX_CONFIG of sysexits.h: a supervisor should not restart the process,
 * because someone has to fix the configuration first.
 */
export const EXIT_CODES = {
  ok: 0,
  /** The operation failed, completely or partly. */
  failed: 1,
  /** Invalid command line: unknown option, missing argument, value out of range. */
  usage: 2,
  /** `relevo verify receipt` has found that an acknowledged record is lost, deleted or aborted. */
  recordGone: 3,
  /** A `relevo schema` command has found a problem with a schema, such as an incompatibility. */
  checkFailed: 3,
  /** A backup could not be checked, because the object store or the cluster did not answer (EX_TEMPFAIL). */
  unavailable: 75,
  /** Invalid configuration file or environment. */
  configuration: 78,
} as const;

export type ExitCode = (typeof EXIT_CODES)[keyof typeof EXIT_CODES];

/**
 * An expected failure. The message says what happened, to what, and what to do. It is printed as it is,
 * without a stack trace.
 */
export class CommandError extends Error {
  override readonly name = 'CommandError';
  readonly exitCode: ExitCode;

  constructor(message: string, exitCode: ExitCode = EXIT_CODES.failed, options?: ErrorOptions) {
    super(message, options);
    this.exitCode = exitCode;
  }
}

export const asError = (thrown: unknown): Error =>
  thrown instanceof Error ? thrown : new Error(String(thrown), { cause: thrown });

/** Returns an error for a wrong command line. The message is escaped, because it may quote arguments. */
export const usageError = (message: string): CommandError =>
  new CommandError(escapeControlCharacters(message), EXIT_CODES.usage);
