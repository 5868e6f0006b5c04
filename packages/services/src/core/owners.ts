/** With whose rights a queue writes dead letters, long after their topic was set. */
import type { Actor } from '@relevo/base/rights';
import type { Access } from './access.ts';
import { actorOf, callerFor } from './caller.ts';
import type { Caller } from './caller.ts';

/** The owner of an imported setting that nobody here has confirmed. No user has its name. */
const NOBODY: Actor = { user: '', roles: [], isAdmin: false, host: '' };

/**
 * Returns the identity whose ACLs will be checked when dead letters are written. An anonymous
 * caller is recorded only while ACLs are enforced. Otherwise, turning ACLs on later would deny
 * those writes, and stop the share groups that were set up before.
 */
export const deadLetterOwner = (access: Access, caller: Caller): Actor | undefined =>
  caller.principal.kind === 'user' || access.mode === 'enforce' ? actorOf(caller) : undefined;

/**
 * Returns the owner of a dead-letter topic that `user` has set at a mirror's source; empty means
 * unknown. The source cannot vouch for roles, so the name must be enough to configure the queue here.
 */
export function importedOwner(access: Access, queue: string, user: string): Actor | undefined {
  if (user === '') return access.mode === 'enforce' ? NOBODY : undefined;
  const owner = { ...NOBODY, user };
  return access.allows(callerFor(owner), 'alterSettings', 'group', queue) ? owner : NOBODY;
}

/** Whether the owner may write to the topic now. Nothing is audited. */
export const ownerMayWrite = (access: Access, owner: Actor, topic: string): boolean =>
  owner.user === NOBODY.user
    ? access.mode !== 'enforce'
    : access.allows(callerFor(owner), 'produce', 'topic', topic);
