/** Checks which user owns an MQTT session. Other users cannot resume it, and it ends when its user is deleted. */
import { ANONYMOUS_USER_NAME } from '@relevo/base/rights';
import type { MqttSessionUser, StoredMqttClient } from './session-calls.ts';

export interface MqttSessionUserLookup {
  /** Maps each deleted user's name to the sequence number of its last deletion. A returned map never changes. */
  deleted(): ReadonlyMap<string, number>;
  hasPassword(user: string): boolean;
}

export class MqttSessionUserOwnershipChecker {
  readonly #users: MqttSessionUserLookup | undefined;
  #swept: ReadonlyMap<string, number> | undefined;

  constructor(users: MqttSessionUserLookup | undefined) {
    this.#users = users;
  }

  epochOf(user: string): number {
    return this.#users?.deleted().get(user) ?? 0;
  }

  isDeleted({ user, userEpoch = 0 }: MqttSessionUser): boolean {
    return this.epochOf(user) > userEpoch;
  }

  /** Whether `user` may connect with the client id of this session. */
  mayReplace(user: string, session: StoredMqttClient): boolean {
    if (session.user === user || session.user === ANONYMOUS_USER_NAME || this.isDeleted(session))
      return true;
    // Another user may take over an offline session's client id if the owner's password was
    // removed, which is how Kafka's tools delete a user. The session is not ended outright, because
    // its owner may still log in with a certificate.
    const { state, hadPassword = false } = session;
    return state === 'offline' && hadPassword && this.#users?.hasPassword(session.user) === false;
  }

  mayResume({ user, userEpoch = 0 }: MqttSessionUser, session: MqttSessionUser): boolean {
    // Any user may resume an anonymous session, so that enabling authentication loses no sessions.
    if (session.user === ANONYMOUS_USER_NAME) return true;
    // A re-created user must not resume the session of a deleted user of the same name. Also
    // compare the request's `userEpoch`, because the client's broker may learn of a deletion before
    // this one.
    return (
      session.user === user && userEpoch <= (session.userEpoch ?? 0) && !this.isDeleted(session)
    );
  }

  /** Yields the sessions of deleted users. After a full pass, it scans again only when another user is deleted. */
  *ofDeletedUsers(clients: Iterable<StoredMqttClient>): Generator<StoredMqttClient> {
    const deleted = this.#users?.deleted();
    if (deleted === this.#swept) return;
    for (const client of clients)
      if (client.state !== 'ended' && this.isDeleted(client)) yield client;
    this.#swept = deleted;
  }
}
