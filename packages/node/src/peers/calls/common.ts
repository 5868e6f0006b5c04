/** Types and schemas that the inter-broker calls of several services share. */
import type { RpcKeepaliveHold, Principal } from '@relevo/base/ports';
import type { RequestArrival } from '../../lifecycle/change-order.ts';
import type { PartitionAddress, Refusal } from '@relevo/replicas/partition-io';
import {
  array,
  boolean,
  errorCodeSchema,
  number,
  object,
  oneOf,
  optional,
  string,
  union,
} from './schema.ts';
import type { BrokerCallFieldSchemas, BrokerCallSchema } from './schema.ts';

/**
 * Identifies the client of a request. The protocol front ends create one per connection or stream,
 * and pass it to every service. It is sent along when a request is forwarded to another broker.
 */
export interface Caller extends Partial<RpcKeepaliveHold> {
  readonly principal: Principal;
  /**
   * The name of the client's listener, which selects the broker addresses that are advertised to
   * it.
   */
  readonly listener: string;
  /** The client's host:port. It is not verified: any proxy may have reported it. */
  readonly address: string;
  /** The client's verified IP address, normalized. Missing in forwarded requests below `metadata.version` 9. */
  readonly host?: string;
  /** The id that the client gives itself; empty if it sends none. */
  readonly clientId: string;
  /** The protocol that the client uses, such as `grpc` or `kafka`. */
  readonly protocol: string;
  /** True if the client does not know THROTTLING_QUOTA_EXCEEDED, and is made to wait instead. */
  readonly waitsForQuota?: boolean;
  /**
   * Tells when an admin request arrived, and whether its client still waits, so that a delayed
   * request cannot undo a later change. This field is not sent to other brokers.
   */
  readonly arrival?: (() => RequestArrival) | undefined;
}

export const PARTITION_ADDRESS_SCHEMA: BrokerCallFieldSchemas<PartitionAddress> = {
  topicId: string,
  partition: number,
};
export const REFUSAL_SCHEMA: BrokerCallFieldSchemas<Refusal> = {
  code: errorCodeSchema,
  message: string,
};

export const PRINCIPAL_SCHEMA: BrokerCallSchema<Principal> = union(
  object({ kind: oneOf('anonymous') }),
  object({ kind: oneOf('node'), nodeId: number }),
  object({
    kind: oneOf('user'),
    name: string,
    roles: optional(array(string)),
    isAdmin: optional(boolean),
  }),
);

/**
 * The schema of a `Caller` in calls between brokers, and in Kafka requests that the proxy forwards.
 */
export const CALLER_SCHEMA: BrokerCallSchema<Caller> = object({
  principal: PRINCIPAL_SCHEMA,
  listener: string,
  address: string,
  host: optional(string),
  clientId: string,
  protocol: string,
  waitsForQuota: optional(boolean),
});
