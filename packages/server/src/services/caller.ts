import type { Principal } from '@relevo/base/ports';

/**
 * Who asks for an operation. A door makes one per connection or stream, and passes it as the first
 * argument of every service. Work that goes on at another broker carries it there.
 */
export interface Caller {
  readonly principal: Principal;
  /** The name under which brokers advertise their addresses to this client. */
  readonly listener: string;
  /** host:port of the client. */
  readonly address: string;
  /** What the client calls itself; empty: nothing. */
  readonly clientId: string;
  /** The door's name for its protocol, such as `grpc` or `kafka`. */
  readonly protocol: string;
}
