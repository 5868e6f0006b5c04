/** The calls that carry the steps of many keyed sends at once. `keyed_sends.proto` describes their fields. */
import { KeyedSendsService } from '@relevo/rpc/gen/cluster/keyed-sends';
import type {
  AppendRunRequest,
  AppendRunResponse,
  PlanSwap,
  RunAnswer,
  RunAppended,
  SwapPlansRequest,
  SwapPlansResponse,
} from '@relevo/rpc/gen/cluster/keyed-sends';
import type { BrokerCall, BrokerCalls, BrokerCallOptions } from './broker-calls.ts';

export type {
  AppendRunRequest,
  AppendRunResponse,
  PlanSwap,
  RunAnswer,
  RunAppended,
  SwapPlansRequest,
  SwapPlansResponse,
};

export type SwapKeyedSendPlansCall = BrokerCall<SwapPlansRequest, SwapPlansResponse>;
export type KeyedSendAppendRunCall = BrokerCall<AppendRunRequest, AppendRunResponse>;

export const defineSwapKeyedSendPlans = (
  brokerCalls: BrokerCalls,
  serve: (request: SwapPlansRequest) => Promise<SwapPlansResponse>,
): SwapKeyedSendPlansCall => brokerCalls.defineLinked(KeyedSendsService.swap, serve);

export const defineKeyedSendAppendRun = (
  brokerCalls: BrokerCalls,
  serve: (request: AppendRunRequest) => Promise<AppendRunResponse>,
  attach: BrokerCallOptions<AppendRunRequest, AppendRunResponse>['attach'],
): KeyedSendAppendRunCall => brokerCalls.defineLinked(KeyedSendsService.append, serve, attach);
