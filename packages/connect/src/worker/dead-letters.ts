/** Applies the `onError` setting to a refused record. */
import { TruncationRefusedError } from '../changes.ts';
import type { Headers, SinkRecord, SourceRecord } from '../connector.ts';
import { FatalError, isFatalConnectorError } from '../errors.ts';
import type { Pipeline } from '../pipeline/pipeline.ts';

/** The prefix of a dead letter's headers. Consumers' dead letters use the same one. */
export const DEAD_LETTER_HEADER_PREFIX = 'dead-letter.';
const ORIGIN = ['topic', 'partition', 'offset', 'timestamp'] as const;
const REASON_LENGTH_MAX = 1_000;

export interface DeadLetter extends Pick<SourceRecord, 'key' | 'value'> {
  readonly topic: string;
  readonly headers: Headers;
}

/** Builds the dead letter for a refused record. Throws a FatalError if the pipeline must stop instead. */
export function deadLetterOf(
  { id, deadLetterTopic, logger }: Pipeline,
  record: SinkRecord | SourceRecord,
  error: unknown,
): DeadLetter {
  if (isFatalConnectorError(error)) throw error;
  const reason = logger.describe(error).slice(0, REASON_LENGTH_MAX).toWellFormed();
  const isRead = 'offset' in record;
  if (deadLetterTopic === undefined) {
    const what = isRead
      ? `offset ${record.offset} of ${record.topic}-${record.partition}`
      : 'a record';
    const advice =
      error instanceof TruncationRefusedError
        ? 'Then start the pipeline again'
        : 'Correct the cause, or go on with onError: { deadLetterTopic: NAME }';
    throw new FatalError(`${what} was refused: ${reason}. ${advice}`);
  }
  if (error instanceof TruncationRefusedError)
    logger.warn(
      'a truncation is a dead letter, so the target keeps its older rows; to remove them, set "onTruncate: apply" and run "relevo connect reset FILE"',
      {},
    );
  const { key = null, value, headers = [] } = record;
  const origin = isRead ? ORIGIN.map((name) => [name, String(record[name])] as const) : [];
  const facts = [...origin, ['pipeline', id], ['error', reason]] as const;
  const added = facts.map(([name, fact]) => [DEAD_LETTER_HEADER_PREFIX + name, fact] as const);
  return { topic: deadLetterTopic, key, value, headers: [...headers, ...added] };
}
