/**
 * Validates changes of users, ACLs and quotas, and makes their metadata records. Invalid input
 * throws an ApiError.
 */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import {
  ANONYMOUS_USER_NAME,
  ACL_CLUSTER_RESOURCE_NAME,
  validatePrincipalName,
} from '@relevo/base/rights';
import type { Acl } from '@relevo/base/rights';
import { SCRAM_ITERATIONS_MAX, SCRAM_ITERATIONS_MIN, SCRAM_MECHANISMS } from '@relevo/base/scram';
import type { ScramMechanism } from '@relevo/base/scram';
import type { UnbrandedFields } from '@relevo/controller/parts/part';
import { SECURITY_METADATA_RECORDS } from '@relevo/controller/parts/security';
import type {
  AclMetadataRecord,
  QuotaEntity,
  RoleMember,
  SecurityRecord,
} from '@relevo/controller/parts/security';
import { validateMetadataRecord } from '@relevo/controller/records';
import { validateMqttAcl } from '@relevo/domain/mqtt-rules';
import { whyAclNeverMatches } from '@relevo/node/security/unmatchable-acls';
import { z } from 'zod';
import { canonicalHost } from '../core/caller.ts';
import { toBase64 } from './passwords.ts';
import type { PasswordVerifier } from './passwords.ts';

export interface NewPassword {
  readonly user: string;
  readonly mechanism: string;
  readonly iterations: number;
  readonly salt: Uint8Array;
  readonly saltedPassword: Uint8Array;
}

const IP_ADDRESS = z.union([z.ipv4(), z.ipv6()]);
const invalid = (why: string): ApiError => new ApiError('INVALID_REQUEST', why);

export function buildPasswordMetadataRecord(
  passwords: PasswordVerifier,
  wanted: NewPassword,
): SecurityRecord {
  const { user, iterations, salt, saltedPassword } = wanted;
  const unacceptable = (why: string): ApiError => new ApiError('UNACCEPTABLE_CREDENTIAL', why);
  checkUserIsEditable(passwords, user);
  const slip = validatePrincipalName(user);
  if (slip !== undefined && passwords.find(user) === undefined) throw unacceptable(slip);
  const mechanism = mechanismNamed(wanted.mechanism);
  if (iterations < SCRAM_ITERATIONS_MIN || iterations > SCRAM_ITERATIONS_MAX) {
    throw unacceptable(
      `${iterations} iterations: use ${SCRAM_ITERATIONS_MIN} to ${SCRAM_ITERATIONS_MAX}`,
    );
  }
  if (saltedPassword.length === 0) throw unacceptable('the salted password is empty');
  const keys = passwords.keysOf(mechanism, saltedPassword);
  return valid(
    {
      kind: 'userCredential',
      removed: false,
      user,
      mechanism,
      iterations,
      salt: toBase64(salt),
      ...keys,
    },
    'UNACCEPTABLE_CREDENTIAL',
  );
}

export function passwordRemovalRecord(
  passwords: PasswordVerifier,
  user: string,
  mechanism: string,
): SecurityRecord {
  checkUserIsEditable(passwords, user);
  const credential = passwords.find(user, mechanismNamed(mechanism));
  if (credential === undefined)
    throw new ApiError('RESOURCE_NOT_FOUND', `this user has no password for ${mechanism}`);
  return { ...credential, kind: 'userCredential', removed: true };
}

function mechanismNamed(name: string): ScramMechanism {
  const mechanism = SCRAM_MECHANISMS.find((one) => one === name);
  if (mechanism !== undefined) return mechanism;
  throw new ApiError(
    'UNSUPPORTED_SASL_MECHANISM',
    `unknown mechanism: use ${SCRAM_MECHANISMS.join(' or ')}`,
  );
}

/** Throws if the API may not change this user: its name is reserved, or it is `admin` with a password from a file. */
export function checkUserIsEditable(passwords: PasswordVerifier, user: string): void {
  if (passwords.isAdmin(user)) {
    throw new ApiError(
      'UNACCEPTABLE_CREDENTIAL',
      `the password of "${user}" is in sasl.admin.password.file: change it there, and restart the nodes`,
    );
  }
  if (['', '*', ANONYMOUS_USER_NAME].includes(user))
    throw new ApiError(
      'UNACCEPTABLE_CREDENTIAL',
      `a user cannot be called "${user}": choose another name`,
    );
}

/**
 * Makes the record that adds or removes an ACL. A client cannot add one that never matches. A mirror
 * can, because with `allow.everyone.if.no.acl.found` even such an ACL closes its resource.
 */
export function buildAclMetadataRecord(
  acl: UnbrandedFields<Acl>,
  removed: boolean,
  mirror?: string,
): AclMetadataRecord {
  if (acl.type === 'cluster' && acl.name !== ACL_CLUSTER_RESOURCE_NAME)
    throw invalid(`the name of the cluster in a rule must be ${ACL_CLUSTER_RESOURCE_NAME}`);
  if (!acl.principal.includes(':')) throw invalid('the principal must be User:NAME or Role:NAME');
  const record = parseOrInvalidRequest(() =>
    SECURITY_METADATA_RECORDS.accessRule.parse({ ...acl, removed, mirror }),
  );
  valid(record);
  const problem = record.type === 'mqttTopic' ? validateMqttAcl(record) : undefined;
  if (problem !== undefined) throw invalid(problem);
  const why = removed || mirror !== undefined ? undefined : whyAclNeverMatches(record);
  if (why !== undefined) throw invalid(`this rule can never match: ${why}`);
  return record;
}

export function roleMemberRecord({ role, user }: RoleMember, removed: boolean): SecurityRecord {
  const problem = validatePrincipalName(role) ?? validatePrincipalName(user);
  if (problem !== undefined && !removed) throw invalid(problem);
  return valid({ kind: 'roleMember', role, user, removed });
}

/** Makes the metadata record that sets a quota, or removes it if `rate` is undefined. */
export function buildQuotaMetadataRecord(
  { user, clientId, ip }: QuotaEntity,
  name: string,
  rate: string | undefined,
): SecurityRecord {
  if ((ip === undefined) === ((user ?? clientId) === undefined))
    throw invalid('a quota is for a user, a client id, both, or an IP address');
  if (ip && !IP_ADDRESS.safeParse(ip).success)
    throw invalid('the address of a quota must be one IP address');
  if (ip !== undefined && name !== 'connection_creation_rate')
    throw invalid('an IP address can only have the quota connection_creation_rate');
  const fields = {
    user,
    clientId,
    ip: ip && canonicalHost(ip),
    name,
    rate: rate ?? '',
    removed: rate === undefined,
  };
  return valid(parseOrInvalidRequest(() => SECURITY_METADATA_RECORDS.clientQuota.parse(fields)));
}

export const securityRemovalRecordOf = (record: SecurityRecord): SecurityRecord => ({
  ...record,
  removed: true,
});

/** Turns the RangeError of a parser into INVALID_REQUEST. */
export function parseOrInvalidRequest<Value>(parse: () => Value): Value {
  try {
    return parse();
  } catch (error) {
    throw error instanceof RangeError ? invalid(error.message) : error;
  }
}

function valid(record: SecurityRecord, code: ErrorCode = 'INVALID_REQUEST'): SecurityRecord {
  const problem = validateMetadataRecord(record);
  if (problem !== undefined) throw new ApiError(code, problem);
  return record;
}
