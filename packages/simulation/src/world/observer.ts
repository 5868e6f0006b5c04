/** Lets the tools watch any scenario. What they see is not in the trace hash, and does not change the run. */
export interface Observer {
  /** A line for the transcript. */
  note(timeMs: number, kind: string, target: string, text: string): void;
  /** A decoded message, or the error with which a call has ended. */
  received(message: unknown): void;
}

let current: Observer | undefined;

export const observer = (): Observer | undefined => current;

/** A process runs one simulation at a time, so it has one observer. */
export async function withObserver<Result>(
  watching: Observer,
  body: () => Promise<Result>,
): Promise<Result> {
  current = watching;
  try {
    return await body();
  } finally {
    current = undefined;
  }
}
