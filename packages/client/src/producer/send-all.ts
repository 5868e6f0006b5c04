/** The common outcome of several records that were sent with one call. */
import { assert } from '@relevo/base/assert';
import { RelevoError, toRelevoError } from '@relevo/client-connection/errors';
import type { SendHandle } from './producer-batch.ts';
import type { Receipt } from './producer-options.ts';

/**
 * Submits the records, and waits until each has succeeded or failed. Rejects if any has failed.
 * They share one promise, because a promise per record would cost more than encoding the record.
 */
export function sendAllAndWait<Prepared>(
  records: readonly Prepared[],
  submit: (record: Prepared, handle: SendHandle) => void,
): Promise<Receipt[]> {
  return new Promise((resolve, reject) => {
    const outcomes = records.map((): Outcome => undefined);
    let left = records.length;
    if (left === 0) resolve([]);
    records.forEach((record, index) => {
      const settle = (outcome: Outcome): void => {
        // Ignore a second result: an aborted send gets another one when its batch completes.
        if (outcomes[index] !== undefined) return;
        outcomes[index] = outcome;
        if (--left > 0) return;
        if (outcomes.every(isReceipt)) resolve(outcomes);
        else reject(commonError(outcomes));
      };
      submit(record, { resolve: settle, reject: settle, timestamp: 0, share: undefined });
    });
  });
}

/** Undefined until the record is settled. */
type Outcome = Receipt | RelevoError | undefined;

const isReceipt = (outcome: Outcome): outcome is Receipt =>
  outcome !== undefined && 'syncedOn' in outcome;

function commonError(outcomes: readonly Outcome[]): RelevoError {
  const errors = outcomes
    .filter((outcome) => !isReceipt(outcome))
    .map((error) => toRelevoError('sending records', error));
  const [first] = errors;
  assert(first !== undefined, 'a failed call has a failed record');
  const outcomeUnknown =
    errors.length < outcomes.length || errors.some((error) => error.outcomeUnknown);
  const message = `${errors.length} of ${outcomes.length} records were not acknowledged: ${first.message}`;
  const receipts = outcomes.map((outcome) => (isReceipt(outcome) ? outcome : undefined));
  return new RelevoError(first.code, message, { cause: first, outcomeUnknown, receipts });
}

/** Prepares all records before the first is sent, so that an invalid one does not leave half of them written. */
export function prepareAllRecords<Input, Prepared>(
  records: readonly Input[],
  prepare: (record: Input) => Prepared,
): Prepared[] {
  // Unlike `map`, `Array.from` visits the holes of a sparse array, so they fail as invalid records.
  return Array.from(records, (record, index) => {
    try {
      return prepare(record);
    } catch (error) {
      const { code, message, cause = error } = toRelevoError('preparing a record', error);
      const text = `records[${index}]: ${message}; none of the ${records.length} records was sent`;
      throw new RelevoError(code, text, { cause });
    }
  });
}

/** Like `Array.isArray`, but also narrows the type of a read-only array. */
export const isReadonlyArray = <Item extends object>(
  input: Item | readonly Item[],
): input is readonly Item[] => Array.isArray(input);
