/** The part of the cluster metadata that holds users, ACLs, quotas and log-outs. */
import { joinAsProseList } from '@relevo/base/list-text';
import { ACL_ACTIONS, ACL_RESOURCE_TYPES, aclKey } from '@relevo/base/rights';
import type { Acl, Right } from '@relevo/base/rights';
import { SCRAM_MECHANISMS } from '@relevo/base/scram';
import type { ScramMechanism } from '@relevo/base/scram';
import type { WritableMap } from '../metadata/layered-map.ts';
import type { UserDeletion } from './deleted-users.ts';
import { validateTextLength } from './limits.ts';
import { sortedByKey } from './part.ts';
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  UnbrandedFields,
  MetadataRecordDefinitions,
} from './part.ts';

/** The maximum length of a user, principal or resource name; the same as for group ids. */
const NAME_MAX = 1024;

/** The kinds of quota. Kafka's tools may set `request_percentage`, but it has no effect. */
export const QUOTA_NAMES = [
  'producer_byte_rate',
  'consumer_byte_rate',
  'controller_mutation_rate',
  'connection_creation_rate',
  'request_percentage',
] as const;
export type QuotaName = (typeof QUOTA_NAMES)[number];

/** A user's SCRAM credential. The salt and the keys are in base64. */
export interface UserScramCredential {
  readonly user: string;
  readonly mechanism: ScramMechanism;
  readonly iterations: number;
  readonly salt: string;
  readonly storedKey: string;
  readonly serverKey: string;
}

export interface RoleMember {
  readonly role: string;
  readonly user: string;
}

/**
 * The clients that a quota applies to. Undefined fields are ignored. An empty string means the
 * default quota: `user: ''` applies to each user that has no quota of its own.
 */
export interface QuotaEntity {
  readonly user: string | undefined;
  readonly clientId: string | undefined;
  readonly ip: string | undefined;
}

export interface Quota extends QuotaEntity {
  readonly name: QuotaName;
  /** The quota's value, such as bytes per second, as a decimal string. */
  readonly rate: string;
}

/** A token whose user has logged out. It is kept until it has expired. */
export interface EndedSession {
  /** A hash of the token. */
  readonly id: string;
  readonly user: string;
  readonly expiresMs: number;
}

type Put<Kind, Entry> = Entry & { readonly kind: Kind; readonly removed: boolean };

/**
 * A record that adds or removes an ACL. If `mirror` is set, that mirror has copied the ACL, and may
 * remove it. Once a client adds the same ACL, it no longer belongs to the mirror.
 */
export type AclMetadataRecord = Put<'accessRule', Acl> & { readonly mirror?: string | undefined };

export type SecurityRecord =
  | Put<'userCredential', UserScramCredential>
  | AclMetadataRecord
  | Put<'roleMember', RoleMember>
  | Put<'clientQuota', Quota>
  | Put<'endedSession', EndedSession>;

export type SecurityChange = SecurityRecord | UserDeletion;

export interface SecurityState {
  /** The SCRAM credentials of all users, by `credentialKey`. */
  readonly credentials: ReadonlyMap<string, Put<'userCredential', UserScramCredential>>;
  readonly acls: ReadonlyMap<string, AclMetadataRecord>;
  readonly roleMembers: ReadonlyMap<string, Put<'roleMember', RoleMember>>;
  /** The client quotas, by `quotaKey`. */
  readonly quotas: ReadonlyMap<string, Put<'clientQuota', Quota>>;
  /** The tokens that were logged out, by `id`. */
  readonly endedSessions: ReadonlyMap<string, Put<'endedSession', EndedSession>>;
}

export const credentialKey = ({
  user,
  mechanism,
}: Pick<UserScramCredential, 'user' | 'mechanism'>): string => `${user}\n${mechanism}`;

export const quotaKey = ({ user, clientId, ip, name }: Omit<Quota, 'rate'>): string =>
  JSON.stringify([user, clientId, ip, name]);

const entriesOf = (map: ReadonlyMap<string, SecurityRecord>): SecurityRecord[] =>
  sortedByKey(map).map(([, record]) => record);

export const SECURITY_METADATA_FIELDS: MetadataFieldDefinitions<SecurityState, SecurityRecord> = {
  credentials: { empty: new Map(), snapshot: ({ credentials }) => entriesOf(credentials) },
  acls: { empty: new Map(), snapshot: ({ acls }) => entriesOf(acls) },
  roleMembers: { empty: new Map(), snapshot: ({ roleMembers }) => entriesOf(roleMembers) },
  quotas: { empty: new Map(), snapshot: ({ quotas }) => entriesOf(quotas) },
  endedSessions: { empty: new Map(), snapshot: ({ endedSessions }) => entriesOf(endedSessions) },
};

export const SECURITY_METADATA_RECORDS: MetadataRecordDefinitions<
  SecurityRecord,
  MetadataPartDraft<SecurityState>
> = {
  userCredential: {
    parse: (fields) => ({
      ...fields,
      kind: 'userCredential',
      mechanism: oneOf('mechanism', fields.mechanism, SCRAM_MECHANISMS),
    }),
    validate: ({ user, salt }) =>
      validateTextLength('the name of the user', user, 1, NAME_MAX) ??
      validateTextLength('the salt', salt, 1),
    replay(record, { state, writable }) {
      state.credentials = put(writable(state.credentials), credentialKey(record), record);
    },
  },
  accessRule: {
    parse: ({ mirror, ...fields }) => ({
      ...fields,
      ...parseAclActionAndResource(fields),
      ...(mirror !== undefined && { mirror }),
      kind: 'accessRule',
    }),
    validate: ({ principal, host, name }) =>
      validateTextLength('the principal', principal, 1, NAME_MAX) ??
      validateTextLength('the host', host, 0) ??
      validateTextLength('the name of the resource', name, 1, NAME_MAX),
    replay(record, { state, writable }) {
      state.acls = put(writable(state.acls), aclKey(record), record);
    },
  },
  roleMember: {
    parse: (fields) => ({ ...fields, kind: 'roleMember' }),
    validate: ({ role, user }) =>
      validateTextLength('the name of the role', role, 1) ??
      validateTextLength('the name of the user', user, 1, NAME_MAX),
    replay(record, { state, writable }) {
      state.roleMembers = put(
        writable(state.roleMembers),
        `${record.role}\n${record.user}`,
        record,
      );
    },
  },
  clientQuota: {
    parse: (fields) => ({
      ...fields,
      kind: 'clientQuota',
      name: oneOf('quota', fields.name, QUOTA_NAMES),
    }),
    validate: ({ user = '', clientId = '', ip = '', name, rate, removed }) =>
      validateTextLength('the entity of the quota', user + clientId + ip, 0, 2 * NAME_MAX) ??
      (removed || (Number(rate) > 0 && Number(rate) < Infinity)
        ? validateTextLength(name, rate, 0)
        : `${name} must be a number above 0`),
    replay(record, { state, writable }) {
      state.quotas = put(writable(state.quotas), quotaKey(record), record);
    },
  },
  endedSession: {
    parse: (fields) => ({ ...fields, kind: 'endedSession' }),
    validate: ({ id }) => validateTextLength('the id of the session', id, 1),
    replay(record, { state, writable }) {
      state.endedSessions = put(writable(state.endedSessions), record.id, record);
    },
  },
};

export const isSecurityRecord = (record: { readonly kind: string }): record is SecurityChange =>
  record.kind in SECURITY_METADATA_RECORDS || record.kind === 'userDeletion';

/** Parses the permission in an ACL. Throws a RangeError for an unknown action or resource type. */
export const parseAclActionAndResource = ({
  action,
  type,
  name,
}: UnbrandedFields<Right>): Right => ({
  action: oneOf('action', action, ACL_ACTIONS),
  type: oneOf('type of resource', type, ACL_RESOURCE_TYPES),
  name,
});

function put<Entry extends SecurityRecord>(
  map: WritableMap<string, Entry>,
  key: string,
  record: Entry,
): WritableMap<string, Entry> {
  if (record.removed) map.delete(key);
  else map.set(key, record);
  return map;
}

function oneOf<Word extends string>(what: string, given: string, words: readonly Word[]): Word {
  const word = words.find((one) => one === given);
  if (word !== undefined) return word;
  throw new RangeError(
    `unknown ${what} ${JSON.stringify(given.slice(0, 40))}: use ${joinAsProseList(words, 'or')}`,
  );
}
