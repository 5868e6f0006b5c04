/** The data that a broker sends to the controller to register, and its heartbeat interval and session timeout. */
import type { BrokerId } from '@relevo/base/ids';
import type { SupportedFeatures } from '@relevo/controller/cluster/features';
import type { AdvertisedListener } from '@relevo/controller/parts/brokers';

export interface BrokerLifecycleOptions {
  readonly clusterId: string;
  readonly brokerId: BrokerId;
  /**
   * The ids of the latest starts of a broker on this data directory, oldest first, ending with the
   * current start.
   */
  readonly incarnations: readonly string[];
  readonly directoryId: string;
  /** The address, as host:port, that this broker advertises to clients of its first gRPC listener. */
  readonly clientAddress: string;
  /** The host:port at which other nodes reach this broker. */
  readonly peerAddress: string;
  /** The broker's rack; empty if it has none. */
  readonly rack: string;
  readonly listeners: readonly AdvertisedListener[];
  /**
   * The last run was shut down cleanly. If not, data that was not fsynced (flush.mode=os) may be
   * lost.
   */
  readonly wasCleanShutdown: boolean;
  /** The feature levels that this node supports. */
  readonly supported: SupportedFeatures;
  /** How often the broker sends a heartbeat to the controller. Default: 250 ms. */
  readonly heartbeatIntervalMs: number;
  /** The time without a heartbeat after which the broker is fenced. Default: 1,500 ms. */
  readonly sessionTimeoutMs: number;
}
