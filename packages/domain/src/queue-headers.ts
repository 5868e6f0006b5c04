/** The record headers and the limits of queues. Values of headers are UTF-8 text; numbers are decimal. */

/** Share groups deliver the record at this time, in ms since 1970. Any producer can set it. */
export const DELIVER_AT_HEADER = 'relevo-deliver-at';

/** The name that the application has given to a job. The broker sets it from the record's `jobId`. */
export const JOB_ID_HEADER = 'relevo-job-id';

/** A copy of a failed job names the first job of its line here, as `TOPIC:PARTITION:OFFSET`. */
export const JOB_ORIGIN_HEADER = 'relevo-origin';

/** A copy names the only queue or group that is to get it here, as `TOPIC:PARTITION:GROUP`. */
export const COPY_FOR_HEADER = 'relevo-copy-for';

/** The states by which jobs can be listed. A leader knows the unfinished jobs, and the share coordinator the others. */
export const UNFINISHED_JOB_STATES = ['waiting', 'delayed', 'held'] as const;
export const FINISHED_JOB_STATES = ['accepted', 'failed', 'cancelled'] as const;
export const LISTABLE_JOB_STATES: readonly ListableJobState[] = [
  ...UNFINISHED_JOB_STATES,
  ...FINISHED_JOB_STATES,
];
/** A deleted job has no record, so only lists without records can have it. */
export const LISTABLE_OR_DELETED_STATES: readonly (ListableJobState | 'deleted')[] = [
  ...LISTABLE_JOB_STATES,
  'deleted',
];
export type FinishedJobState = (typeof FINISHED_JOB_STATES)[number];
export type ListableJobState = (typeof UNFINISHED_JOB_STATES)[number] | FinishedJobState;

/** The longest delay of a job: 30 days. */
export const JOB_DELAY_MAX_MS: number = 30 * 24 * 60 * 60 * 1000;

/** How far in the future a record's delivery time may be: the longest delay, plus an hour for clock skew. */
export const DELIVER_AT_AHEAD_MAX_MS: number = JOB_DELAY_MAX_MS + 60 * 60 * 1000;

/** The size limit for the result or the progress report that a worker attaches to a job. */
export const JOB_RESULT_BYTES_MAX: number = 16 * 1024;

/** The broker truncates a failed job's error message or rejection reason to this many characters. */
export const JOB_ERROR_LENGTH_MAX = 500;

/** The errors that a broker stores for an attempt that no worker has ended. Workers recognize these texts. */
export const ABANDONED_JOB_ERRORS: Readonly<Record<'byWorker' | 'byLock', string>> = {
  byWorker: 'the worker left or died before it acknowledged the job',
  byLock: 'the lock ran out before the worker acknowledged the job',
};

/** The words with which a worker is told of a cancellation. Workers recognize this text. */
export const JOB_CANCELLED_MESSAGE = 'the job was cancelled';

/** All names in `DEAD_LETTER_HEADERS` start with this. */
export const DEAD_LETTER_HEADER_PREFIX = 'relevo-dead-letter-';

/** A dead letter has the key, value and headers of its job, except `relevo-deliver-at`, and these headers. */
export const DEAD_LETTER_HEADERS = {
  /** Group, topic, partition and offset identify the job. */
  group: 'relevo-dead-letter-group',
  topic: 'relevo-dead-letter-topic',
  partition: 'relevo-dead-letter-partition',
  offset: 'relevo-dead-letter-offset',
  /** The header with the number of times that the job was delivered. */
  attempts: 'relevo-dead-letter-attempts',
  /** A `DeadLetterReason`. */
  reason: 'relevo-dead-letter-reason',
  /**
   * The headers with the error messages of the job's first and last failed attempts, if there were
   * any. For a job that a worker rejected, `lastError` holds the reason that the worker gave.
   */
  firstError: 'relevo-dead-letter-first-error',
  lastError: 'relevo-dead-letter-last-error',
} as const;

/** A dead letter also has the headers of Kafka's share groups (KIP-1191), whose names start with this. */
export const KAFKA_DEAD_LETTER_HEADER_PREFIX = '__dlq.errors.';

/** Whether a header is one of those that a queue adds to a dead letter. */
export const isQueueDeadLetterHeader = (name: string): boolean =>
  name.startsWith(DEAD_LETTER_HEADER_PREFIX) || name.startsWith(KAFKA_DEAD_LETTER_HEADER_PREFIX);

export type DeadLetterReason = 'rejected' | 'out-of-attempts';

/** The warning for whoever combines order per key with several topics, such as one topic for each priority. */
export const MULTI_TOPIC_KEY_ORDER_WARNING =
  'ordering holds within each topic: send all jobs of a key to the same one, or they can overlap and overtake each other';
