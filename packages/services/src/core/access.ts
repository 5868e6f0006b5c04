/**
 * Authorizes all client operations, synchronously and one resource at a time. Services call it
 * before they look a resource up, so that a denial does not reveal whether the resource exists.
 *
 * Use `check` or `refusal` for a resource that the client has named. They write a missing
 * permission to the audit log, even with `acl.mode=learn`, which denies nothing. Use `allows` to
 * filter a listing: it audits nothing, and so cannot flood the audit log.
 */
import { assert } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { ANONYMOUS_PRINCIPAL } from '@relevo/base/ports';
import type { Counter, Principal } from '@relevo/base/ports';
import { ACL_CLUSTER_RESOURCE_NAME } from '@relevo/base/rights';
import type { AclAction, ResourceType } from '@relevo/base/rights';
import { EMPTY_IMAGE, type ClusterImage, type LiveTopic } from '@relevo/controller/image';
import type { QuotaName } from '@relevo/controller/parts/security';
import { topicNamed } from '@relevo/controller/refusals';
import type { AuditEvent } from '@relevo/domain/audit-event';
import type { AclMode } from '@relevo/node/config/security-config';
import type { Caller } from './caller.ts';
import { ACL_ACTIONS_BY_OPERATION } from './operations.ts';
import type { AclGuardedOperation, RequiredAclActions } from './operations.ts';

export interface Authorizer {
  /** Whether the caller may do the action on the named resource. For the type `cluster`, `name` is ''. */
  allows(caller: Caller, action: AclAction, type: ResourceType, name: string): boolean;
  /**
   * Whether the action is allowed on at least one resource of this type. If an authorizer lacks
   * this method, `allows` is called with an empty resource name instead.
   */
  allowsSome?(caller: Caller, action: AclAction, type: ResourceType): boolean;
  /**
   * Whether the action is allowed on these MQTT messages. If an authorizer lacks this method, the
   * action is checked against the topic that stores the messages.
   */
  allowsMqtt?(caller: Caller, action: AclAction, messages: MqttAclResource): boolean;
}

/**
 * The MQTT messages that an authorization check is about: those stored in `topic` whose MQTT topic
 * names match `filter`, which may be a plain name. `extent` says whether the right is needed on all
 * of them, or only on some.
 */
export interface MqttAclResource {
  readonly filter: string;
  readonly topic: string;
  readonly extent: 'all' | 'some';
}

export interface AccessControlDeps {
  readonly mode: () => AclMode;
  readonly audit: {
    record(kind: 'denied' | 'wouldDeny', caller: Caller, facts: Partial<AuditEvent>): void;
    change(caller: Caller, operation: string, details: object, outcome: Promise<unknown>): void;
  };
  readonly quotas: {
    charge(caller: Caller, name: QuotaName, amount: number): number;
    delayMs(caller: Caller, name: QuotaName, maxMs: number): number;
  };
  readonly denials: Counter;
}

type Demand = readonly [
  caller: Caller,
  operation: AclGuardedOperation,
  type: ResourceType,
  name: string,
];

interface Watched {
  readonly reads: Map<string, Demand>;
  readonly onLost: (refusal: ApiError) => void;
}

/**
 * The broker remembers up to this many resources that a client's session has read, and ends the
 * session if an ACL change revokes one. For further resources, only the next read is refused.
 */
const READS_MAX = 10_000;

/**
 * A caller that passes every ACL check. The broker uses it for work that it has already authorized,
 * such as one fetch on behalf of many clients. It is compared with `===`, so no client can pose as
 * it.
 */
export const INTERNAL_CALLER: Caller = {
  principal: ANONYMOUS_PRINCIPAL,
  listener: '',
  address: '',
  clientId: '',
  protocol: 'cluster',
};

export class AccessControl {
  readonly #authorizer: Authorizer | undefined;
  readonly #deps: AccessControlDeps | undefined;
  readonly #watchedReads = new Map<Principal, Watched>();
  readonly #listeners: (() => void)[] = [];

  /** Without an `authorizer`, everything is allowed. Without `deps`, nothing is written to the audit log. */
  constructor(authorizer?: Authorizer, deps?: AccessControlDeps) {
    this.#authorizer = authorizer;
    this.#deps = deps;
  }

  get mode(): AclMode {
    return this.#deps?.mode() ?? (this.#authorizer === undefined ? 'off' : 'enforce');
  }

  /** Whether the caller is exempt from ACLs: they are off, or the caller is the cluster itself. */
  isOpen(caller: Caller): boolean {
    return caller === INTERNAL_CALLER || this.mode === 'off';
  }

  hasRight(caller: Caller, action: AclAction, type: ResourceType, name: string): boolean {
    return this.mode === 'learn' || this.#hasPermission(caller, action, type, name);
  }

  /**
   * Whether a cluster-level ACL allows the operation, so that no topic or group ACL is needed. It
   * gives the true answer even with `acl.mode=learn`, which logs missing ACLs instead of denying
   * access. That way the topic or group is checked next, and its missing ACL is logged.
   */
  hasClusterRight(caller: Caller, operation: AclGuardedOperation): boolean {
    return this.#hasPermission(caller, actionOf(operation, 'cluster'), 'cluster', '');
  }

  /** Whether the caller may do the operation on at least one resource of this type. */
  allowsSome(caller: Caller, operation: AclGuardedOperation, type: ResourceType): boolean {
    return (
      this.allows(caller, operation, type) ||
      this.#authorizer?.allowsSome?.(caller, actionOf(operation, type), type) === true
    );
  }

  /**
   * Whether the caller may do the operation. Nothing is audited, so this suits listings, which
   * leave out what the caller may not see.
   */
  allows(caller: Caller, operation: AclGuardedOperation, type: ResourceType, name = ''): boolean {
    return this.hasRight(caller, actionOf(operation, type), type, name);
  }

  /**
   * Returns the authorization error for one resource, or undefined if the operation is allowed. For
   * requests that have an outcome per resource.
   */
  refusal(
    caller: Caller,
    operation: AclGuardedOperation,
    type: ResourceType,
    name = '',
  ): ApiError | undefined {
    if (this.isOpen(caller)) return undefined;
    const action = actionOf(operation, type);
    if (!this.#hasPermission(caller, action, type, name)) {
      const refusal = this.auditDenial(caller, operation, type, name);
      if (refusal !== undefined) return refusal;
    }
    const reads = action === 'read' ? this.#watchedReads.get(caller.principal)?.reads : undefined;
    if (reads !== undefined && reads.size < READS_MAX)
      reads.set(type + name, [caller, operation, type, name]);
    return undefined;
  }

  /**
   * Whether the ACLs allow the operation on these MQTT messages. Returns false for a missing right
   * even in the ACL mode `learn`, which otherwise only records denials.
   */
  hasMqttRight(
    caller: Caller,
    operation: 'publish' | 'subscribe',
    messages: MqttAclResource,
  ): boolean {
    if (this.isOpen(caller)) return true;
    const action = actionOf(operation, 'mqttTopic');
    return (
      this.#authorizer?.allowsMqtt?.(caller, action, messages) ??
      this.#hasPermission(caller, action, 'topic', messages.topic)
    );
  }

  /**
   * Records in the audit log that the caller lacks a right. Returns the authorization error, or
   * undefined in the ACL mode `learn`, which records but does not deny.
   */
  auditDenial(
    caller: Caller,
    operation: AclGuardedOperation,
    type: ResourceType,
    name: string,
  ): ApiError | undefined {
    const isDenied = this.mode === 'enforce';
    const action = actionOf(operation, type);
    const right = { action, type, name: type === 'cluster' ? ACL_CLUSTER_RESOURCE_NAME : name };
    this.#deps?.audit.record(isDenied ? 'denied' : 'wouldDeny', caller, { operation, right });
    if (!isDenied) return undefined;
    this.#deps?.denials.add(1);
    return authorizationError(operation, type, name);
  }

  /** Throws an authorization error unless the caller may do the operation on the resource. */
  check(caller: Caller, operation: AclGuardedOperation, type: ResourceType, name = ''): void {
    const refusal = this.refusal(caller, operation, type, name);
    if (refusal !== undefined) throw refusal;
  }

  /** Records an administrative change in the audit log, unless it is a dry run. Returns `outcome`. */
  audited<Answer>(
    caller: Caller,
    change: string,
    details: object,
    outcome: Promise<Answer>,
  ): Promise<Answer> {
    if (!('validateOnly' in details && details.validateOnly === true))
      this.#deps?.audit.change(caller, change, details, outcome);
    return outcome;
  }

  /**
   * Checks the quota for creating and deleting partitions (KIP-599), and throws
   * THROTTLING_QUOTA_EXCEEDED while it is used up. Once the change is made, call the returned
   * function with the number of partitions.
   */
  beginMutation(caller: Caller): (partitions: number) => void {
    const quotas = this.#deps?.quotas;
    if (caller.waitsForQuota !== true) quotas?.delayMs(caller, 'controller_mutation_rate', 0);
    return (partitions) => void quotas?.charge(caller, 'controller_mutation_rate', partitions);
  }

  /**
   * Calls `onLost` if a client loses read access to a resource that its session has read. All
   * requests of the session must use this same `principal` object. Returns a function that stops
   * watching.
   */
  watch(principal: Principal, onLost: Watched['onLost']): () => void {
    this.#watchedReads.set(principal, { reads: new Map(), onLost });
    return () => this.#watchedReads.delete(principal);
  }

  /**
   * Re-authorizes the reads that a client's session has made so far. If one is no longer allowed,
   * calls the `onLost` callback that was registered for the session with `watch`.
   */
  review(principal: Principal): void {
    const watched = this.#watchedReads.get(principal);
    const lost = [...(watched?.reads.values() ?? [])].find((demand) => !this.allows(...demand));
    const refusal = lost && this.refusal(...lost);
    if (refusal !== undefined) watched?.onLost(refusal);
  }

  onChange(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /**
   * Re-authorizes the reads of all open client sessions, and calls the registered change callbacks.
   * Must be called whenever an authorization decision may have changed, as after an ACL change.
   */
  rulesChanged(): void {
    for (const principal of this.#watchedReads.keys()) this.review(principal);
    for (const listener of this.#listeners) listener();
  }

  #hasPermission(caller: Caller, action: AclAction, type: ResourceType, name: string): boolean {
    return this.isOpen(caller) || this.#authorizer?.allows(caller, action, type, name) === true;
  }
}

export function authorizationError(
  operation: AclGuardedOperation,
  type: ResourceType,
  name: string,
): ApiError {
  const resource = type === 'cluster' ? 'the cluster' : `${type} ${JSON.stringify(name)}`;
  // InitProducerId needs IdempotentWrite on the cluster, or Write on any topic. Tell the user to
  // get Write, because a producer needs that anyway.
  const right =
    operation === 'initProducer'
      ? '"write" on a topic'
      : `"${actionOf(operation, type)}" on ${resource}`;
  const message = `${operation} needs the right ${right}: ask an operator for it`;
  return new ApiError(REFUSALS[type] ?? 'CLUSTER_AUTHORIZATION_FAILED', message);
}

export type TopicLookupDeps = {
  readonly access: AccessControl;
  readonly image: () => ClusterImage;
};

/**
 * Returns the topic with this name, or throws if there is none. The error suggests similar topic
 * names only if ACLs hide nothing from the caller.
 */
export const existingTopic = (
  { access, image }: TopicLookupDeps,
  caller: Caller,
  name: string,
): LiveTopic =>
  image().topicsByName.get(name) ?? topicNamed(access.isOpen(caller) ? image() : EMPTY_IMAGE, name);

const REFUSALS: Partial<Record<ResourceType, ErrorCode>> = {
  transactionalId: 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED',
  group: 'GROUP_AUTHORIZATION_FAILED',
  topic: 'TOPIC_AUTHORIZATION_FAILED',
  mqttTopic: 'TOPIC_AUTHORIZATION_FAILED',
  subject: 'SUBJECT_AUTHORIZATION_FAILED',
};

function actionOf(operation: AclGuardedOperation, type: ResourceType): AclAction {
  const row: RequiredAclActions = ACL_ACTIONS_BY_OPERATION[operation];
  const action = row[type];
  assert(action !== undefined, 'the row of an operation names each of its resources');
  return action;
}
