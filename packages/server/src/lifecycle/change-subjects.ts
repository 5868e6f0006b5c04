/** What admin changes are about, where that takes more than a name. See `controller/src/claims.ts`. */
import { aclKey } from '@relevo/base/rights';
import type { SubjectPath } from '@relevo/controller/claims';
import type { AlterTopicConfig } from '@relevo/controller/commands';
import { quotaKey } from '@relevo/controller/parts/security';
import type { SecurityChange } from '@relevo/controller/parts/security';

/** A change that names nothing comes from a reset that found nothing to reset, so it is about all settings. */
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

/** The principals among whose rules a revocation has searched; null: all. */
export type SearchedPrincipals = readonly (string | null)[];

/**
 * A removal lists only the entries that it has found, but must also fence those that are still on their
 * way. So it is about all rights of its principal, or about what it has searched if it has found none.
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
