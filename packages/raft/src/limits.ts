/** Limits that every replica enforces, whatever its options are. */
import type { Term } from '@relevo/base/ids';

/**
 * The highest term, reached after 68 years with an election every second. There are no elections
 * after it.
 */
export const TERM_MAX: Term = (2 ** 31 - 2) as Term;
/** The highest log index, reached after 285 years with a million entries a second. */
export const RAFT_INDEX_MAX: number = Number.MAX_SAFE_INTEGER - 1;
/** Maximum size of one entry, whatever the leader's own limit is. */
export const RAFT_ENTRY_BYTES_LIMIT: number = 8 * 2 ** 20;
/** Maximum number of voters and learners together. */
export const RAFT_MEMBERS_MAX = 100;
