/** The limits for record ids, which brokers and the SDK both check. */

/** The maximum length of a record's id, in UTF-16 code units. */
export const RECORD_ID_LENGTH_MAX = 255;
/** The maximum number of records in one call of `Produce.SendOnce`. */
export const SEND_ONCE_RECORDS_MAX = 500;
