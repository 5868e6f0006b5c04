/** The limits and words for record ids and the names of jobs, which brokers and the SDK share. */

/** The maximum length of a record's id or a job's name, in UTF-16 code units. */
export const RECORD_ID_LENGTH_MAX = 255;
/** The maximum number of records in one call of `Produce.SendOnce`. */
export const SEND_ONCE_RECORDS_MAX = 500;

/** What a job can have been when another one replaced it. */
export const REPLACED_JOB_STATES = ['waiting', 'started', 'finished'] as const;
export type ReplacedJobState = (typeof REPLACED_JOB_STATES)[number];

/** The warning for whoever sends an id again after its job was cancelled. */
export const CANCELLED_JOB_ID_WARNING =
  'no job was added, because this id belongs to a job that was cancelled: use a new id, or a jobId, which a cancellation frees';
