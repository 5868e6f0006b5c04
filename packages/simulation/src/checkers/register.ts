/**
 * A linearizable register with one writer and many readers. An answer is correct if the register
 * had that value at some moment between the question and the answer.
 */
interface Change<Value> {
  readonly calledMs: number;
  /** When the write was confirmed, or Infinity if it has not been yet. */
  doneMs: number;
  readonly value: Value;
}

export class LinearizableRegisterModel<Value> {
  /** All changes of the register, in order. The writer makes one at a time. */
  readonly #changes: Change<Value>[];

  constructor(value: Value) {
    this.#changes = [{ calledMs: -Infinity, doneMs: -Infinity, value }];
  }

  /** Starts a change. Call the returned function when it is done. */
  write(value: Value, nowMs: number): (doneMs: number) => void {
    const change = { calledMs: nowMs, doneMs: Infinity, value };
    this.#changes.push(change);
    return (doneMs) => {
      change.doneMs = doneMs;
    };
  }

  /** The correct answers to a question asked at `askedMs` and answered at `answeredMs`. */
  possibleValues(askedMs: number, answeredMs: number): Value[] {
    const last = this.#changes.findLastIndex((change) => change.doneMs <= askedMs);
    return this.#changes
      .slice(Math.max(0, last))
      .filter((change) => change.calledMs <= answeredMs)
      .map((change) => change.value);
  }
}
