/** Whom an MQTT session belongs to. It ends with its user, and never passes to another one. */
import { ANONYMOUS_NAME } from '@relevo/base/rights';
import type { SessionOwner, StoredClient } from './session-calls.ts';

export interface UserCatalog {
  /** Maps deleted user names to a number that grows with each deletion. After a change, it returns a new map. */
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
    // Kafka's tools delete a user's password, not the user. The session stays, as its device may
    // return with a certificate, but another user may take its client id while it is offline.
    const { state, hadPassword = false } = session;
    return state === 'offline' && hadPassword && this.#users?.hasPassword(session.user) === false;
  }

  mayResume({ user, userEpoch = 0 }: SessionOwner, session: SessionOwner): boolean {
    // Devices keep their sessions when logins are turned on.
    if (session.user === ANONYMOUS_NAME) return true;
    // Refuse if the user was deleted since the session began. Either this broker knows that, or the
    // device's broker does, and has sent a higher `userEpoch`.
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
