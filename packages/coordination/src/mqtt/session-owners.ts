/** Checks which user owns an MQTT session. Other users cannot resume it, and it ends when its user is deleted. */
import { ANONYMOUS_NAME } from '@relevo/base/rights';
import type { SessionOwner, StoredClient } from './session-calls.ts';

export interface UserCatalog {
  /** Returns the deleted users, each with an epoch that grows at every deletion. A returned map never changes. */
  deleted(): ReadonlyMap<string, number>;
  hasPassword(user: string): boolean;
}

export class SessionOwners {
  readonly #users: UserCatalog | undefined;
  #swept: ReadonlyMap<string, number> | undefined;

  constructor(users: UserCatalog | undefined) {
    this.#users = users;
  }

  epochOf(user: string): number {
    return this.#users?.deleted().get(user) ?? 0;
  }

  isDeleted({ user, userEpoch = 0 }: SessionOwner): boolean {
    return this.epochOf(user) > userEpoch;
  }

  /** Whether `user` may connect with the client id of this session. */
  mayReplace(user: string, session: StoredClient): boolean {
    if (session.user === user || session.user === ANONYMOUS_NAME || this.isDeleted(session))
      return true;
    // Kafka's tools delete only a user's password, and that user's device may still log in with a
    // certificate. So keep its session, but let another user take the client id while it is
    // offline.
    const { state, hadPassword = false } = session;
    return state === 'offline' && hadPassword && this.#users?.hasPassword(session.user) === false;
  }

  mayResume({ user, userEpoch = 0 }: SessionOwner, session: SessionOwner): boolean {
    // Any user may resume an anonymous session, so that enabling authentication loses no sessions.
    if (session.user === ANONYMOUS_NAME) return true;
    // Refuse if the user was deleted, and possibly re-created, since the session began. If only the
    // client's broker knows of that deletion yet, it shows as a higher `userEpoch`.
    return (
      session.user === user && userEpoch <= (session.userEpoch ?? 0) && !this.isDeleted(session)
    );
  }

  /** Yields the sessions of deleted users. After a full pass, it scans again only when another user is deleted. */
  *ofDeletedUsers(clients: Iterable<StoredClient>): Generator<StoredClient> {
    const deleted = this.#users?.deleted();
    if (deleted === this.#swept) return;
    for (const client of clients)
      if (client.state !== 'ended' && this.isDeleted(client)) yield client;
    this.#swept = deleted;
  }
}
