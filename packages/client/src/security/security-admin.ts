/** `admin.security`: users, rights, roles, quotas and the audit log. */
import { Buffer } from 'node:buffer';
import { aclKey } from '@relevo/base/rights';
import type { Acl, DeadLetterRight, Right } from '@relevo/base/rights';
import {
  SCRAM_ITERATIONS_MIN,
  SCRAM_SALT_BYTES,
  SCRAM_MECHANISMS,
  scramHashNameOf,
} from '@relevo/base/scram';
import type { AuditEvent } from '@relevo/domain/audit-event';
import {
  SecurityService,
  alterSecurityRequest,
  describeSecurityRequest,
} from '@relevo/rpc/gen/client/security';
import type {
  AlterSecurityRequest,
  DescribeSecurityRequest,
  DescribeSecurityResponse,
} from '@relevo/rpc/gen/client/security';
import { RelevoError } from '@relevo/client-connection/errors';
import {
  checkOptionNames,
  checkedBoolean,
  checkedArray,
  checkedString,
  checkedNumber,
} from '@relevo/client-connection/options';
import type { AdminCallOptions } from '../admin-options.ts';
import type { AdminRpcCaller } from '../admin-rpc-caller.ts';
import { readAuditLog } from './audit-log.ts';
import type { AuditLogReaderDeps, AuditQuery } from './audit-log.ts';
import { suggestAclsFromAuditLog } from './suggestions.ts';
import type { Suggestions } from './suggestions.ts';
import { ACL_TASK_NAMES, rightsForTasks } from './tasks.ts';
import type { NeededRight, RightPattern, Tasks } from './tasks.ts';

export interface Grant extends Tasks, AdminCallOptions {
  /** The user that the rules are for; `*` is everybody. Give either this or `role`. */
  readonly user?: string;
  readonly role?: string;
  /** Limits the rules to clients with this IP address, or in a subnet such as `10.0.0.0/8`. Default: any address. */
  readonly host?: string;
}

export interface RightsQuestion extends AdminCallOptions {
  /** Default: the user of this client. */
  readonly user?: string;
  /** The roles that the user's login token would carry. */
  readonly roles?: readonly string[];
  readonly host?: string;
}

export interface RightsAnswer<Asked> {
  readonly user: string;
  /** The cluster's `acl.mode`. Whatever it is, `rights` shows what the mode `enforce` would allow. */
  readonly mode: string;
  /** For each right, whether it is allowed, and the ACL rule that decides it, if there is one. */
  readonly rights: readonly (Asked & {
    readonly allowed: boolean;
    readonly rule: Acl | undefined;
  })[];
}

export interface RoleMember {
  readonly role: string;
  readonly user: string;
}

/**
 * A per-broker rate limit for a user, a client id, both, or an IP address. An empty name, as in
 * `user: ''`, sets the default for all that have no quota of their own.
 */
export interface Quota {
  readonly user?: string | undefined;
  readonly clientId?: string | undefined;
  readonly ip?: string | undefined;
  readonly name:
    | 'producer_byte_rate'
    | 'consumer_byte_rate'
    | 'controller_mutation_rate'
    | 'connection_creation_rate'
    | 'request_percentage';
  /** The allowed amount per second. Null removes the quota. */
  readonly rate: number | null;
}

const CALL = { timeoutMs: true, signal: true } as const;
const QUESTION = { user: true, roles: true, host: true, ...CALL } as const;

/** Manages users, ACLs, roles and quotas. A change resolves once all live brokers have applied it. */
export class SecurityAdmin {
  readonly #calls: AdminRpcCaller;
  readonly #records: AuditLogReaderDeps;

  /** Created by `Admin`. */
  constructor(calls: AdminRpcCaller, records: AuditLogReaderDeps) {
    this.#records = records;
    this.#calls = calls;
  }

  /** The users with a password in the cluster, sorted. */
  async users(
    options: AdminCallOptions = {},
  ): Promise<{ readonly user: string; readonly mechanisms: readonly string[] }[]> {
    const users = new Map<string, string[]>();
    for (const { user, mechanism } of (await this.#describe('users', options)).passwords)
      users.set(user, [...(users.get(user) ?? []), mechanism]);
    return [...users]
      .map(([user, mechanisms]) => ({ user, mechanisms }))
      .toSorted((a, b) => (a.user < b.user ? -1 : 1));
  }

  /** Creates a user. It rejects with DUPLICATE_RESOURCE if the user exists. Only hashes are sent. */
  async createUser(
    options: { readonly user: string; readonly password: string } & AdminCallOptions,
  ): Promise<void> {
    const setPasswords = await this.#hashes('createUser', options);
    // A broker of 0.5 ignores `createOnly`.
    if ((await this.users(options)).some(({ user }) => user === options.user))
      throw new RelevoError('DUPLICATE_RESOURCE', `the user "${options.user}" exists already`);
    await this.#alter({ setPasswords, createOnly: true }, options);
  }

  /** Sets a user's password, whether or not it has one, and ends its sessions. Only hashes are sent. */
  async setPassword(
    options: { readonly user: string; readonly password: string } & AdminCallOptions,
  ): Promise<void> {
    await this.#alter({ setPasswords: await this.#hashes('setPassword', options) }, options);
  }

  #hashes(
    call: string,
    options: { readonly user: string; readonly password: string } & AdminCallOptions,
  ): Promise<AlterSecurityRequest['setPasswords']> {
    checkOptionNames(`call of security.${call}`, options, { user: true, password: true, ...CALL });
    const { password } = options;
    if (typeof password !== 'string' || password === '')
      throw new RelevoError('INVALID_ARGUMENT', 'password must be a non-empty string');
    const { cryptography, random } = this.#calls.ports;
    const user = checkedString('user', options.user);
    const hashes = SCRAM_MECHANISMS.map(async (mechanism) => {
      const [salt, iterations] = [random.bytes(SCRAM_SALT_BYTES), SCRAM_ITERATIONS_MIN];
      return {
        user,
        mechanism,
        salt,
        iterations,
        saltedPassword: await cryptography.pbkdf2(
          scramHashNameOf(mechanism),
          password,
          salt,
          iterations,
        ),
      };
    });
    return Promise.all(hashes);
  }

  /** Removes a user's password, role memberships, quotas and MQTT sessions, and the rules that allow it something. */
  async deleteUser(options: { readonly user: string } & AdminCallOptions): Promise<void> {
    checkOptionNames('call of security.deleteUser', options, { user: true, ...CALL });
    await this.#alter({ deleteUsers: [checkedString('user', options.user)] }, options);
  }

  /** Adds the ACL rules needed for the activities in `grant`, such as `produce` or `consume`, and returns them. */
  allow(grant: Grant): Promise<Acl[]> {
    return this.#add(grant, false);
  }

  /** Adds ACL rules that deny the activities in `grant`, such as `produce`. They override any allow rule. */
  deny(grant: Grant): Promise<Acl[]> {
    return this.#add(grant, true);
  }

  /** Undoes `allow`, or with `denial` undoes `deny`. Returns the rules that it has removed. */
  async revoke({
    denial = false,
    ...grant
  }: Grant & { readonly denial?: boolean }): Promise<Acl[]> {
    const wanted = new Set(rulesOf(grant, checkedBoolean('denial', denial)).map(aclKey));
    const removeAcls = (await this.acls(grant)).filter((acl) => wanted.has(aclKey(acl)));
    await this.#alter({ removeAcls }, grant);
    return removeAcls;
  }

  async acls(options: AdminCallOptions = {}): Promise<readonly Acl[]> {
    // The cast is safe, because brokers store only ACLs with valid actions and resource types.
    return (await this.#describe('acls', options)).acls as readonly Acl[];
  }

  /** Adds and removes up to 10,000 ACL rules, atomically. */
  async alterAcls(
    options: { readonly add?: readonly Acl[]; readonly remove?: readonly Acl[] } & AdminCallOptions,
  ): Promise<void> {
    checkOptionNames('call of security.alterAcls', options, { add: true, remove: true, ...CALL });
    const { add = [], remove = [] } = options;
    await this.#alter(
      {
        addAcls: checkedArray('add', add).map(checkedAcl),
        removeAcls: checkedArray('remove', remove).map(checkedAcl),
      },
      options,
    );
  }

  /**
   * Checks if a user has each right needed to `produce`, `consume` and so on. For a pattern such as
   * `orders.*`, it tests only one matching name.
   */
  async why(options: RightsQuestion & Tasks): Promise<RightsAnswer<NeededRight>> {
    checkOptionNames('call of security.why', options, { ...ACL_TASK_NAMES, ...QUESTION });
    const needed = rightsForTasks(options);
    // The rights `read` and `write` imply `describe`, but a deny rule can still take it away. So
    // check `describe` too, and report it only in that case.
    const implied = needed.filter(
      ({ task, action }) => task !== 'rights' && (action === 'read' || action === 'write'),
    );
    const answer = await this.#check<NeededRight>(options, [
      ...needed,
      ...implied.map((right) => ({ ...right, action: 'describe' as const })),
    ]);
    return {
      ...answer,
      rights: answer.rights.filter(({ rule }, at) => at < needed.length || rule?.deny === true),
    };
  }

  /** Tells whether a user has each of the given rights, and which rule decides it. */
  async check(
    options: RightsQuestion & { readonly rights: readonly Right[] },
  ): Promise<RightsAnswer<Right>> {
    checkOptionNames('call of security.check', options, { rights: true, ...QUESTION });
    return this.#check(options, checkedArray('rights', options.rights));
  }

  /** The queues that have a dead-letter topic, sorted, and whether they may write to it. */
  async deadLetterRights(options: AdminCallOptions = {}): Promise<readonly DeadLetterRight[]> {
    checkOptionNames('call of security.deadLetterRights', options, CALL);
    const what = 'listing the rights of queues';
    return (await this.#calls.read(SecurityService.listDeadLetterRights, {}, what, options)).queues;
  }

  /** Lists the members of all roles. A role needs no creation: it consists of its rules and its members. */
  async members(options: AdminCallOptions = {}): Promise<readonly RoleMember[]> {
    return (await this.#describe('roles', options)).members;
  }

  async alterRole(
    options: {
      readonly role: string;
      readonly add?: readonly string[];
      readonly remove?: readonly string[];
    } & AdminCallOptions,
  ): Promise<void> {
    checkOptionNames('call of security.alterRole', options, {
      role: true,
      add: true,
      remove: true,
      ...CALL,
    });
    const role = checkedString('role', options.role);
    if (checkedArray('add', options.add ?? []).includes('*'))
      throw new RelevoError(
        'INVALID_ARGUMENT',
        'a role cannot have everybody as a member: give its rights to the user * instead',
      );
    const members = (name: 'add' | 'remove'): RoleMember[] =>
      checkedArray(name, options[name] ?? []).map((user) => ({
        role,
        user: checkedString('a user', user),
      }));
    await this.#alter({ addMembers: members('add'), removeMembers: members('remove') }, options);
  }

  /** Removes the members and the rules of a role, and returns them. */
  async deleteRole(
    options: { readonly role: string } & AdminCallOptions,
  ): Promise<{ readonly members: RoleMember[]; readonly rules: Acl[] }> {
    checkOptionNames('call of security.deleteRole', options, { role: true, ...CALL });
    const role = checkedString('role', options.role);
    const members = (await this.members(options)).filter((member) => member.role === role);
    const rules = (await this.acls(options)).filter(
      ({ principal }) => principal === `Role:${role}`,
    );
    await this.#alter({ removeMembers: members, removeAcls: rules }, options);
    return { members, rules };
  }

  async quotas(options: AdminCallOptions = {}): Promise<Quota[]> {
    return (await this.#describe('quotas', options)).quotas.map(
      (quota) => ({ ...quota, rate: Number(quota.rate) }) as Quota,
    );
  }

  async setQuotas(
    options: { readonly quotas: readonly Quota[] } & AdminCallOptions,
  ): Promise<void> {
    checkOptionNames('call of security.setQuotas', options, { quotas: true, ...CALL });
    const setQuotas = checkedArray('quotas', options.quotas).map((quota) => {
      checkOptionNames('quota', quota, {
        user: true,
        clientId: true,
        ip: true,
        name: true,
        rate: true,
      });
      const [user, clientId, ip] = (['user', 'clientId', 'ip'] as const).map(
        (key) => quota[key] && checkedString(key, quota[key]),
      );
      const rate =
        quota.rate === null
          ? undefined
          : String(checkedNumber('rate', quota.rate, 0.001, Number.MAX_SAFE_INTEGER));
      return { user, clientId, ip, name: checkedString('name', quota.name), rate };
    });
    await this.#alter({ setQuotas }, options);
  }

  /** The events of the audit log, in the order in which they were stored, without repeats. Needs the right to read `__relevo_audit`. */
  audit(query: AuditQuery = {}): AsyncGenerator<AuditEvent, void> {
    return readAuditLog(this.#records, query);
  }

  /** Suggests ACL rules for the requests that, according to the audit log, only `acl.mode=learn` has let through. */
  async suggest(
    options: Omit<AuditQuery, 'follow'> & { readonly user?: string } = {},
  ): Promise<Suggestions> {
    checkOptionNames('call of security.suggest', options, { user: true, fromMs: true, ...CALL });
    const { user, ...query } = options;
    return suggestAclsFromAuditLog(
      this.audit(query),
      user === undefined ? user : checkedString('user', user),
      async (use) => (await this.#check({ ...query, ...use }, use.rights)).rights,
    );
  }

  async #add(grant: Grant, deny: boolean): Promise<Acl[]> {
    const addAcls = rulesOf(grant, deny);
    await this.#alter({ addAcls }, grant);
    return addAcls;
  }

  async #check<Asked extends RightPattern>(
    options: RightsQuestion,
    asked: readonly Asked[],
  ): Promise<RightsAnswer<Asked>> {
    const { user = '', roles = [], host = '' } = options;
    const rights = asked.map((right) => ({
      ...right,
      name: checkedString('name', right.name) + (right.prefixed === true ? '*' : ''),
    }));
    const request = { user, roles: checkedArray('roles', roles), host, rights };
    const { verdicts, ...answer } = await this.#calls.read(
      SecurityService.checkRights,
      request,
      'checking rights',
      options,
    );
    return {
      ...answer,
      rights: asked.map((right, at) => ({
        ...right,
        allowed: verdicts[at]?.allowed === true,
        rule: verdicts[at]?.rule as Acl | undefined,
      })),
    };
  }

  #describe(
    part: keyof DescribeSecurityRequest,
    options: AdminCallOptions,
  ): Promise<DescribeSecurityResponse> {
    return this.#calls.read(
      SecurityService.describeSecurity,
      describeSecurityRequest({ [part]: true }),
      `listing ${part}`,
      options,
    );
  }

  async #alter(change: Partial<AlterSecurityRequest>, options: AdminCallOptions): Promise<void> {
    const changeId = Buffer.from(this.#calls.ports.random.bytes(16)).toString('hex');
    await this.#calls.call(
      SecurityService.alterSecurity,
      alterSecurityRequest({ ...change, changeId }),
      'changing users, rights or quotas',
      options,
    );
  }
}

function rulesOf(grant: Grant, deny: boolean): Acl[] {
  checkOptionNames('grant', grant, {
    user: true,
    role: true,
    host: true,
    ...ACL_TASK_NAMES,
    ...CALL,
  });
  const { user, role, host = '*' } = grant;
  if ((user === undefined) === (role === undefined))
    throw new RelevoError('INVALID_ARGUMENT', 'give either user or role');
  const principal =
    user === undefined
      ? `Role:${checkedString('role', role ?? '')}`
      : `User:${checkedString('user', user)}`;
  const rules = rightsForTasks(grant).map(({ action, type, name, prefixed }) =>
    checkedAcl({ principal, host, action, type, name, prefixed, deny }),
  );
  return [...new Map(rules.map((rule) => [aclKey(rule), rule])).values()];
}

function checkedAcl(acl: Acl): Acl {
  checkOptionNames('rule', acl, {
    principal: true,
    host: true,
    action: true,
    type: true,
    name: true,
    prefixed: true,
    deny: true,
  });
  for (const name of ['principal', 'host', 'action', 'type', 'name'] as const)
    checkedString(name, acl[name]);
  for (const name of ['prefixed', 'deny'] as const) checkedBoolean(name, acl[name]);
  return acl;
}
