/** Size limits shared by all packages, so that any accepted batch can also be stored, replicated and fetched. */

/** The largest record batch in bytes, including its header, however high `max.message.bytes` is. */
export const BATCH_BYTES_MAX: number = 32 * 1024 * 1024;

/**
 * The largest message on the wire, in bytes. It fits the largest batch plus the response fields of
 * all other partitions.
 */
export const RPC_MESSAGE_BYTES_MAX: number = BATCH_BYTES_MAX + 8 * 1024 * 1024;

/** The largest message that a client may be sent unless it names its limit, and that it may send compressed. */
export const CLIENT_MESSAGE_BYTES_DEFAULT: number = 16 * 1024 * 1024;

/** The size limit for strings that clients store. Older Kafka protocol versions encode their length in an int16. */
export const STORED_STRING_BYTES_MAX = 32_767;

/** The size limit for one batch of a coordinator's state records. It has room for the largest group's state. */
export const COORDINATOR_BATCH_BYTES_MAX: number = 2 * 1024 * 1024;

/** The most write receipts that one `Admin.VerifyReceipts` request may ask to verify. */
export const WRITE_RECEIPTS_PER_REQUEST_MAX = 1_000;

/** The most replicas on one broker with which Relevo is tested. More are allowed, with a warning. */
export const TESTED_REPLICAS_PER_BROKER = 100_000;

/** How many topics of one request are created or deleted with one call to the controller. */
export const TOPIC_CHANGES_PER_BATCH_MAX = 100;
