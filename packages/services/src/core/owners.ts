/** Decides which user's ACLs apply when a queue (share group) writes to its dead-letter topic. */
import type { Actor } from '@relevo/base/rights';
import type { Access } from './access.ts';
import { actorOf, callerFor } from './caller.ts';
import type { Caller } from './caller.ts';

/** A placeholder user without rights, for a mirrored dead-letter setting whose author is unknown or not trusted. */
const NOBODY: Actor = { user: '', roles: [], isAdmin: false, host: '' };

/**
 * Returns the identity whose ACLs will be checked when dead letters are written. An anonymous
 * caller is recorded only while ACLs are enforced. Otherwise, turning ACLs on later would deny
 * those writes, and stop the share groups that were set up before.
 */
export const deadLetterOwner = (access: Access, caller: Caller): Actor | undefined =>
  caller.principal.kind === 'user' || access.mode === 'enforce' ? actorOf(caller) : undefined;

/**
 * A share group writes to its dead-letter topic with the ACLs of the user who configured it. For a
 * group mirrored from another cluster, this returns that `user` if the user may configure the group
 * in this cluster too, and otherwise a user without permissions.
 */
export function importedOwner(access: Access, queue: string, user: string): Actor | undefined {
  if (user === '') return access.mode === 'enforce' ? NOBODY : undefined;
  const owner = { ...NOBODY, user };
  return access.allows(callerFor(owner), 'alterSettings', 'group', queue) ? owner : NOBODY;
}

/** Whether the user who configured a dead-letter topic may write to it now. A denial is not audited. */
export const ownerMayWrite = (access: Access, owner: Actor, topic: string): boolean =>
  owner.user === NOBODY.user
    ? access.mode !== 'enforce'
    : access.allows(callerFor(owner), 'produce', 'topic', topic);
