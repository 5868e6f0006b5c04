/** Recorded requests of Kafka's protocol, and what the APIs of the Kafka door make of them. */
import type { ErrorCode } from '@relevo/base/errors';
import { CLASSIC_GROUP_HEARTBEAT_API } from '#compiled/apis/12-heartbeat';
import { KAFKA_JOIN_GROUP_API } from '#compiled/apis/11-join-group';
import { KAFKA_LEAVE_GROUP_API } from '#compiled/apis/13-leave-group';
import { KAFKA_OFFSET_COMMIT_API } from '#compiled/apis/08-offset-commit';
import { KAFKA_SYNC_GROUP_API } from '#compiled/apis/14-sync-group';
import { kafkaErrorCode } from '#compiled/error-numbers';
import type { KafkaResponseError } from '#compiled/error-numbers';
import type { GroupApi, GroupRequestContext } from '#compiled/group-api';
import type { Asked, Coordinator } from '../../coordination/test/coordinator.ts';

export interface RecordedExchange {
  readonly api: keyof typeof APIS;
  readonly version: number;
  readonly client: string;
  /** Since the start, in ms. */
  readonly askedMs: number;
  /** Missing: the client was killed before. */
  readonly answeredMs?: number;
  readonly request: { readonly memberId: string };
  readonly response?: Readonly<Record<string, unknown>>;
}

const APIS = {
  JoinGroup: KAFKA_JOIN_GROUP_API,
  SyncGroup: KAFKA_SYNC_GROUP_API,
  Heartbeat: CLASSIC_GROUP_HEARTBEAT_API,
  LeaveGroup: KAFKA_LEAVE_GROUP_API,
  OffsetCommit: KAFKA_OFFSET_COMMIT_API,
};

/** The recordings have requests of the type that each API takes. */
const apiOf = ({ api }: RecordedExchange): GroupApi<'joinGroup', unknown, unknown> =>
  APIS[api] as unknown as GroupApi<'joinGroup', unknown, unknown>;

const contextOf = (
  { version, client: clientId }: RecordedExchange,
  { topics }: Coordinator,
): GroupRequestContext => ({
  version,
  caller: { clientId, host: '127.0.0.1' },
  topics,
  newMemberId: () => '',
});

export function ask(exchange: RecordedExchange, coordinator: Coordinator): Asked {
  const { kind, callOf } = apiOf(exchange);
  return coordinator.ask(kind, callOf(exchange.request, contextOf(exchange, coordinator)));
}

/** The response with the fields that the version has, as the client reads it. */
export function responseOf(
  exchange: RecordedExchange,
  outcome: { readonly response: unknown } | { readonly refusal: { readonly code: ErrorCode } },
  coordinator: Coordinator,
): unknown {
  const { response: codec, answer, refuse } = apiOf(exchange);
  const { request, version } = exchange;
  const errorOf = (code: ErrorCode): KafkaResponseError => ({
    errorCode: kafkaErrorCode(code),
    errorMessage: '',
  });
  const response =
    'refusal' in outcome
      ? refuse(errorOf(outcome.refusal.code), request, version)
      : answer(outcome.response as never, request, contextOf(exchange, coordinator));
  return codec.decode(new Uint8Array(codec.encode(response, version)), version);
}
