/** The outputs of one input partition that wait for their transaction. */
import type { RelevoError } from '../errors.ts';
import type { Outputs } from './transform.ts';

export class Outbox {
  /** Inputs with an output that a broker has refused, by offset. They become dead letters when they are read again. */
  readonly refused: Map<number, RelevoError> = new Map();
  readonly #partition: { readonly rewinds: number };
  #waiting: { readonly outputs: Outputs; readonly rewinds: number }[] = [];

  constructor(partition: { readonly rewinds: number }) {
    this.#partition = partition;
  }

  /** `rewinds`: of the partition, when the input was read. After another rewind it is read again, so these do not count. */
  add(outputs: Outputs, rewinds: number): void {
    if (outputs.records.length > 0) this.#waiting.push({ outputs, rewinds });
  }

  /** Removes and returns the outputs of the inputs below the offset, in the order of the inputs. */
  takeBelow(offset: number): Outputs[] {
    const valid = this.#waiting.filter(({ rewinds }) => rewinds === this.#partition.rewinds);
    this.#waiting = valid.filter(({ outputs }) => outputs.offset >= offset);
    return valid
      .map(({ outputs }) => outputs)
      .filter((outputs) => outputs.offset < offset)
      .sort((a, b) => a.offset - b.offset);
  }

  /** The inputs below the offset are not read again. */
  committed(offset: number): void {
    for (const each of this.refused.keys()) if (each < offset) this.refused.delete(each);
  }
}
