/**
 * Tracks the partition leases and record locks that HTTP clients have got through this broker, and
 * releases them if their user is deleted or loses access. These clients have no connection whose
 * closing would do that, so their leases and locks could otherwise block a group for hours.
 */
import type { Clock } from '@relevo/base/ports';
import { userRecreationEpoch } from '@relevo/controller/parts/deleted-users';
import type { GroupTopicRef } from '@relevo/node/peers/calls/stateless';
import type { TopicLookupDeps } from '@relevo/services/core/access';
import { userNameOfPrincipal } from '@relevo/services/core/caller';
import type { Caller } from '@relevo/services/core/caller';

/**
 * How many takes (HTTP requests that lease records or lock jobs) are tracked. Beyond this number
 * the oldest are forgotten, and their leases or locks are left to expire.
 */
const TAKES_MAX = 20_000;

export interface HttpClientLease extends GroupTopicRef {
  readonly caller: Caller;
  readonly operation: 'commitOffsets' | 'takeJobs';
}

interface Entry<Take> {
  readonly take: Take;
  readonly userEpoch: number;
  readonly endMs: number;
}

export interface HttpClientLeaseRevokerDeps extends TopicLookupDeps {
  readonly clock: Clock;
}

export class HttpClientLeaseRevoker<Take extends HttpClientLease> {
  readonly #deps: HttpClientLeaseRevokerDeps;
  readonly #giveBack: (take: Take) => void;
  /** One entry for each set of records that an HTTP client has received and may still be processing, oldest first. */
  readonly #entries = new Map<string, Entry<Take>>();

  /**
   * A `Take` is the set of records that one request has received, under leases or locks.
   * `giveBack` releases those leases or locks, and must be harmless for any that have ended.
   */
  constructor(deps: HttpClientLeaseRevokerDeps, giveBack: (take: Take) => void) {
    this.#deps = deps;
    this.#giveBack = giveBack;
    deps.access.onChange(() => this.#releaseUnauthorized());
  }

  add(id: string, take: Take, holdsMs: number): void {
    const { access, clock } = this.#deps;
    if (take.caller.principal.kind !== 'user' && access.isOpen(take.caller)) return;
    const nowMs = clock.monotonicMs();
    this.#entries.delete(id);
    for (const [oldest, { endMs }] of this.#entries) {
      if (endMs > nowMs && this.#entries.size < TAKES_MAX) break;
      this.#entries.delete(oldest);
    }
    this.#entries.set(id, { take, userEpoch: this.#epochOf(take), endMs: nowMs + holdsMs });
  }

  finished(id: string): void {
    this.#entries.delete(id);
  }

  #releaseUnauthorized(): void {
    const { access } = this.#deps;
    for (const [id, entry] of this.#entries) {
      const { caller, operation, group, topic } = entry.take;
      const isAllowed =
        this.#epochOf(entry.take) <= entry.userEpoch &&
        access.allows(caller, operation, 'group', group) &&
        access.allows(caller, operation, 'topic', topic);
      if (isAllowed) continue;
      this.#entries.delete(id);
      this.#giveBack(entry.take);
    }
  }

  #epochOf({ caller }: Take): number {
    return userRecreationEpoch(this.#deps.image(), userNameOfPrincipal(caller.principal));
  }
}
