/** Whom an MQTT session belongs to. It ends with its user, and never passes to another one. */
import { ANONYMOUS_NAME } from '@relevo/base/rights';
import type { SessionOwner, StoredClient } from './session-calls.ts';

/** The users of the cluster, as this broker knows them now. */
export interface UserCatalog {
  /** Returns the epoch of each deleted user's name. Each deletion replaces the map with a new object. */
  deleted(): ReadonlyMap<string, number>;
  hasPassword(user: string): boolean;
}

export class SessionOwners {
  readonly #users: UserCatalog | undefined;
  #swept: ReadonlyMap<string, number> | undefined;

  /** Without a catalog, no user is ever deleted. */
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
    // Kafka's tools delete only passwords. That ends no session, because its device may return with a certificate.
    const { state, hadPassword = false } = session;
    return state === 'offline' && hadPassword && this.#users?.hasPassword(session.user) === false;
  }

  mayResume({ user, userEpoch = 0 }: SessionOwner, session: SessionOwner): boolean {
    // Devices keep their sessions when logins are turned on.
    if (session.user === ANONYMOUS_NAME) return true;
    // Either of the two brokers may be the first to learn of a deletion.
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
