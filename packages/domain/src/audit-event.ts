/** The records of the audit log. Each value is one `AuditEvent` as JSON. */
import type { Right } from '@relevo/base/rights';

export const AUDIT_TOPIC = '__relevo_audit';

export interface AuditEvent {
  /** The event's unique id. Use it to deduplicate, because an event may be written to the audit log twice. */
  readonly id: string;
  /** The time of the event in ms since 1970. If several events were merged into one, that of the last. */
  readonly timeMs: number;
  readonly node: number;
  /**
   * The type of event. `wouldDeny` is a request that violated the ACLs, but was let through because
   * `acl.mode` is `learn`. `dropped` reports audit events that could not be stored.
   */
  readonly kind: 'login' | 'loginFailed' | 'denied' | 'wouldDeny' | 'change' | 'dropped';
  /** How many events were merged into this record. Fields in which they differ are left out. */
  readonly count: number;
  /** For a failed login: the name that was tried, if such a user exists. */
  readonly user?: string | undefined;
  readonly host?: string;
  readonly clientId?: string;
  readonly protocol?: string;
  /** The operation that the client requested or, for a login, the authentication mechanism. */
  readonly operation?: string;
  /** The right that was missing. */
  readonly right?: Right;
  /** For an event of the kind `change`, the arguments of the administrative request. */
  readonly details?: unknown;
  /** Why a login or a change failed. */
  readonly error?: string;
}
