/** Gives warnings the stack of each kind of error once, so that a flood of failures does not flood the log. */
import { errorClassAndCodeText } from '../health/failures.ts';

/** With more kinds than this, all are forgotten, and their stacks are logged again. */
const KINDS_MAX = 100;

export class StackDeduplicator {
  readonly #seen = new Set<string>();

  /** Returns the log field `stack`, unless an error of this class and code has come from the same line before. */
  stackIfNew(error: unknown): { readonly stack: string } | undefined {
    // Not `instanceof Error`, which is false for errors of another realm, as under Jest.
    const stack: unknown = Reflect.get(Object(error), 'stack');
    if (typeof stack !== 'string') return undefined;
    const kind = errorClassAndCodeText(error) + (/\n +at .*/.exec(stack)?.[0] ?? '');
    if (this.#seen.has(kind)) return undefined;
    if (this.#seen.size >= KINDS_MAX) this.#seen.clear();
    this.#seen.add(kind);
    return { stack };
  }
}
