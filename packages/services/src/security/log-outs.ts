/** Decides how a log-out changes the list of ended sessions, which every node keeps in memory. */
import { ApiError } from '@relevo/base/errors';
import { isWallClockSettled } from '@relevo/base/ports';
import type { Clock } from '@relevo/base/ports';
import type { SecurityRecord, SecurityState } from '@relevo/controller/parts/security';
import { userNameOfPrincipal } from '../core/caller.ts';
import type { AuthenticatedLogin } from './revocable-auth-session-tracker.ts';
import { securityRemovalRecordOf } from './security-records.ts';

/** At these limits a log-out is refused, because forgetting an earlier one would revive its token. */
const ENDED_MAX = 100_000;
const ENDED_PER_USER_MAX = 5_000;
/** A token is remembered this long after its expiry, because a broker's clock may be behind. */
const CLOCK_LAG_MS = 3_600_000;
const REMOVALS_MAX = 100;
/** A JWT's user can have a name of any length. */
const NAME_KEPT_MAX = 256;

/** Returns the records that end the login's token, and that forget tokens which have expired. */
export function logOutRecords(
  { endedSessions }: SecurityState,
  { principal, tokenId: id, expiresMs: endMs }: AuthenticatedLogin,
  clock: Clock,
): SecurityRecord[] {
  if (id === undefined || endMs === undefined)
    throw new ApiError(
      'INVALID_REQUEST',
      'only a token can be logged out: send it in the header "Authorization: Bearer …"',
    );
  const user = userNameOfPrincipal(principal).slice(0, NAME_KEPT_MAX);
  const forgetBeforeMs = isWallClockSettled(clock) ? clock.wallMs() - CLOCK_LAG_MS : 0;
  const { expired = [], live = [] } = Object.groupBy(endedSessions.values(), (one) =>
    one.expiresMs < forgetBeforeMs ? 'expired' : 'live',
  );
  const own = live.filter((one) => one.user === user);
  if (live.length >= ENDED_MAX || own.length >= ENDED_PER_USER_MAX)
    throw new ApiError(
      'POLICY_VIOLATION',
      'too many tokens were logged out and have not expired yet: change the password, or let this one expire',
    );
  const expiresMs = Math.min(Math.ceil(endMs), Number.MAX_SAFE_INTEGER);
  return [
    ...expired.slice(0, REMOVALS_MAX).map(securityRemovalRecordOf),
    { kind: 'endedSession', removed: false, id, user, expiresMs },
  ];
}
