/** Describes and changes users, rights and quotas. */
import type { Clock, Cryptography, Random } from '@relevo/base/ports';
import type { DeadLetterRight, Right } from '@relevo/base/rights';
import {
  SCRAM_ITERATIONS_MIN,
  SCRAM_SALT_BYTES,
  SCRAM_MECHANISMS,
  scramHashNameOf,
} from '@relevo/base/scram';
import { shareSettingsOf } from '@relevo/controller/settings/group-config';
import type { ClusterImage } from '@relevo/controller/image';
import type { UnbrandedFields } from '@relevo/controller/parts/part';
import { parseAclActionAndResource } from '@relevo/controller/parts/security';
import type { SecurityChange, SecurityState } from '@relevo/controller/parts/security';
import { validateMetadataRecord } from '@relevo/controller/records';
import {
  checkSecurityFeatureLevel,
  checkUsersAreNew,
} from '@relevo/controller/cluster/security-commands';
import type { AclMode } from '@relevo/node/config/security-config';
import type {
  ControllerAdminClient,
  SecurityChangeOptions,
} from '@relevo/node/lifecycle/admin-client';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { AccessControl } from '../core/access.ts';
import { canonicalHost, userNameOfPrincipal } from '../core/caller.ts';
import type { Caller } from '../core/caller.ts';
import { deadLetterPrincipalMayWrite } from '../core/owners.ts';
import { checkRequestEntryCount } from '../core/request-limits.ts';
import type { AclAuthorizer, AclVerdict } from './acl-authorizer.ts';
import { logOutRecords } from './log-outs.ts';
import { toBase64 } from './passwords.ts';
import type { PasswordVerifier } from './passwords.ts';
import type { AuthenticatedLogin } from './revocable-auth-session-tracker.ts';
import {
  checkUserIsEditable,
  parseOrInvalidRequest,
  buildPasswordMetadataRecord,
  securityRemovalRecordOf,
} from './security-records.ts';

export type SecurityStateKey = keyof SecurityState;

/** Limit for the changes of users, ACLs and quotas in one request, as in Kafka. */
export const SECURITY_CHANGES_MAX = 10_000;
const CHANGES_PER_EVENT = 50;

export interface PermissionQuery {
  /** The user whose rights are checked, or empty for the caller. */
  readonly user: string;
  readonly roles: readonly string[];
  readonly host: string;
  readonly rights: readonly UnbrandedFields<Right>[];
}

export interface SecurityAdminDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly cryptography: Cryptography;
  readonly access: AccessControl;
  readonly authorizer: AclAuthorizer;
  readonly passwords: PasswordVerifier;
  readonly image: () => ClusterImage;
  readonly controller: Pick<ControllerAdminClient, 'alterSecurity' | 'for'>;
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
}

export class SecurityAdmin {
  readonly #deps: SecurityAdminDeps;

  constructor(deps: SecurityAdminDeps) {
    this.#deps = deps;
  }

  get mode(): AclMode {
    return this.#deps.access.mode;
  }

  /** Returns the cluster's credentials, ACLs, role members or quotas. Never send a credential's keys to a client. */
  async describe<Asked extends SecurityStateKey>(
    caller: Caller,
    part: Asked,
  ): Promise<SecurityState[Asked]> {
    const { access, freshness, image } = this.#deps;
    access.check(caller, part === 'quotas' ? 'describeQuotas' : 'describeRights', 'cluster');
    await freshness.untilCurrent();
    return image()[part];
  }

  /**
   * Atomically applies the changes of users, ACLs or quotas that `decide` returns. `parts` must
   * list the kinds of data that change, and is used for authorization. `changeId` identifies the
   * request across a client's retries, and may be empty.
   */
  async alter(
    caller: Caller,
    parts: readonly SecurityStateKey[],
    decide: (state: SecurityState) => readonly SecurityChange[],
    changeId = '',
    { searched = [null], createOnly = false }: SecurityChangeOptions = {},
  ): Promise<void> {
    const { access, freshness, image, controller, random } = this.#deps;
    for (const part of parts)
      access.check(caller, part === 'quotas' ? 'alterQuotas' : 'alterRights', 'cluster');
    await freshness.untilCurrent();
    const records = decide(image());
    checkSecurityFeatureLevel(image(), records);
    // The controller decides a race. During an upgrade, it may not know `createOnly` yet.
    if (createOnly && !image().appliedChanges.includes(changeId))
      checkUsersAreNew(image(), records);
    checkRequestEntryCount(
      'changes',
      records.filter(({ kind }) => kind !== 'userDeletion').length,
      SECURITY_CHANGES_MAX,
    );
    // Whether this request must make older requests for the same principals fail if they are still
    // in flight. That applies even to an ACL deletion that matches nothing, because a delayed
    // request could otherwise create the ACL afterwards.
    const claims =
      records.length > 0 || (searched.length > 0 && access.hasClusterRight(caller, 'alterRights'));
    // If nothing changes, skip the controller, unless this may be a retry (it has a `changeId`). A
    // retry must still wait there until all brokers have applied the first attempt's change.
    if (!claims && changeId === '') return;
    const id = changeId || toBase64(random.bytes(16));
    const outcome = (claims ? controller.for(caller) : controller).alterSecurity(id, records, {
      searched,
      createOnly,
    });
    for (let at = 0; at < records.length; at += CHANGES_PER_EVENT) {
      void access.audited(
        caller,
        'alterSecurity',
        records.slice(at, at + CHANGES_PER_EVENT).map(withoutKeys),
        outcome,
      );
    }
    await outcome;
  }

  /**
   * Sets a user's password for all SCRAM mechanisms, for clients that send it without hashing it.
   */
  async setPassword(
    caller: Caller,
    user: string,
    password: string,
    options: SecurityChangeOptions = {},
  ): Promise<void> {
    const { access, cryptography, passwords, random } = this.#deps;
    access.check(caller, 'alterRights', 'cluster');
    const records: SecurityChange[] = [];
    for (const mechanism of SCRAM_MECHANISMS) {
      const salt = random.bytes(SCRAM_SALT_BYTES);
      const saltedPassword = await cryptography.pbkdf2(
        scramHashNameOf(mechanism),
        password,
        salt,
        SCRAM_ITERATIONS_MIN,
      );
      records.push(
        buildPasswordMetadataRecord(passwords, {
          user,
          mechanism,
          iterations: SCRAM_ITERATIONS_MIN,
          salt,
          saltedPassword,
        }),
      );
    }
    await this.alter(caller, ['credentials'], () => records, '', options);
  }

  /** Ends the token of the caller's login on all live brokers. It needs no right. */
  async logOut(caller: Caller, login: AuthenticatedLogin): Promise<void> {
    const { access, clock, controller, freshness, image } = this.#deps;
    await freshness.untilCurrent();
    const records = logOutRecords(image(), login, clock);
    checkSecurityFeatureLevel(image(), records);
    await access.audited(caller, 'logOut', {}, controller.alterSecurity('', records));
  }

  /**
   * Returns the metadata records that delete the users with their passwords, roles, quotas and
   * allow ACLs. Deny ACLs are kept, because a client may still log in under that name with a
   * certificate or token.
   */
  deletionOf(
    users: readonly string[],
    { credentials, roleMembers, acls, quotas }: SecurityState,
  ): SecurityChange[] {
    for (const user of users) checkUserIsEditable(this.#deps.passwords, user);
    const principals = new Set(users.map((user) => `User:${user}`));
    const removals = [
      ...[...credentials.values(), ...roleMembers.values(), ...quotas.values()].filter(
        ({ user }) => user !== undefined && principals.has(`User:${user}`),
      ),
      ...[...acls.values()].filter(({ principal, deny }) => !deny && principals.has(principal)),
    ].map(securityRemovalRecordOf);
    const deletions = users.map((user) => ({ kind: 'userDeletion', user, epoch: 0 }) as const);
    return [...removals, ...deletions.filter((one) => validateMetadataRecord(one) === undefined)];
  }

  /**
   * A queue (share group) writes to its dead-letter topic on behalf of a user. Lists for each such
   * queue whether that user may produce to the topic, sorted by queue.
   */
  async deadLetterRights(caller: Caller): Promise<DeadLetterRight[]> {
    const { access, freshness, image } = this.#deps;
    access.check(caller, 'describeRights', 'cluster');
    await freshness.untilCurrent();
    return [...image().groupSettings.keys()].toSorted().flatMap((queue) => {
      const topic = shareSettingsOf(image(), queue).deadLetterTopic;
      if (topic === '') return [];
      const owner = image().deadLetterOwners.get(queue);
      const allowed = !owner || deadLetterPrincipalMayWrite(access, owner, topic);
      return { queue, topic, user: owner?.user ?? '', allowed };
    });
  }

  /**
   * Tells whether a user has the given rights. It looks only at ACLs, so it does not reveal which
   * topics or groups exist.
   */
  async check(
    caller: Caller,
    { user, roles, host, rights }: PermissionQuery,
  ): Promise<{ readonly user: string; readonly verdicts: AclVerdict[] }> {
    const { access, authorizer, passwords, freshness } = this.#deps;
    const isOwn =
      ['', userNameOfPrincipal(caller.principal)].includes(user) &&
      roles.length === 0 &&
      host === '';
    if (!isOwn) access.check(caller, 'describeRights', 'cluster');
    checkRequestEntryCount('rights and roles', rights.length * (1 + roles.length));
    await freshness.untilCurrent();
    const name = user || userNameOfPrincipal(caller.principal);
    const other = {
      principal: { kind: 'user', name, roles, isAdmin: passwords.isAdmin(name) },
      host: canonicalHost(host),
    } as const;
    return {
      user: name,
      verdicts: rights.map((right) =>
        authorizer.verdict(
          isOwn ? caller : other,
          parseOrInvalidRequest(() => parseAclActionAndResource(right)),
        ),
      ),
    };
  }
}

function withoutKeys(record: SecurityChange): object {
  if (record.kind !== 'userCredential') return record;
  const { kind, user, mechanism, removed } = record;
  return { kind, user, mechanism, removed };
}
