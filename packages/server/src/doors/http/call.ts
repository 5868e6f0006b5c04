/** What the handler of a route gets, and what it must return. */
import type { IncomingHttpHeaders } from 'node:http';
import type { Ports } from '@relevo/base/ports';
import type { CheckedInput, Output, RouteName, Routes } from '@relevo/http-api/api';
import type { CompressionCodecs } from '@relevo/record/compression';
import type { NodeConfig } from '../../config/node-config.ts';
import type { Caller } from '../../services/core/caller.ts';
import type { ClusterServices } from '../../services/core/cluster-services.ts';
import type { GroupServices } from '../../services/groups/create-group-services.ts';
import type { InspectionServices } from '../../services/inspection/create-inspection.ts';
import type { FetchBudget } from '../../services/core/fetch-budget.ts';
import type { Reservation } from '../../services/core/memory-pool.ts';
import type { Produces } from '../../services/core/produces.ts';
import type { Mirrors } from '../../services/mirrors/create-mirror-services.ts';
import type { MqttServices } from '../../services/mqtt/create-mqtt.ts';
import type { QueueAdmin } from '../../services/queues/queue-admin.ts';
import type { Relay } from '../../services/relay/relay.ts';
import type { SchemaServices } from '../../services/schemas/create-schemas.ts';
import type { SecurityServices } from '../../services/security/create-security.ts';
import type { Applicant } from '../../services/security/logins.ts';
import type { Login } from '../../services/security/sessions.ts';
import type { StatelessServices } from '../../services/stateless/create-stateless.ts';
import type { TransactionAdmin } from '../../services/transactions/transaction-admin.ts';

export interface HttpDoorDeps
  extends
    Pick<Ports, 'clock' | 'timers' | 'random' | 'logger' | 'threadBudget'>,
    Omit<ClusterServices, 'component' | 'watches'>,
    GroupServices,
    InspectionServices,
    Pick<MqttServices, 'mqttClients'>,
    SchemaServices,
    SecurityServices,
    StatelessServices {
  readonly config: NodeConfig;
  readonly codecs: CompressionCodecs;
  readonly relay: Relay;
  readonly produces: Pick<Produces, 'pool'>;
  readonly mirrors: Mirrors;
  readonly fetchBudget: FetchBudget;
  readonly queues: QueueAdmin;
  readonly transactionAdmin: TransactionAdmin;
}

export interface Call {
  readonly caller: Caller;
  readonly applicant: Applicant;
  /** The client's authentication. Undefined only on a route that needs none (`isOpen`). */
  readonly login: Login | undefined;
  readonly headers: IncomingHttpHeaders;
  readonly body: Uint8Array;
  /** Aborted when the client disconnects, loses its login or a right, or the broker stops. */
  readonly signal: AbortSignal;
  /** Reserves fetch memory for the records of the response, until it is sent. */
  readonly reservation: Reservation;
}

export interface StreamEvent<Data> {
  /** The type of the server-sent event. Default: `message`. */
  readonly event?: string;
  readonly id?: string;
  /** The event's payload. Without it, the event only keeps the stream alive. */
  readonly data?: Data | Record<string, never>;
}

/** The handlers of a table of routes. */
export type Handlers<Table> = {
  readonly [Name in keyof Table & RouteName]: (
    input: CheckedInput<Name>,
    call: Call,
  ) => Routes[Name] extends { isStream: true }
    ? AsyncIterable<StreamEvent<Output<Name>>>
    : Promise<Answer<Output<Name>>>;
};

/**
 * A handler's return type. If the route's output has no fields, the handler may return anything.
 */
type Answer<Value> = string extends keyof Value ? unknown : Value;

/** The `warnings` field to spread into a response. It is left out if there are no warnings. */
export const warningsField = (warnings: readonly string[]): { warnings?: readonly string[] } =>
  warnings.length > 0 ? { warnings } : {};

export const settingsIn = (
  values: Readonly<Record<string, string | number | boolean>>,
): Map<string, string> =>
  new Map(Object.entries(values).map(([name, value]) => [name, String(value)]));
