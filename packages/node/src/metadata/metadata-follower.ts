/**
 * Replicates the metadata log from a controller to a broker that is not a controller itself, and
 * passes it to the broker's `MetadataPublisher`.
 *
 * The broker switches to the next controller if the stream breaks, or is silent for a second (a
 * message is due every 250 ms). It also switches if its controller has known no quorum leader for a
 * second, because that controller may be cut off and have stale metadata.
 */
import { timeoutPlusConnectLatency, type RoundTripTimeDeps } from '@relevo/base/connect-latency';
import { brokerId, logIndex, term } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import type {
  RpcChannel,
  Clock,
  Logger,
  RpcStreamSender,
  Random,
  TimerHandle,
  Timers,
  Transport,
} from '@relevo/base/ports';
import { NODE_STREAM_RETRY, backoffMs } from '@relevo/base/retry';
import { ControllerService, followMetadataRequest } from '@relevo/rpc/gen/cluster/controller';
import type { MetadataLogPart } from '@relevo/rpc/gen/cluster/controller';
import { overloadAdjustedTimeoutMs } from '@relevo/base/overload-timeout-scaler';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import type { NodeConfig } from '../config/node-config.ts';
import { toStartError } from '../start-error.ts';
import type { StartError } from '../start-error.ts';
import type { KnownVoters } from './known-voters.ts';
import type { MetadataPublisher } from './metadata-publisher.ts';
import { imageFromSnapshot } from './record-codec.ts';

/**
 * A broker fetches metadata from another controller if its current one has sent nothing for this
 * long.
 */
const SILENCE_MS = 1000;

export interface MetadataFollowerDeps extends RoundTripTimeDeps, OverloadTimeoutScalerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly transport: Transport;
  readonly logger: Logger;
  readonly publisher: Pick<
    MetadataPublisher,
    'image' | 'controller' | 'applyCommitted' | 'restoreImage' | 'setController'
  >;
  readonly known: Pick<KnownVoters, 'addresses' | 'learn'>;
  /** Called if the metadata log contains something that this node cannot read. */
  readonly onFatal: (reason: StartError) => void;
}

export interface MetadataFollowerOptions {
  readonly clusterId: string;
  readonly nodeId: BrokerId;
}

export const createMetadataFollower = (
  config: NodeConfig,
  deps: MetadataFollowerDeps,
): MetadataFollower =>
  new MetadataFollower(deps, {
    nodeId: brokerId(config['node.id']),
    clusterId: config['cluster.id'],
  });

export class MetadataFollower {
  readonly #deps: MetadataFollowerDeps;
  readonly #options: MetadataFollowerOptions;
  #next: number;
  #failures = 0;
  #channel: RpcChannel | undefined;
  #stream: RpcStreamSender<never> | undefined;
  #watchdog: TimerHandle | undefined;
  #reconnect: TimerHandle | undefined;
  #lastPartMs = 0;
  #lastLeaderMs = 0;
  #knowsLeader = false;
  /** The pieces received so far of a snapshot that is sent in several messages. */
  #snapshotChunks: MetadataLogPart['snapshotRecords'][] = [];
  #closed = false;

  constructor(deps: MetadataFollowerDeps, options: MetadataFollowerOptions) {
    this.#deps = deps;
    this.#options = options;
    // Start at a random controller, so that not all brokers fetch metadata from the same one.
    this.#next = Math.floor(deps.random.float() * deps.known.addresses().length);
  }

  /** Whether the controller from which this broker fetches metadata knows who leads the quorum. */
  get knowsLeader(): boolean {
    return this.#knowsLeader;
  }

  start(): void {
    this.#connect();
  }

  close(): void {
    this.#closed = true;
    this.#reconnect?.cancel();
    this.#disconnect();
  }

  #connect(): void {
    const { clock, transport, publisher } = this.#deps;
    const { clusterId } = this.#options;
    const controllers = this.#deps.known.addresses();
    const address = controllers[this.#next % controllers.length];
    if (address === undefined)
      throw new RangeError('the metadata follower needs the address of a controller');
    const channel = transport.dial(address);
    this.#channel = channel;
    this.#snapshotChunks = [];
    this.#lastPartMs = clock.monotonicMs();
    this.#lastLeaderMs = this.#lastPartMs;
    const request = followMetadataRequest({
      clusterId,
      brokerId: this.#options.nodeId,
      afterIndex: publisher.image().index,
    });
    this.#stream = channel.subscribe(ControllerService.followMetadata, request, {
      onMessage: (part) => {
        if (this.#channel === channel) this.#received(part);
      },
      onEnd: (error) => {
        if (this.#channel === channel)
          this.#tryNextController(error?.message ?? 'it ended the stream');
      },
    });
    this.#watch();
  }

  #received(part: MetadataLogPart): void {
    try {
      this.#apply(part);
    } catch (error) {
      // Metadata that cannot be applied is fatal, because any other controller would send the same.
      this.close();
      this.#deps.onFatal(toStartError(error));
    }
  }

  #apply(part: MetadataLogPart): void {
    const { clock, publisher } = this.#deps;
    this.#lastPartMs = clock.monotonicMs();
    this.#failures = 0;
    if (part.snapshotRecords.length > 0) this.#snapshotChunks.push(part.snapshotRecords);
    if (part.snapshot !== undefined) {
      const records = [...this.#snapshotChunks.splice(0), part.snapshot.records].flat();
      publisher.restoreImage(imageFromSnapshot({ ...part.snapshot, records }));
    }
    if (part.entries.length > 0) {
      publisher.applyCommitted(
        part.entries.map(({ index, term: entryTerm, data }) => ({
          index: logIndex(index),
          term: term(entryTerm),
          data,
        })),
      );
    }
    this.#knowsLeader = part.controllerId >= 0;
    if (!this.#knowsLeader) return;
    if (part.members !== undefined) this.#deps.known.learn(part.members);
    this.#lastLeaderMs = this.#lastPartMs;
    const known = publisher.controller();
    // Ignore news of the active controller from an older Raft term, which a lagging sender may
    // report.
    if (known !== undefined && part.controllerTerm < known.term) return;
    publisher.setController({
      id: brokerId(part.controllerId),
      address: part.controllerAddress,
      term: term(part.controllerTerm),
    });
  }

  #watch(): void {
    this.#watchdog = this.#deps.timers.after(SILENCE_MS / 4, () => {
      const nowMs = this.#deps.clock.monotonicMs();
      const silenceMs = timeoutPlusConnectLatency(
        this.#deps,
        overloadAdjustedTimeoutMs(this.#deps, SILENCE_MS),
      );
      if (nowMs - this.#lastPartMs > silenceMs) this.#tryNextController('it was silent');
      else if (nowMs - this.#lastLeaderMs > silenceMs)
        this.#tryNextController('it knows no leader');
      else this.#watch();
    });
  }

  #tryNextController(reason: string): void {
    const { timers, random, logger } = this.#deps;
    logger.debug('following the metadata log from another controller', {
      left: this.#channel?.address,
      reason,
    });
    this.#disconnect();
    this.#next++;
    const waitMs =
      this.#failures === 0 ? 0 : backoffMs(NODE_STREAM_RETRY, this.#failures - 1, random);
    this.#failures++;
    this.#reconnect = timers.after(waitMs, () => {
      if (!this.#closed) this.#connect();
    });
  }

  #disconnect(): void {
    this.#watchdog?.cancel();
    this.#knowsLeader = false;
    const channel = this.#channel;
    this.#channel = undefined;
    this.#stream?.cancel(new RpcError('CANCELLED', 'another controller is followed'));
    this.#stream = undefined;
    channel?.close();
  }
}
