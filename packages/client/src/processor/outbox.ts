/** The outputs of one input partition that wait for their transaction. */
import type { RelevoError } from '@relevo/client-connection/errors';
import type { TransformOutputs } from './transform.ts';

interface Waiting {
  readonly outputs: TransformOutputs;
  readonly bytes: number;
  readonly rewinds: number;
}

/** The remaining capacity of a transaction: a number of input records, and bytes of output records. */
interface Room {
  records: number;
  bytes: number;
}

export class ProcessorOutputBuffer {
  /** The error for each input offset whose output a broker rejected. On the retry, that input is dead-lettered. */
  readonly rejectedOutputs: Map<number, RelevoError> = new Map();
  readonly #partition: { readonly rewinds: number };
  #waiting: Waiting[] = [];

  constructor(partition: { readonly rewinds: number }) {
    this.#partition = partition;
  }

  /** Adds the outputs of one input. They are ignored if the partition is rewound after that input was read. */
  add(waiting: Waiting): void {
    if (waiting.outputs.records.length > 0) this.#waiting.push(waiting);
  }

  /**
   * Finds the first input record below `offset` whose outputs do not fit into the transaction, and
   * returns its offset. Those that fit are subtracted from `room`, the remaining capacity.
   */
  firstOverLimit(room: Room, offset: number): number | undefined {
    for (const { outputs, bytes } of this.#below(offset)) {
      if (room.records <= 0 || room.bytes <= 0) return outputs.offset;
      room.records--;
      room.bytes -= bytes;
    }
    return undefined;
  }

  /** Removes and returns the outputs of the inputs below the offset, in the order of the inputs. */
  takeBelow(offset: number): TransformOutputs[] {
    const taken = this.#below(offset).map(({ outputs }) => outputs);
    this.#waiting = this.#waiting.filter(
      ({ outputs, rewinds }) => outputs.offset >= offset && rewinds === this.#partition.rewinds,
    );
    return taken;
  }

  #below(offset: number): Waiting[] {
    return this.#waiting
      .filter(
        ({ outputs, rewinds }) => outputs.offset < offset && rewinds === this.#partition.rewinds,
      )
      .sort((a, b) => a.outputs.offset - b.outputs.offset);
  }

  /** Forgets the output errors of the input records below the committed `offset`, which are never retried. */
  committed(offset: number): void {
    for (const each of this.rejectedOutputs.keys())
      if (each < offset) this.rejectedOutputs.delete(each);
  }
}
