/** A simulated admin who changes users, ACLs and roles one at a time, and reports each change to the checker. */
import { defined } from '@relevo/base/assert';
import type { RpcChannel } from '@relevo/base/ports';
import { RelevoError } from '@relevo/client';
import type { SecurityAdmin } from '@relevo/client';
import { SecurityService } from '@relevo/rpc/gen/client/security';
import { REVOCATION_TEST_ROLE, PERMISSIONED_CLIENT_ACTIONS } from '../../checkers/revocations.ts';
import type {
  SimulatedAccessFact,
  AccessRevocationChecker,
  PermissionedClientAction,
} from '../../checkers/revocations.ts';
import { failOnAnomalies } from '../../cluster/run.ts';
import { SIMULATED_ADMIN_PASSWORD, LIVENESS_TIMEOUT_MS } from '../../cluster/simulated-cluster.ts';
import type { Prng } from '../../world/prng.ts';
import type { SimulatedClusterFixture } from '../rig.ts';
import { ACL_GUARDED_RESOURCE_NAME, connectSdkWithSaslLogin } from './secure-listeners.ts';

/** The timeout of admin calls is longer than all faults, so that each call's outcome is known. */
const CALL = { timeoutMs: 2 * LIVENESS_TIMEOUT_MS };

export class SecurityOperator {
  /** By user: the last password that was set. */
  readonly passwords: Map<string, string> = new Map();
  readonly #rig: SimulatedClusterFixture;
  readonly #model: AccessRevocationChecker;
  /** Functions that each resend an earlier request, as if it had been delayed until now. */
  readonly #copies: (() => Promise<unknown>)[] = [];
  #admin: SecurityAdmin | undefined;

  constructor(rig: SimulatedClusterFixture, model: AccessRevocationChecker) {
    this.#rig = rig;
    this.#model = model;
  }

  async connect(): Promise<void> {
    const ports = await this.#rig.world.boot('operator');
    const sasl = { username: 'admin', password: SIMULATED_ADMIN_PASSWORD };
    this.#admin = (
      await connectSdkWithSaslLogin(ports, sasl, (channel) => this.#captureCallsForReplay(channel))
    ).admin.security;
  }

  /** Gives the user a password and all permissions, either directly or through a role. */
  async grantAll(user: string, prng: Prng): Promise<void> {
    const has = (fact: SimulatedAccessFact): boolean => this.#model.facts.has(fact);
    if (!has(`${user} password ${this.passwords.get(user)}`)) await this.#setPassword(user);
    const name = prng.pick([user, REVOCATION_TEST_ROLE]);
    if (name === REVOCATION_TEST_ROLE && !has(`${user} member`)) await this.#setMember(user, true);
    if (PERMISSIONED_CLIENT_ACTIONS.some((task) => has(`${user} deny ${task}`)))
      await this.#setRules(user, 'deny', PERMISSIONED_CLIENT_ACTIONS, false);
    if (PERMISSIONED_CLIENT_ACTIONS.some((task) => !has(`${name} allow ${task}`)))
      await this.#setRules(name, 'allow', PERMISSIONED_CLIENT_ACTIONS, true);
  }

  /** Revokes some access of the user in a random way. Sometimes it then resends an old request, as if delayed. */
  async revoke(user: string, prng: Prng): Promise<void> {
    const tasks = [prng.pick(PERMISSIONED_CLIENT_ACTIONS)];
    await prng.pick<() => Promise<void>>([
      () => this.#setPassword(user),
      () => this.#delete(user),
      () => this.#setMember(user, false),
      () => this.#setRules(user, 'deny', tasks, true),
      () => this.#setRules(user, 'allow', tasks, false),
      () => this.#setRules(REVOCATION_TEST_ROLE, 'allow', tasks, false),
    ])();
    if (prng.chance(0.5)) void Promise.allSettled([prng.pick(this.#copies)()]);
  }

  async #setPassword(user: string): Promise<void> {
    const password = `secret-${this.#model.latest}`;
    const facts = this.#without(new RegExp(`^${user} password`));
    await this.#change([...facts, `${user} password ${password}`], (admin) =>
      admin.setPassword({ user, password, ...CALL }),
    );
    this.passwords.set(user, password);
  }

  #delete(user: string): Promise<void> {
    return this.#change(this.#without(new RegExp(`^${user} (?!deny)`)), (admin) =>
      admin.deleteUser({ user, ...CALL }),
    );
  }

  #setMember(user: string, isSet: boolean): Promise<void> {
    return this.#change(this.#with([`${user} member`], isSet), (admin) =>
      admin.alterRole({ role: REVOCATION_TEST_ROLE, [isSet ? 'add' : 'remove']: [user], ...CALL }),
    );
  }

  #setRules(
    name: string,
    rule: 'allow' | 'deny',
    tasks: readonly PermissionedClientAction[],
    isSet: boolean,
  ): Promise<void> {
    const facts = tasks.map((task): SimulatedAccessFact => `${name} ${rule} ${task}`);
    const grant = {
      [name === REVOCATION_TEST_ROLE ? 'role' : 'user']: name,
      ...Object.fromEntries(tasks.map((task) => [task, ACL_GUARDED_RESOURCE_NAME])),
      ...CALL,
    };
    return this.#change(this.#with(facts, isSet), (admin) =>
      isSet ? admin[rule](grant) : admin.revoke({ ...grant, denial: rule === 'deny' }),
    );
  }

  #with(facts: readonly SimulatedAccessFact[], isSet: boolean): SimulatedAccessFact[] {
    return [...this.#model.facts, ...facts].filter((fact) => isSet || !facts.includes(fact));
  }

  #without(pattern: RegExp): SimulatedAccessFact[] {
    return [...this.#model.facts].filter((fact) => !pattern.test(fact));
  }

  async #change(
    facts: readonly SimulatedAccessFact[],
    send: (admin: SecurityAdmin) => Promise<unknown>,
  ): Promise<void> {
    const { world, cluster } = this.#rig;
    this.#model.begin(facts, cluster.image);
    world.note(
      'admin',
      'operator',
      `version ${this.#model.latest}: ${facts.toSorted().join(', ')}`,
    );
    for (;;) {
      try {
        await send(defined(this.#admin, 'the operator is connected'));
        return failOnAnomalies(this.#model.answered(cluster.image));
      } catch (error) {
        // Retry only after a timeout in which nothing was sent, as when there is no controller.
        if (!(error instanceof RelevoError) || error.code !== 'TIMED_OUT' || error.outcomeUnknown)
          throw error;
      }
    }
  }

  #captureCallsForReplay(channel: RpcChannel): void {
    const call = channel.call.bind(channel);
    channel.call = (method, ...rest) => {
      if (method.path === SecurityService.alterSecurity.path)
        this.#copies.push(() => call(method, ...rest));
      return call(method, ...rest);
    };
  }
}
