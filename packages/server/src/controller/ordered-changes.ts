/**
 * Carries out an admin call once it has claimed (optimistically locked) what it changes, so that a
 * delayed call cannot take effect after a later one (K9).
 */
import { ApiError } from '@relevo/base/errors';
import { route } from '@relevo/base/ports';
import type { CallContext, Route } from '@relevo/base/ports';
import { overlaps } from '@relevo/controller/claims';
import { ControllerAdminService as methods } from '@relevo/rpc/gen/cluster/controller-admin';
import type {
  OrderedChange,
  OrderedChangeResponse,
} from '@relevo/rpc/gen/cluster/controller-admin';
import type { ControllerService } from './controller-service.ts';

/**
 * The route for admin calls that are wrapped with a claim, which is an optimistic lock. `routes`
 * has the calls that may be wrapped.
 */
export function orderedChangeRoute(
  routes: readonly Route[],
  execute: ControllerService['execute'],
): Route {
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

  return route(methods.changeInOrder, (change, context) => {
    // Wait for running admin calls that have locked the same resources. Such a call may still be
    // waiting for the planner or the quorum, and this later call must not overtake it.
    const earlier = [...running].flatMap(([done, { subjects, digest }]) =>
      digest !== change.digest && subjects.some((one) => overlaps(change.subjects, one))
        ? [done]
        : [],
    );
    const answer = Promise.allSettled(earlier).then(() => carryOut(change, context));
    running.set(answer, change);
    return answer.finally(() => running.delete(answer));
  });
}

function decoded({ method }: Route, bytes: Uint8Array): unknown {
  try {
    return method.request.decode(bytes);
  } catch (cause) {
    throw new ApiError('INVALID_REQUEST', `the request of ${method.path} is malformed`, { cause });
  }
}
