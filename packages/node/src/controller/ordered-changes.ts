/** Runs admin calls under an optimistic lock, so that a delayed call cannot undo a later one (invariant K9). */
import { ApiError, ERROR_CODE_TABLE } from '@relevo/base/errors';
import { TOPIC_CHANGES_PER_BATCH_MAX } from '@relevo/base/limits';
import { createRpcRoute } from '@relevo/base/ports';
import type { CallContext, RpcRoute } from '@relevo/base/ports';
import { lockKeysOverlap } from '@relevo/controller/cluster/claims';
import { ControllerAdminService as methods } from '@relevo/rpc/gen/cluster/controller-admin';
import type {
  OrderedChange,
  OrderedChangeOutcome,
  OrderedChangeResponse,
} from '@relevo/rpc/gen/cluster/controller-admin';
import { isNotController } from './controller-errors.ts';
import type { ControllerService } from './controller-service.ts';

/**
 * Creates the RPC routes that take an optimistic lock (a "claim") on the resources that an admin
 * call changes, and run the call if there is no conflict. `routes` has the admin calls that may be
 * run this way.
 */
export function optimisticallyLockedAdminRpcRoutes(
  routes: readonly RpcRoute[],
  execute: ControllerService['execute'],
): RpcRoute[] {
  const running = new Map<Promise<unknown>, OrderedChange>();

  async function carryOut(
    { path, request: bytes, ...claim }: OrderedChange,
    context: CallContext,
  ): Promise<OrderedChangeResponse> {
    const inner = routes.find(({ method }) => method.path === path);
    if (inner?.kind !== 'unary') throw new ApiError('INVALID_REQUEST', 'this is no admin call');
    const request = decoded(inner, bytes);
    const claimed = await execute({ kind: 'claimChange', ...claim });
    if (claimed.conflict > 0) return { ...claimed, response: new Uint8Array() };
    const response = await inner.handler(request, context);
    return { ...claimed, response: inner.method.response.encode(response) };
  }

  function inOrder(change: OrderedChange, context: CallContext): Promise<OrderedChangeResponse> {
    // Wait for earlier admin calls that change the same resources. They may be slow, for example
    // while planning reassignments, and this call must not take effect before them.
    const earlier = [...running].flatMap(([done, { subjects, digest }]) =>
      digest !== change.digest && subjects.some((one) => lockKeysOverlap(change.subjects, one))
        ? [done]
        : [],
    );
    const answer = Promise.allSettled(earlier).then(() => carryOut(change, context));
    running.set(answer, change);
    return answer.finally(() => running.delete(answer));
  }

  return [
    createRpcRoute(methods.changeInOrder, inOrder),
    createRpcRoute(methods.changeManyInOrder, async ({ changes }, context) => {
      if (changes.length > TOPIC_CHANGES_PER_BATCH_MAX) {
        const message = `a batch has at most ${TOPIC_CHANGES_PER_BATCH_MAX} changes: use several calls`;
        throw new ApiError('INVALID_REQUEST', message);
      }
      return {
        outcomes: await Promise.all(changes.map((one) => outcomeOf(inOrder(one, context)))),
      };
    }),
  ];
}

async function outcomeOf(answer: Promise<OrderedChangeResponse>): Promise<OrderedChangeOutcome> {
  try {
    return { answer: await answer, error: 0, message: '' };
  } catch (error) {
    // NOT_CONTROLLER fails the whole batch of admin changes, so that the broker resends it to the
    // new controller.
    if (!(error instanceof ApiError) || isNotController(error)) throw error;
    return {
      answer: undefined,
      error: ERROR_CODE_TABLE[error.code].number,
      message: error.message,
    };
  }
}

function decoded({ method }: RpcRoute, bytes: Uint8Array): unknown {
  try {
    return method.request.decode(bytes);
  } catch (cause) {
    throw new ApiError('INVALID_REQUEST', `the request of ${method.path} is malformed`, { cause });
  }
}
