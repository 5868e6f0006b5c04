/** Decides which user's ACLs apply when a queue (share group) writes to its dead-letter topic. */
import type { AclCallerIdentity } from '@relevo/base/rights';
import type { AccessControl } from './access.ts';
import { auditActorOf, callerFromIdentity } from './caller.ts';
import type { Caller } from './caller.ts';

/** A user without permissions. A mirrored queue writes dead letters as this user if its owner is not trusted. */
const NOBODY: AclCallerIdentity = { user: '', roles: [], isAdmin: false, host: '' };

/**
 * Returns the user as whom a share group will write dead letters: the caller who configures the
 * dead-letter topic. Returns undefined (no ACL check) for an anonymous caller while ACLs are not
 * enforced, so that turning ACLs on later does not stop the share group.
 */
export const deadLetterWriterPrincipal = (
  access: AccessControl,
  caller: Caller,
): AclCallerIdentity | undefined =>
  caller.principal.kind === 'user' || access.mode === 'enforce' ? auditActorOf(caller) : undefined;

/**
 * Returns the user as whom a share group copied from another cluster writes its dead letters. That
 * is `user`, who configured it there, provided that `user` may configure it in this cluster too.
 * Otherwise it is a user without permissions.
 */
export function mirroredDeadLetterWriterPrincipal(
  access: AccessControl,
  queue: string,
  user: string,
): AclCallerIdentity | undefined {
  if (user === '') return access.mode === 'enforce' ? NOBODY : undefined;
  const owner = { ...NOBODY, user };
  return access.allows(callerFromIdentity(owner), 'alterSettings', 'group', queue) ? owner : NOBODY;
}

/** Whether the user who configured a dead-letter topic may write to it now. A denial is not audited. */
export const deadLetterPrincipalMayWrite = (
  access: AccessControl,
  owner: AclCallerIdentity,
  topic: string,
): boolean =>
  owner.user === NOBODY.user
    ? access.mode !== 'enforce'
    : access.allows(callerFromIdentity(owner), 'produce', 'topic', topic);
