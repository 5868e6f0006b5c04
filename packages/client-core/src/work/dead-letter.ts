/** Parses the headers of a dead-letter record. Queues and consumers use different header names. */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { sha256Hex } from '@relevo/base/sha256';
import { PIPELINE_GROUP_SUFFIX } from '@relevo/domain/pipeline-status';
import { DEAD_LETTER_HEADER_PREFIX, isQueueDeadLetterHeader } from '@relevo/domain/queue-headers';

const PREFIXES = [DEAD_LETTER_HEADER_PREFIX, 'dead-letter.'];

interface RecordHeader {
  readonly key: string;
  readonly value: Uint8Array | undefined;
}

export interface DeadLetter {
  /** The group that failed on the record; empty for a consumer without a group. */
  readonly group: string;
  /** The group that is to get a copy of the record: `group`, or that of a sink connector. Empty if that is unknown. */
  readonly reader: string;
  /** The topic, partition and offset of the original record. */
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly error: string;
  /** How often the record was tried; 0 if that is unknown. */
  readonly attempts: number;
  /** The headers of the original record. */
  readonly headers: readonly RecordHeader[];
}

const MARKS = new Set(PREFIXES.flatMap((prefix) => [`${prefix}topic`, `${prefix}error`]));

/** Whether a record is a dead letter, also one that does not say where it came from. */
export const isDeadLetter = ({ headers }: Pick<DeadLetter, 'headers'>): boolean =>
  headers.some(({ key }) => MARKS.has(key));

/** Parses the dead-letter headers of a record. If it was dead-lettered several times, the last ones count. */
export function parseDeadLetterHeaders({
  headers,
}: Pick<DeadLetter, 'headers'>): DeadLetter | undefined {
  const origin = headers.findLast(({ key }) => PREFIXES.some((one) => key === `${one}topic`));
  if (origin === undefined) return undefined;
  const prefix = origin.key.slice(0, -'topic'.length);
  const read = (name: string, among = headers): string =>
    utf8Decode(among.findLast(({ key }) => key === prefix + name)?.value ?? new Uint8Array());
  const number = (name: string): number =>
    /^\d{1,15}$/.test(read(name)) ? Number(read(name)) : -1;
  if (read('topic') === '' || number('partition') < 0) return undefined;
  // Consumers and sinks keep the headers of an earlier dead letter, and begin their own with the topic.
  const isOfQueue = prefix === DEAD_LETTER_HEADER_PREFIX;
  const own = isOfQueue ? headers : headers.slice(headers.indexOf(origin));
  const pipeline = read('pipeline', own);
  return {
    group: read('group'),
    reader: pipeline === '' ? read('group', own) : pipeline + PIPELINE_GROUP_SUFFIX,
    topic: read('topic'),
    partition: number('partition'),
    offset: number('offset'),
    error: read('error') || read('last-error') || read('reason'),
    attempts: Math.max(0, number('attempts')),
    headers: headers.filter(({ key }) =>
      isOfQueue ? !isQueueDeadLetterHeader(key) : !key.startsWith(prefix),
    ),
  };
}

/** Hashes a dead letter's source topic and error. Redrive positions store this id, so it must not change. */
export const deadLetterErrorId = ({ topic, error }: DeadLetter): string =>
  sha256Hex(utf8Encode(`${topic}\n${error}`)).slice(0, 20);
