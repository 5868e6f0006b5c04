/**
 * The one place that decides whether a caller may do something. Services ask before they look at
 * any state, so a refusal does not tell whether the resource exists. Answers are per resource,
 * because a request can be allowed for one topic and refused for another. They are synchronous, so
 * a produced batch needs no promise.
 */
import { assert } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { ANONYMOUS } from '@relevo/base/ports';
import { EMPTY_IMAGE, type ClusterImage, type TopicImage } from '@relevo/controller/image';
import { topicNamed } from '@relevo/controller/refusals';
import type { Caller } from './caller.ts';
import { OPERATIONS } from './operations.ts';
import type { Action, Operation, ResourceType, Row } from './operations.ts';

export interface Authorizer {
  /** The name of the cluster is empty. */
  allows(caller: Caller, action: Action, type: ResourceType, name: string): boolean;
}

/**
 * The caller of work that a broker has authorized already, for any number of clients. It may do
 * everything. It is compared by identity, so no message can carry it, and doors cannot import it.
 */
export const CLUSTER: Caller = {
  principal: ANONYMOUS,
  listener: '',
  address: '',
  clientId: '',
  protocol: 'cluster',
};

export class Access {
  readonly #authorizer: Authorizer | undefined;

  /** Without an authorizer, everything is allowed. */
  constructor(authorizer?: Authorizer) {
    this.#authorizer = authorizer;
  }

  /** No rule applies to this caller. */
  isOpen(caller: Caller): boolean {
    return this.#authorizer === undefined || caller === CLUSTER;
  }

  hasRight(caller: Caller, action: Action, type: ResourceType, name: string): boolean {
    return this.isOpen(caller) || this.#authorizer?.allows(caller, action, type, name) === true;
  }

  /** For listings, which leave out what the caller may not see. */
  allows(caller: Caller, operation: Operation, type: ResourceType, name = ''): boolean {
    return this.hasRight(caller, actionOf(operation, type), type, name);
  }

  /** For requests with an outcome per resource. Undefined: it is allowed. */
  refusal(
    caller: Caller,
    operation: Operation,
    type: ResourceType,
    name = '',
  ): ApiError | undefined {
    return this.allows(caller, operation, type, name)
      ? undefined
      : refusalOf(operation, type, name);
  }

  /** For requests that fail as a whole. Throws the refusal. */
  check(caller: Caller, operation: Operation, type: ResourceType, name = ''): void {
    const refusal = this.refusal(caller, operation, type, name);
    if (refusal !== undefined) throw refusal;
  }
}

export function refusalOf(operation: Operation, type: ResourceType, name: string): ApiError {
  const resource = type === 'cluster' ? 'the cluster' : `${type} ${JSON.stringify(name)}`;
  const message = `${operation} needs the right "${actionOf(operation, type)}" on ${resource}: ask an operator for it`;
  return new ApiError(REFUSALS[type], message);
}

export type Known = { readonly access: Access; readonly image: () => ClusterImage };

/** Throws like `topicNamed`, but suggests no name that may be hidden from the caller. */
export const existingTopic = ({ access, image }: Known, caller: Caller, name: string): TopicImage =>
  image().topicsByName.get(name) ?? topicNamed(access.isOpen(caller) ? image() : EMPTY_IMAGE, name);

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
