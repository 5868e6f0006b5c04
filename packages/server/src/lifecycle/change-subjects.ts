/**
 * The subjects that changes of settings and rights claim, as optimistic locks. See
 * `controller/src/claims.ts`.
 */
import { aclKey } from '@relevo/base/rights';
import type { SubjectPath } from '@relevo/controller/claims';
import type { AlterTopicConfig } from '@relevo/controller/commands';
import { quotaKey } from '@relevo/controller/parts/security';
import type { SecurityChange } from '@relevo/controller/parts/security';

/**
 * Returns the subjects that a change of settings claims (locks optimistically). A change that names
 * no setting comes from a reset that found nothing to reset, so it claims all settings of `owner`.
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
 * Returns the paths on which a change of users, ACLs or quotas takes an optimistic lock. A removal
 * locks all rights of its principal, so that it also fences grants that are still in flight. If it
 * has found nothing to remove, it locks the rights of the `searched` principals.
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
