/** Runs a change that takes several calls, such as the deletion of several topics. The cluster cannot do it atomically. */
import { RelevoError } from '@relevo/client';
import { escapeControlCharacters } from '@relevo/base/printable';
import { CommandError } from './exit-codes.ts';

export interface PrecheckedCommandStep {
  /** What the step changes, such as `topic orders`. */
  readonly target: string;
  /** Rejects if the step would be refused. It changes nothing. */
  readonly check?: () => Promise<unknown>;
  readonly run: () => Promise<unknown>;
}

/** Checks all steps, and then runs them in order. If one still fails, the error says which are done. */
export async function precheckAndRunCommandSteps(
  steps: readonly PrecheckedCommandStep[],
): Promise<void> {
  // The cluster's own refusal of the first step also comes before any change.
  for (const { check } of steps.slice(1)) {
    await check?.().catch((error: unknown) => {
      throw withErrorMessage(error, (message) => `${message}; nothing was changed`);
    });
  }
  for (const [at, { target, run }] of steps.entries()) {
    await run().catch((error: unknown) => {
      if (at === 0) throw error;
      const [done, left] = [steps.slice(0, at), steps.slice(at + 1)].map((some) =>
        some.map((step) => step.target).join(', '),
      );
      throw withErrorMessage(
        error,
        (message) =>
          `done: ${done}; ${left ? `not tried: ${left}; ` : ''}failed at ${target}: ${message}`,
      );
    });
  }
}

/** Returns an expected failure with another message and the same code. Other errors are bugs, and stay as they are. */
export function withErrorMessage(error: unknown, reword: (message: string) => string): unknown {
  if (error instanceof RelevoError)
    return new RelevoError(error.code, reword(error.message), { cause: error });
  if (error instanceof CommandError)
    return new CommandError(escapeControlCharacters(reword(error.message)), error.exitCode, {
      cause: error,
    });
  return error;
}
