/** What a broker registers with, and the timing of its session. */
import type { BrokerId } from '@relevo/base/ids';
import type { SupportedFeatures } from '@relevo/controller/features';
import type { ListenerAddress } from '@relevo/controller/parts/brokers';

export interface BrokerLifecycleOptions {
  readonly clusterId: string;
  readonly brokerId: BrokerId;
  /** The latest starts of the data directory, oldest first, ending with this one. */
  readonly incarnations: readonly string[];
  readonly directoryId: string;
  /** host:port of the first listener. */
  readonly clientAddress: string;
  /** host:port. */
  readonly peerAddress: string;
  /** Empty: none. */
  readonly rack: string;
  readonly listeners: readonly ListenerAddress[];
  /**
   * The last run was shut down cleanly. If not, data that was not fsynced (flush.mode=os) may be
   * lost.
   */
  readonly wasCleanShutdown: boolean;
  /** The feature levels that this node supports. */
  readonly supported: SupportedFeatures;
  /** Default: 250 ms. */
  readonly heartbeatIntervalMs: number;
  /** Default: 1,500 ms. */
  readonly sessionTimeoutMs: number;
}
