/**
 * The one place that decides whether a caller may do something. Services ask before they look at
 * any state, so a refusal does not tell whether the resource exists. Answers are per resource,
 * because a request can be allowed for one topic and refused for another. They are synchronous, so
 * a produced batch needs no promise.
 */
import { assert } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { Caller } from './caller.ts';
import { OPERATIONS } from './operations.ts';
import type { Action, Operation, ResourceType, Row } from './operations.ts';

export interface Authorizer {
  /** The name of the cluster is empty. */
  allows(caller: Caller, action: Action, type: ResourceType, name: string): boolean;
}

export class Access {
  readonly #authorizer: Authorizer | undefined;

  /** Without an authorizer, everything is allowed. */
  constructor(authorizer?: Authorizer) {
    this.#authorizer = authorizer;
  }

  /** For listings, which leave out what the caller may not see. */
  allows(caller: Caller, operation: Operation, type: ResourceType, name = ''): boolean {
    return this.#authorizer?.allows(caller, actionOf(operation, type), type, name) ?? true;
  }

  /** For requests with an outcome per resource. Undefined: it is allowed. */
  refusal(
    caller: Caller,
    operation: Operation,
    type: ResourceType,
    name = '',
  ): ApiError | undefined {
    if (this.allows(caller, operation, type, name)) return undefined;
    const resource = type === 'cluster' ? 'the cluster' : `${type} ${JSON.stringify(name)}`;
    const message = `${operation} needs the right "${actionOf(operation, type)}" on ${resource}: ask an operator for it`;
    return new ApiError(REFUSALS[type], message);
  }

  /** For requests that fail as a whole. Throws the refusal. */
  check(caller: Caller, operation: Operation, type: ResourceType, name = ''): void {
    const refusal = this.refusal(caller, operation, type, name);
    if (refusal !== undefined) throw refusal;
  }
}

const REFUSALS: Readonly<Record<ResourceType, ErrorCode>> = {
  cluster: 'CLUSTER_AUTHORIZATION_FAILED',
  transactionalId: 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED',
  group: 'GROUP_AUTHORIZATION_FAILED',
  topic: 'TOPIC_AUTHORIZATION_FAILED',
};

function actionOf(operation: Operation, type: ResourceType): Action {
  const row: Row = OPERATIONS[operation];
  const action = row[type];
  assert(action !== undefined, 'the row of an operation names each of its resources');
  return action;
}
