/** Checks that in a log, no producer skips or repeats a sequence, or returns to an old epoch (invariants I1 to I3). */
import type { CheckedLogBatch } from './logged.ts';

type Numbered = Pick<
  CheckedLogBatch,
  'offset' | 'nextOffset' | 'producerId' | 'producerEpoch' | 'sequence'
>;

export class ProducerSequenceInvariantChecker {
  readonly #producers = new Map<number, { epoch: number; sequence: number }>();
  readonly #mayStartLate: boolean;

  /** With `mayStartLate`, a producer's first batch need not have sequence 0. */
  constructor({ mayStartLate = false }: { readonly mayStartLate?: boolean } = {}) {
    this.#mayStartLate = mayStartLate;
  }

  /** Checks the sequence and epoch of the log's next batch. `at` names the batch in anomalies. */
  *next(at: string, batch: Numbered): Generator<string> {
    const { offset, nextOffset, producerId, producerEpoch: epoch, sequence } = batch;
    if (sequence < 0) return;
    const known = this.#producers.get(producerId);
    const first = known === undefined && this.#mayStartLate ? sequence : 0;
    const expected = known?.epoch === epoch ? known.sequence : first;
    if (epoch < (known?.epoch ?? 0))
      yield `I3: ${at} has producer epoch ${epoch} after ${known?.epoch}`;
    else if (sequence > expected)
      yield `I1: ${at} has sequence ${sequence}, but ${expected} was next`;
    else if (sequence < expected) yield `I2: ${at} repeats sequence ${sequence}`;
    this.#producers.set(producerId, { epoch, sequence: sequence + nextOffset - offset });
  }
}
