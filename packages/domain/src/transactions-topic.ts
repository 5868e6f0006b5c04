/**
 * The topic with the state of all transactions. A transactional id belongs to a partition by the same rule as a group
 * (`coordinatorPartitionOfGroup`), and the leader of that partition coordinates it.
 */
export const TRANSACTIONS_TOPIC = '__transaction_state';

/** The longest transactional id, in UTF-16 code units. */
export const TRANSACTIONAL_ID_LENGTH_MAX = 1024;
