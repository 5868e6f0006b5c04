/**
 * Names the keys ("subjects") on which an admin change of settings or rights takes optimistic
 * locks, so that a delayed change cannot overwrite a later change. See `controller/src/claims.ts`.
 */
import { aclKey } from '@relevo/base/rights';
import type { SubjectPath } from '@relevo/controller/claims';
import type { AlterTopicConfig } from '@relevo/controller/commands';
import { quotaKey } from '@relevo/controller/parts/security';
import type { SecurityChange } from '@relevo/controller/parts/security';

/**
 * Returns the keys on which a change of settings takes optimistic locks: one for each named
 * setting. A reset that found nothing to reset names no setting, and locks all settings of `owner`.
 */
export function settingPaths(
  owner: SubjectPath,
  { set, unset }: Pick<AlterTopicConfig, 'set' | 'unset'>,
): SubjectPath[] {
  const names = [...set.keys(), ...unset];
  return (names.length === 0 ? [owner] : names.map((name) => [...owner, name])).map((path) => [
    'settings',
    ...path,
  ]);
}

/** The principals whose ACLs a revocation has searched. A null item stands for all principals. */
export type SearchedPrincipals = readonly (string | null)[];

/**
 * Returns the keys on which a change of users, ACLs or quotas takes an optimistic lock. A removal
 * locks all rights of its principal, so that an earlier grant that was delayed cannot take effect
 * after the removal. A removal that matched nothing (`records` is empty) locks the rights of the
 * `searched` principals.
 */
export const securityPaths = (
  records: readonly SecurityChange[],
  searched: SearchedPrincipals,
): SubjectPath[] =>
  records.length === 0
    ? searched.map((principal) => (principal === null ? ['rights'] : ['rights', principal]))
    : records.map(pathOf);

function pathOf(record: SecurityChange): SubjectPath {
  if (record.kind === 'clientQuota') return ['quotas', quotaKey(record)];
  const owner = ['rights', record.kind === 'accessRule' ? record.principal : `User:${record.user}`];
  if (record.kind === 'userDeletion' || record.removed) return owner;
  if (record.kind === 'accessRule') return [...owner, aclKey(record)];
  return [...owner, record.kind, record.kind === 'roleMember' ? record.role : record.mechanism];
}
