/**
 * Remembers deleted users. Each user name has an epoch, which a deletion raises. A user's state
 * outside the metadata, such as an MQTT session, is stored with that epoch, so a later user of the
 * same name inherits nothing.
 */
import { validateTextLength } from './limits.ts';
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  MetadataRecordDefinitions,
} from './part.ts';

/**
 * How many deleted users the metadata remembers. Brokers need an entry only for about a second, to
 * remove that user's state, such as MQTT sessions.
 */
const KEPT = 50_000;
const NAME_MAX = 1024;

export interface UserDeletion {
  readonly kind: 'userDeletion';
  readonly user: string;
  /** A number that rises with every user deletion. It distinguishes the deleted user from a later one of that name. */
  readonly epoch: number;
}

export interface DeletedUsersState {
  /** The names of deleted users, each with the epoch of its last deletion, oldest first. */
  readonly deletedUsers: ReadonlyMap<string, number>;
}

/** Returns a number that distinguishes this user from deleted users of the same name; 0 if there were none. */
export const userRecreationEpoch = ({ deletedUsers }: DeletedUsersState, user: string): number =>
  deletedUsers.get(user) ?? 0;

export const DELETED_USER_FIELDS: MetadataFieldDefinitions<DeletedUsersState, UserDeletion> = {
  deletedUsers: {
    empty: new Map(),
    snapshot: ({ deletedUsers }) =>
      [...deletedUsers].map(([user, epoch]) => ({ kind: 'userDeletion', user, epoch })),
  },
};

export const DELETED_USER_RECORDS: MetadataRecordDefinitions<
  UserDeletion,
  MetadataPartDraft<DeletedUsersState>
> = {
  userDeletion: {
    parse: (fields) => ({ ...fields, kind: 'userDeletion' }),
    validate: ({ user }) => validateTextLength('the name of the user', user, 1, NAME_MAX),
    replay({ user, epoch }, { state, writable }) {
      const users = writable(state.deletedUsers);
      users.delete(user);
      users.set(user, epoch);
      if (users.size > KEPT) users.delete(users.keys().next().value ?? user);
      state.deletedUsers = users;
    },
  },
};
