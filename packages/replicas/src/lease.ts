/**
 * A broker's lease is its permission to act as partition leader. Each heartbeat that the controller
 * answers renews it (invariant P7). What the broker may serve depends on how long ago it sent the
 * last such heartbeat, measured in session timeouts:
 *
 *     up to 1/3 session   everything, including where its logs end: it cannot be fenced yet
 *     up to 1 session     reads of committed records, and writes
 *     up to 8 sessions    reads of committed records, and writes with acks=all (see below)
 *     without limit       the same, in the partitions whose followers confirm it (`extended-leases.ts`)
 *     otherwise           nothing, because another broker may lead already
 *
 * The third row applies only while a lack of CPU time delays this process's heartbeats. Reads of
 * committed records and writes with acks=all are safe even if another broker leads.
 *
 * A controller fences a silent broker at the earliest a third of a session after the stream of its
 * heartbeats broke.
 * Until then this broker is in the in-sync set of every partition that it leads, and nothing is
 * committed without it. The end of a reassignment is the exception: see `knowsLatest` in
 * `LeaderReplica`.
 */
import type { ApiError } from '@relevo/base/errors';

export interface BrokerLease {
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
  /** Waits until the controller has just confirmed that this broker is not fenced, or until a timeout. */
  untilCertain(): Promise<void>;
  /** Why the lease is not valid, and what to do. */
  whyInvalid(): string;
}

/** The error that clients get while this broker's lease from the controller is not valid. */
export const invalidBrokerLeaseError = (
  lease: BrokerLease,
): Pick<ApiError, 'code' | 'message'> => ({
  code: 'LEADER_NOT_AVAILABLE',
  message: lease.whyInvalid(),
});
