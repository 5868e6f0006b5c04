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
 * Returns the resource paths that are checked for conflicts with a change of settings: one path per
 * setting. If the change names no setting, the one path covers all settings of `owner`.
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

/** The principals named in the filters of a request to delete ACLs. Null stands for a filter that matches all. */
export type SearchedPrincipals = readonly (string | null)[];

/**
 * Returns the resource paths that are checked for conflicts with a change of users, ACLs or quotas.
 * Deleting an ACL covers all ACLs of its principal, so that an earlier but delayed grant cannot
 * take effect afterwards. That holds even if nothing was deleted: `searched` then has the
 * principals.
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
