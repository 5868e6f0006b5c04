/** The common outcome of several records that were sent with one call. */
import { RelevoError, callError } from '../errors.ts';
import type { Receipt } from './producer-options.ts';

/** Resolves when all are written. Otherwise rejects, after every record has an outcome. */
export async function allWritten(sends: readonly Promise<Receipt>[]): Promise<Receipt[]> {
  const outcomes = await Promise.allSettled(sends);
  const receipts: Receipt[] = [];
  const errors: RelevoError[] = [];
  for (const outcome of outcomes) {
    if (outcome.status === 'fulfilled') receipts.push(outcome.value);
    else errors.push(callError('sending records', outcome.reason));
  }
  const [first] = errors;
  if (first === undefined) return receipts;
  const outcomeUnknown = receipts.length > 0 || errors.some((error) => error.outcomeUnknown);
  const message = `${errors.length} of ${sends.length} records were not acknowledged: ${first.message}`;
  throw new RelevoError(first.code, message, { cause: first, outcomeUnknown });
}

/** Prepares all records before the first is sent, so that an invalid one does not leave half of them written. */
export function prepareAll<Input, Prepared>(
  records: readonly Input[],
  prepare: (record: Input) => Prepared,
): Prepared[] {
  // Unlike `map`, this does not pass over holes.
  return Array.from(records, (record, index) => {
    try {
      return prepare(record);
    } catch (error) {
      const { code, message, cause = error } = callError('preparing a record', error);
      const text = `records[${index}]: ${message}; none of the ${records.length} records was sent`;
      throw new RelevoError(code, text, { cause });
    }
  });
}

/** `Array.isArray` does not narrow read-only arrays. */
export const isList = <Item extends object>(
  input: Item | readonly Item[],
): input is readonly Item[] => Array.isArray(input);
