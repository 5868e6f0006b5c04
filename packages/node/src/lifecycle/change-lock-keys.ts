/**
 * Names the keys ("subjects") on which an admin change of settings or rights takes optimistic
 * locks, so that a delayed change cannot overwrite a later change. See `controller/src/cluster/claims.ts`.
 */
import { aclKey } from '@relevo/base/rights';
import type { AdminChangeLockKey } from '@relevo/controller/cluster/claims';
import type { AlterTopicConfig } from '@relevo/controller/commands';
import { quotaKey } from '@relevo/controller/parts/security';
import type { SecurityChange } from '@relevo/controller/parts/security';

/**
 * Returns the optimistic-lock keys for changing settings, such as `['settings', 'topic', 'orders',
 * 'retention.ms']`. A change that names no setting locks all settings of its topic, group or
 * broker.
 */
export function settingLockKeys(
  owner: AdminChangeLockKey,
  { set, unset }: Pick<AlterTopicConfig, 'set' | 'unset'>,
): AdminChangeLockKey[] {
  const names = [...set.keys(), ...unset];
  return (names.length === 0 ? [owner] : names.map((name) => [...owner, name])).map((path) => [
    'settings',
    ...path,
  ]);
}

/** The principals named in the filters of a request to delete ACLs. Null stands for a filter that matches all. */
export type AclFilterPrincipals = readonly (string | null)[];

/**
 * Returns the optimistic-lock keys for changing users, ACLs or quotas. Deleting an ACL locks all
 * ACLs of its principal, so that a delayed older request cannot grant access afterwards. If a
 * deletion matched nothing, the principals in its filters (`searched`) are still locked.
 */
export const securityLockKeys = (
  records: readonly SecurityChange[],
  searched: AclFilterPrincipals,
): AdminChangeLockKey[] =>
  records.length === 0
    ? searched.map((principal) => (principal === null ? ['rights'] : ['rights', principal]))
    : records.map(pathOf);

function pathOf(record: SecurityChange): AdminChangeLockKey {
  if (record.kind === 'clientQuota') return ['quotas', quotaKey(record)];
  if (record.kind === 'endedSession') return ['sessions', record.id];
  const owner = ['rights', record.kind === 'accessRule' ? record.principal : `User:${record.user}`];
  if (record.kind === 'userDeletion' || record.removed) return owner;
  if (record.kind === 'accessRule') return [...owner, aclKey(record)];
  return [...owner, record.kind, record.kind === 'roleMember' ? record.role : record.mechanism];
}
