/** What the handler of a route gets, and what it must return. */
import type { IncomingHttpHeaders } from 'node:http';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { GroupServices } from '@relevo/groups/create-group-services';
import type {
  ValidatedHttpRouteInput,
  HttpRouteOutput,
  RouteName,
  Routes,
} from '@relevo/http-api/api';
import type { MirrorAdmin } from '@relevo/mirrors/create-mirrors';
import type { MqttServices } from '@relevo/mqtt/services/create-mqtt';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { SingleJobService } from '@relevo/queues/names/job-calls';
import type { NamedJobWriter } from '@relevo/queues/names/named-job-writer';
import type { ScheduleService } from '@relevo/queues/schedules/schedules';
import type { QueueAdmin } from '@relevo/queues/services/queue-admin';
import type { CompressionCodecs } from '@relevo/record/compression';
import type { Caller } from '@relevo/services/core/caller';
import type { ClusterServices } from '@relevo/services/core/cluster-services';
import type { FetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import type { MemoryReservation } from '@relevo/services/core/memory-pool';
import type { ProduceRequestHandler } from '@relevo/services/core/produce-request-handler';
import type { ProduceConsumeProxy } from '@relevo/services/relay/produce-consume-proxy';
import type { SchemaServices } from '@relevo/services/schemas/create-schemas';
import type { SecurityServices } from '@relevo/services/security/create-security';
import type { UnauthenticatedClient } from '@relevo/services/security/authenticator';
import type { AuthenticatedLogin } from '@relevo/services/security/revocable-auth-session-tracker';
import type { TransactionAdmin } from '@relevo/transactions/services/transaction-admin';
import type { InspectionServices } from '../inspection/create-inspection.ts';
import type { HttpConsumeServices } from '../stateless/create-stateless.ts';

export interface HttpApiServerDeps
  extends
    Pick<InjectableIoPorts, 'clock' | 'timers' | 'random' | 'logger' | 'threadBudget'>,
    Omit<ClusterServices, 'component' | 'watches'>,
    GroupServices,
    InspectionServices,
    Pick<MqttServices, 'mqttClients'>,
    SchemaServices,
    SecurityServices,
    HttpConsumeServices {
  readonly config: NodeConfig;
  readonly codecs: CompressionCodecs;
  readonly relay: ProduceConsumeProxy;
  readonly produces: Pick<ProduceRequestHandler, 'pool'>;
  readonly mirrors: MirrorAdmin;
  readonly fetchBudget: FetchMemoryBudget;
  readonly schedules: ScheduleService;
  readonly queues: QueueAdmin;
  readonly jobCalls: SingleJobService;
  readonly namedSends: NamedJobWriter;
  readonly transactionAdmin: TransactionAdmin;
}

export interface HttpRequestContext {
  readonly caller: Caller;
  readonly applicant: UnauthenticatedClient;
  /** The client's authentication. Undefined only on a route that needs none (`isOpen`). */
  readonly login: AuthenticatedLogin | undefined;
  readonly headers: IncomingHttpHeaders;
  readonly body: Uint8Array;
  /** Aborted when the client disconnects, loses its login or a right, or the broker stops. */
  readonly signal: AbortSignal;
  /** Counts the response's records against the broker's memory limit for fetches, until the response is sent. */
  readonly reservation: MemoryReservation;
  /** What the request says in vain, or probably by mistake. A JSON response lists these in `warnings`. */
  readonly warnings: Set<string>;
}

export interface ServerSentStreamEvent<Data> {
  /** The type of the server-sent event. Default: `message`. */
  readonly event?: string;
  readonly id?: string;
  /** The event's payload. Without it, the event only keeps the stream alive. */
  readonly data?:
    | Data
    | (Pick<HttpRouteOutput<'readRecords'>, 'skipped'> & { readonly warnings?: readonly string[] });
}

/** An object with one handler function for each HTTP route in `Table`, keyed by the route's name. */
export type RouteHandlers<Table> = {
  readonly [Name in keyof Table & RouteName]: (
    input: ValidatedHttpRouteInput<Name>,
    call: HttpRequestContext,
  ) => Routes[Name] extends { isStream: true }
    ? AsyncIterable<ServerSentStreamEvent<HttpRouteOutput<Name>>>
    : Promise<Answer<HttpRouteOutput<Name>>>;
};

/**
 * A handler's return type. If the route's output has no fields, the handler may return anything.
 */
type Answer<Value> = string extends keyof Value ? unknown : Value;

/** The `warnings` field to spread into a response. It is left out if there are no warnings. */
export const warningsField = (warnings: readonly string[]): { warnings?: readonly string[] } =>
  warnings.length > 0 ? { warnings } : {};

export const settingValuesAsText = (
  values: Readonly<Record<string, string | number | boolean>>,
): Map<string, string> =>
  new Map(Object.entries(values).map(([name, value]) => [name, String(value)]));
