/** The records of the audit log. Each value is one `AuditEvent` as JSON. */
import type { Right } from '@relevo/base/rights';

export const AUDIT_TOPIC = '__relevo_audit';

export interface AuditEvent {
  /** An event may be stored twice, with the same id. */
  readonly id: string;
  /** When it happened, or last happened, in ms since 1970. */
  readonly timeMs: number;
  readonly node: number;
  /** `wouldDeny`: allowed only because `acl.mode` is `learn`. `dropped`: events that could not be stored. */
  readonly kind: 'login' | 'loginFailed' | 'denied' | 'wouldDeny' | 'change' | 'dropped';
  /** How many events were merged into this record. Fields in which they differ are left out. */
  readonly count: number;
  /** For a failed login: the name that was tried, if such a user exists. */
  readonly user?: string | undefined;
  readonly host?: string;
  readonly clientId?: string;
  readonly protocol?: string;
  /** What was asked for. For a login, its mechanism. */
  readonly operation?: string;
  /** The right that was missing. */
  readonly right?: Right;
  /** The arguments of a change. */
  readonly details?: unknown;
  /** Why a login or a change failed. */
  readonly error?: string;
}
