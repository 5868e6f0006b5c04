/**
 * Admin calls that move replicas or leadership between brokers, or check whether a broker can
 * safely stop. Any node authorizes these calls, and forwards them to the active controller.
 */
import { ApiError } from '@relevo/base/errors';
import type { ControllerAdminClient } from '@relevo/node/lifecycle/admin-client';
import type { Caller } from './caller.ts';
import type { ReassignmentServiceDeps } from './reassignment-service.ts';

type Call = 'rebalance' | 'decommissionBroker' | 'planDecommission' | 'degradeBroker' | 'canStop';
type RequestOf<One extends Call> = Parameters<ControllerAdminClient[One]>[0];
type AnswerOf<One extends Call> = ReturnType<ControllerAdminClient[One]>;

export class BalancingService {
  readonly #deps: ReassignmentServiceDeps;

  constructor(deps: ReassignmentServiceDeps) {
    this.#deps = deps;
  }

  async rebalance(caller: Caller, request: RequestOf<'rebalance'>): AnswerOf<'rebalance'> {
    const changes = request.execute || request.cancel;
    this.#deps.access.check(caller, changes ? 'alterCluster' : 'describeCluster', 'cluster');
    const plan = this.#deps.controller.for(caller).rebalance(request);
    return changes ? this.#deps.access.audited(caller, 'rebalance', request, plan) : plan;
  }

  async decommission(
    caller: Caller,
    request: RequestOf<'decommissionBroker'>,
  ): AnswerOf<'decommissionBroker'> {
    this.#deps.access.check(caller, 'alterCluster', 'cluster');
    checkId(request.brokerId);
    return this.#deps.access.audited(
      caller,
      'decommissionBroker',
      request,
      this.#deps.controller.for(caller).decommissionBroker(request),
    );
  }

  async planDecommission(
    caller: Caller,
    request: RequestOf<'planDecommission'>,
  ): AnswerOf<'planDecommission'> {
    const { access, freshness, controller } = this.#deps;
    access.check(caller, 'alterCluster', 'cluster');
    checkId(request.brokerId);
    await freshness.untilCurrent();
    return controller.planDecommission(request);
  }

  async degrade(caller: Caller, request: RequestOf<'degradeBroker'>): AnswerOf<'degradeBroker'> {
    const { access, freshness, controller } = this.#deps;
    access.check(caller, 'alterCluster', 'cluster');
    checkId(request.brokerId);
    await freshness.untilCurrent();
    const done = controller.for(caller).degradeBroker(request);
    return access.audited(caller, 'degradeBroker', request, done);
  }

  async canStop(caller: Caller, request: RequestOf<'canStop'>): AnswerOf<'canStop'> {
    this.#deps.access.check(caller, 'describeCluster', 'cluster');
    checkId(request.brokerId);
    return this.#deps.controller.canStop(request);
  }
}

function checkId(id: number): void {
  if (id < 0) throw new ApiError('INVALID_REQUEST', `${id} is not a broker id`);
}
