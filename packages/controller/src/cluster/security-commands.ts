/** Changes users, rights and quotas. The broker that got the client's request supplies the metadata records. */
import { ApiError } from '@relevo/base/errors';
import { SCRAM_MECHANISMS } from '@relevo/base/scram';
import type { AlterSecurity, ControllerDecision, EmptyAnswer } from '../commands.ts';
import { METADATA_VERSION, SUBNETS_AND_LOG_OUTS_LEVEL, finalizedFeatureLevel } from './features.ts';
import type { ClusterImage } from '../image.ts';
import { credentialKey } from '../parts/security.ts';
import type { SecurityChange } from '../parts/security.ts';
import { validateMetadataRecord } from '../records.ts';
import { replayMetadataRecords } from '../replay.ts';

/**
 * Limit for the number of passwords, ACLs, members of roles and quotas together. Every node keeps
 * them in memory.
 */
const ENTRIES_MAX = 200_000;

/** Throws UNSUPPORTED_VERSION while some nodes could not read these records. */
export function checkSecurityFeatureLevel(
  { features }: ClusterImage,
  records: readonly SecurityChange[],
): void {
  const level = finalizedFeatureLevel(features, METADATA_VERSION);
  const what = records.map(newKindOf).find((kind) => kind !== undefined);
  if (what === undefined || level >= SUBNETS_AND_LOG_OUTS_LEVEL) return;
  throw new ApiError(
    'UNSUPPORTED_VERSION',
    `${what} need ${METADATA_VERSION} ${SUBNETS_AND_LOG_OUTS_LEVEL}, and the cluster uses ${level}: upgrade all nodes first`,
  );
}

function newKindOf(record: SecurityChange): string | undefined {
  if (record.kind === 'endedSession') return 'log-outs';
  if (record.kind !== 'accessRule' || record.removed) return undefined;
  // A mirror's subnet is stored at any level. Without it, no broker would enforce that denial.
  return record.host.includes('/') && record.mirror === undefined ? 'rules for subnets' : undefined;
}

/** Throws DUPLICATE_RESOURCE if these records set a password for a user who has one. */
export function checkUsersAreNew(
  { credentials }: ClusterImage,
  records: readonly SecurityChange[],
): void {
  for (const { user } of records.filter((one) => one.kind === 'userCredential'))
    if (SCRAM_MECHANISMS.some((mechanism) => credentials.has(credentialKey({ user, mechanism }))))
      throw new ApiError(
        'DUPLICATE_RESOURCE',
        `the user "${user}" exists already: choose another name, or change its password`,
      );
}

export function decideAlterSecurity(
  image: ClusterImage,
  { id, records, createOnly = false }: AlterSecurity,
): ControllerDecision<EmptyAnswer> {
  checkSecurityFeatureLevel(image, records);
  // A log-out is safe to repeat. Any user can make one, so it must not displace the ids of other changes.
  if (records[0]?.kind === 'endedSession') return { records, atomic: true, response: {} };
  const mark = { kind: 'appliedChange', id } as const;
  const problem = validateMetadataRecord(mark);
  if (problem !== undefined) throw new ApiError('INVALID_REQUEST', problem);
  if (image.appliedChanges.includes(id)) return { records: [], atomic: true, response: {} };
  if (createOnly) checkUsersAreNew(image, records);
  const { credentials, acls, roleMembers, quotas } = replayMetadataRecords(
    image,
    records,
    image,
  ).image;
  if (credentials.size + acls.size + roleMembers.size + quotas.size > ENTRIES_MAX) {
    throw new ApiError(
      'INVALID_REQUEST',
      `a cluster has at most ${ENTRIES_MAX} passwords, rules, members of roles and quotas: use prefixes and roles`,
    );
  }
  const epoch = ([...image.deletedUsers.values()].at(-1) ?? 0) + 1;
  const numbered = records.map((one) => (one.kind === 'userDeletion' ? { ...one, epoch } : one));
  // Commit all records atomically. If only some were applied, an ALLOW ACL could take effect
  // without the DENY ACL that restricts it.
  return { records: [...numbered, mark], atomic: true, response: {} };
}
