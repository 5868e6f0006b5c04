/**
 * Keeps the cluster's recent traffic statistics and events in memory. Each broker streams its data
 * to all others, starting with its history, so that a restarted broker catches up. When a stream
 * breaks, the receiver notes that time as the moment when the sender went down.
 */
import type { BrokerId } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import type { RpcStreamSender, InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { MetadataDelta } from '@relevo/controller/replay';
import type { NodeComponent } from '@relevo/node/component';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { MetadataPublisher } from '@relevo/node/metadata/metadata-publisher';
import type {
  InterBrokerCalls,
  InterBrokerStreamOpener,
} from '@relevo/node/peers/inter-broker-calls';
import type {
  ClusterEvent,
  TrafficAndEventsReport,
  TrafficSample,
  TrafficRates,
} from '@relevo/node/peers/calls/inspection';
import { BROKER_ACTIVITY_REPORT_STREAM } from '@relevo/node/peers/calls/inspection';
import type { TopicLookupDeps } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import { EventTimeline, describeClusterEvent } from './event-timeline.ts';
import type { DescribedClusterEvent } from './event-timeline.ts';
import { trafficMeter } from './traffic.ts';

const SAMPLE_MS = 2_000;
const KEPT_MS = 15 * 60_000;

export interface ClusterActivityDeps
  extends TopicLookupDeps, Pick<InjectableIoPorts, 'clock' | 'timers' | 'metrics'> {
  readonly nodeId: BrokerId;
  readonly brokerCalls: InterBrokerCalls;
  readonly publisher: Pick<MetadataPublisher, 'onController'>;
  readonly freshness: Pick<MetadataFreshness, 'isInformed'>;
}

/**
 * Keeps the cluster's recent traffic and events. It records nothing unless it is started as a
 * component of the node.
 */
export class ClusterActivity implements NodeComponent {
  readonly name = 'traffic and events';
  readonly #deps: ClusterActivityDeps;
  readonly #timeline: EventTimeline;
  /** The recent traffic samples of all brokers, by broker and time. */
  readonly #samples = new Map<string, TrafficSample>();
  readonly #open: InterBrokerStreamOpener<null, never, TrafficAndEventsReport>;
  readonly #senders = new Map<BrokerId, RpcStreamSender<never>>();
  readonly #receivers = new Set<RpcStreamSender<TrafficAndEventsReport>>();
  #timer: TimerHandle | undefined;
  /**
   * Whether this broker has finished replaying the metadata log after its start. The changes that
   * it replays are old, so they must not be recorded as new cluster events.
   */
  #wasInformed = false;

  constructor(deps: ClusterActivityDeps) {
    this.#deps = deps;
    this.#timeline = new EventTimeline(() => deps.clock.wallMs());
    this.#open = deps.brokerCalls.defineStream(
      BROKER_ACTIVITY_REPORT_STREAM,
      (_: null, stream: RpcStreamSender<TrafficAndEventsReport>) => {
        this.#receivers.add(stream);
        stream.send({ samples: [...this.#samples.values()], events: this.#timeline.events });
        return { onMessage: () => undefined, onEnd: () => void this.#receivers.delete(stream) };
      },
    );
  }

  describe(
    caller: Caller,
    sinceMs: number,
  ): {
    readonly samples: readonly TrafficSample[];
    readonly events: readonly DescribedClusterEvent[];
  } {
    const { access } = this.#deps;
    access.check(caller, 'describeCluster', 'cluster');
    const isVisible = ({ topic }: ClusterEvent): boolean =>
      topic === undefined || access.allows(caller, 'describeTopic', 'topic', topic);
    return {
      samples: [...this.#samples.values()]
        .filter(({ timeMs }) => timeMs > sinceMs)
        .sort((a, b) => a.timeMs - b.timeMs),
      events: this.#timeline.events.filter(isVisible).map(describeClusterEvent),
    };
  }

  start(): void {
    this.#deps.publisher.onController((active) => {
      if (active !== undefined && this.#wasInformed) this.#timeline.controllerChanged(active.id);
    });
    this.#sampleLater(trafficMeter(this.#deps));
  }

  imageChanged(delta: MetadataDelta, image: ClusterImage): void {
    if (this.#wasInformed) this.#timeline.imageChanged(delta, image);
    this.#connect();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const stream of [...this.#senders.values(), ...this.#receivers])
      stream.cancel(new RpcError('UNAVAILABLE', 'the broker is stopping'));
  }

  #sampleLater(measure: () => TrafficRates): void {
    const { clock, timers, nodeId } = this.#deps;
    const timeMs = (Math.round(clock.wallMs() / SAMPLE_MS) + 1) * SAMPLE_MS;
    this.#timer = timers.after(timeMs - clock.wallMs(), () => {
      const report = { samples: [{ broker: nodeId, timeMs, ...measure() }], events: [] };
      this.#keep(report);
      for (const stream of this.#receivers) if (stream.queuedBytes() === 0) stream.send(report);
      for (const [key, sample] of this.#samples)
        if (sample.timeMs <= timeMs - KEPT_MS) this.#samples.delete(key);
      this.#connect();
      this.#sampleLater(measure);
    });
  }

  #connect(): void {
    const { image, nodeId, clock, freshness } = this.#deps;
    const { lostMs } = this.#timeline;
    this.#wasInformed = freshness.isInformed;
    if (this.#timer === undefined) return;
    for (const { id, fenced } of image().brokers.values()) {
      if (id === nodeId || fenced || this.#senders.has(id)) continue;
      const onMessage = (report: TrafficAndEventsReport): void => {
        lostMs.delete(id);
        this.#keep(report);
      };
      const onEnd = (): void => {
        this.#senders.delete(id);
        if (!lostMs.has(id) && image().brokers.get(id)?.fenced === false)
          lostMs.set(id, clock.wallMs());
      };
      this.#senders.set(id, this.#open(id, null, { onMessage, onEnd }));
    }
  }

  #keep({ samples, events }: TrafficAndEventsReport): void {
    for (const sample of samples) this.#samples.set(`${sample.broker} ${sample.timeMs}`, sample);
    this.#timeline.adopt(events);
  }
}
