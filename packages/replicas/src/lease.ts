/**
 * What this broker may answer for the partitions that it leads, depending on when a controller last
 * confirmed it (invariant P7: a leader answers only while it holds a lease). Time counts in session
 * timeouts, from when the last acknowledged heartbeat was sent:
 *
 *     up to 1/3 session   everything, including where its logs end: it cannot be fenced yet
 *     up to 1 session     reads of committed records, and writes
 *     up to 8 sessions    reads of committed records, and writes with acks=all (see below)
 *     without limit       the same, in the partitions whose followers confirm it (`extended-leases.ts`)
 *     otherwise           nothing, because another broker may lead already
 *
 * The third row applies only while this process often gets no CPU, so that its heartbeats are late.
 * Those two operations are safe even if another broker leads.
 *
 * A controller fences a silent broker at the earliest a third of a session after the stream of its
 * heartbeats broke.
 * Until then this broker is in the in-sync set of every partition that it leads, and nothing is
 * committed without it. The end of a reassignment is the exception: see `knowsLatest` in
 * `LeaderReplica`.
 */
import type { ApiError } from '@relevo/base/errors';

export interface Lease {
  /** Whether records may be served and acknowledged now. */
  isValid(): boolean;
  /**
   * Whether the lease is valid, or is in the grace period that a repeatedly stalling broker gets.
   * That suffices for operations that are safe even if another broker leads: reads of committed
   * records, and writes with acks=all.
   */
  isValidOrExtended(): boolean;
  /**
   * Whether the controller confirmed the lease so recently that this broker cannot have been
   * fenced. Only then can no other leader have newer records, so only then may this broker report a
   * log's end, or call an offset out of range.
   */
  isCertain(): boolean;
  /**
   * The time until the lease ends, without any extension; negative once it has ended. Undefined if
   * there is no lease to extend: the controller has fenced this broker, or has not confirmed it yet.
   */
  leftMs(): number | undefined;
  /** Asks the controller to confirm the lease. Resolves when `isCertain`, or after a timeout. */
  untilCertain(): Promise<void>;
  /** Why the lease is not valid, and what to do. */
  whyInvalid(): string;
}

/** The error that clients get while this broker's lease from the controller is not valid. */
export const leaseRefusal = (lease: Lease): Pick<ApiError, 'code' | 'message'> => ({
  code: 'LEADER_NOT_AVAILABLE',
  message: lease.whyInvalid(),
});
