/** Hooks by which the transcript and the coverage report watch a run, without affecting it. */
export interface SimulationObserver {
  /** A line for the transcript. */
  note(timeMs: number, kind: string, target: string, text: string): void;
  /** A decoded message, or the error with which a call has ended. */
  received(message: unknown): void;
}

let current: SimulationObserver | undefined;

export const currentSimulationObserver = (): SimulationObserver | undefined => current;

/** Sets the global observer while `body` runs. One is enough, since simulations never run concurrently. */
export async function withSimulationObserver<Result>(
  watching: SimulationObserver,
  body: () => Promise<Result>,
): Promise<Result> {
  current = watching;
  try {
    return await body();
  } finally {
    current = undefined;
  }
}
