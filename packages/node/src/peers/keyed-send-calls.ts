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
import type {
  InterBrokerCall,
  InterBrokerCalls,
  InterBrokerCallOptions,
} from './inter-broker-calls.ts';

export type {
  AppendRunRequest,
  AppendRunResponse,
  PlanSwap,
  RunAnswer,
  RunAppended,
  SwapPlansRequest,
  SwapPlansResponse,
};

export type SwapKeyedSendPlansCall = InterBrokerCall<SwapPlansRequest, SwapPlansResponse>;
export type KeyedSendAppendRunCall = InterBrokerCall<AppendRunRequest, AppendRunResponse>;

export const defineSwapKeyedSendPlans = (
  brokerCalls: InterBrokerCalls,
  serve: (request: SwapPlansRequest) => Promise<SwapPlansResponse>,
): SwapKeyedSendPlansCall => brokerCalls.defineLinked(KeyedSendsService.swap, serve);

export const defineKeyedSendAppendRun = (
  brokerCalls: InterBrokerCalls,
  serve: (request: AppendRunRequest) => Promise<AppendRunResponse>,
  attach: InterBrokerCallOptions['attach'],
): KeyedSendAppendRunCall => brokerCalls.defineLinked(KeyedSendsService.append, serve, attach);
