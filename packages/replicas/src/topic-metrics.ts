/**
 * Per-topic metrics. Traffic is counted in plain numbers, which are turned into metrics at a
 * scrape.
 *
 * At most `metrics.topics.max` topics get their own metric label. They are the first in
 * alphabetical order, so that all brokers choose the same. The rest share the label "(other)". If a
 * topic's label changes, its past traffic is not moved to the new label, so that no counter ever
 * decreases.
 */
import type { Uuid } from '@relevo/base/ids';
import type { MetricMeasurement, Metrics } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { MetadataDelta } from '@relevo/controller/replay';
import { topicLabelOf } from '@relevo/controller/metadata/topic-image';
import { collectTopicLogSizes } from './log-sizes.ts';
import type { LocalReplicaRegistry } from './local-replica-registry.ts';
import { TopicTraffic, TrafficCounters } from './topic-traffic.ts';

/** The label for all topics without series of their own. No topic can have this name. */
const OTHER_TOPICS = '(other)';
const ALL_TOPICS: ReadonlySet<string> = new Set();

export interface TopicMetricsDeps {
  readonly metrics: Metrics;
  readonly table: LocalReplicaRegistry;
  readonly image: () => ClusterImage;
}

export class TopicMetrics {
  readonly #deps: TopicMetricsDeps;
  /** The most topics that get metric series of their own (`metrics.topics.max`). */
  readonly #topicsMax: number;
  readonly #topics = new Map<Uuid, { readonly name: string; readonly traffic: TopicTraffic }>();
  readonly #others = new TrafficCounters();
  /**
   * Cached names of the topics with series of their own; undefined after topics have come or gone.
   */
  #exposedTopics: ReadonlySet<string> | undefined;

  constructor(deps: TopicMetricsDeps, topicsMax: number) {
    this.#deps = deps;
    this.#topicsMax = topicsMax;
    this.#counter(
      'relevo_topic_produce_bytes_total',
      'Bytes of batches appended as leader, by topic.',
      ({ producedBytes }) => producedBytes,
    );
    this.#counter(
      'relevo_topic_produce_records_total',
      'Records appended as leader, by topic.',
      ({ producedRecords }) => producedRecords,
    );
    this.#counter(
      'relevo_topic_fetch_bytes_total',
      'Bytes of batches sent to consumers, by topic.',
      ({ fetchedBytes }) => fetchedBytes,
    );
    this.#counter(
      'relevo_topic_fetch_records_total',
      'Records sent to consumers, by topic.',
      ({ fetchedRecords }) => fetchedRecords,
    );
    const { metrics, image } = deps;
    metrics.measure(
      'relevo_topic_log_bytes',
      'Size of the logs of the replicas on this broker, by topic.',
      () => this.#logBytes(),
    );
    metrics.measure(
      'relevo_topics_without_metrics',
      'Topics of the cluster that are counted together as "(other)": those above metrics.topics.max.',
      () => [{ value: Math.max(0, image().topicsByName.size - topicsMax) }],
    );
  }

  /** Returns the traffic counters that all partitions of the topic share. */
  trafficOf(topicId: Uuid, name: string): TopicTraffic {
    const known = this.#topics.get(topicId);
    if (known !== undefined) return known.traffic;
    const traffic = new TopicTraffic();
    this.#topics.set(topicId, { name, traffic });
    this.#exposedTopics = undefined;
    return traffic;
  }

  /** Must be called after each change of the image. */
  imageChanged({ createdTopics, removedTopics, purgedTopics }: MetadataDelta): void {
    if (createdTopics.length + removedTopics.length + purgedTopics.length > 0)
      this.#exposedTopics = undefined;
  }

  #counter(name: string, help: string, pick: (traffic: TrafficCounters) => number): void {
    const read = (): MetricMeasurement[] => {
      const shown = this.#choose();
      const found: MetricMeasurement[] = [];
      for (const [id, { name: topic, traffic }] of this.#topics) {
        if (!shown.has(topic) || !this.#deps.table.hasTopic(id)) continue;
        found.push({ labels: { topic }, value: pick(traffic.into) });
      }
      if (this.#hasOthers) {
        found.push({ labels: { topic: OTHER_TOPICS }, value: pick(this.#others) });
      }
      return found;
    };
    this.#deps.metrics.measure(name, help, read, 'counter');
  }

  #logBytes(): MetricMeasurement[] {
    const shown = this.#choose();
    const found: MetricMeasurement[] = [];
    let others = 0;
    for (const { topic, partitions } of collectTopicLogSizes(this.#deps.table, ALL_TOPICS)) {
      const value = partitions.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
      if (shown.has(topic)) found.push({ labels: { topic }, value });
      else others += value;
    }
    if (this.#hasOthers) found.push({ labels: { topic: OTHER_TOPICS }, value: others });
    return found;
  }

  get #hasOthers(): boolean {
    return this.#deps.image().topicsByName.size > this.#topicsMax;
  }

  /** Returns the names of the topics that get their own metric label. All others share the label "(other)". */
  #choose(): ReadonlySet<string> {
    if (this.#exposedTopics !== undefined) return this.#exposedTopics;
    const { storedTopics, topicsByName } = this.#deps.image();
    const names = [...topicsByName.keys()];
    const shown = new Set(this.#hasOthers ? names.sort().slice(0, this.#topicsMax) : names);
    for (const [id, { traffic }] of this.#topics) {
      // Look up the name again: the topic may have been deleted, or restored under another name.
      const stored = storedTopics.get(id);
      const name = stored && topicLabelOf(stored);
      if (name === undefined) {
        this.#topics.delete(id);
        continue;
      }
      this.#topics.set(id, { name, traffic });
      if (shown.has(name)) this.#exposeSeparately(traffic);
      else this.#exposeAggregated(traffic);
    }
    this.#exposedTopics = shown;
    return shown;
  }

  #exposeSeparately(traffic: TopicTraffic): void {
    if (traffic.into === this.#others) traffic.into = new TrafficCounters();
    traffic.isExposed = true;
  }

  #exposeAggregated(traffic: TopicTraffic): void {
    if (traffic.into === this.#others) return;
    if (!traffic.isExposed) this.#others.add(traffic.into);
    traffic.into = this.#others;
    traffic.isExposed = false;
  }
}
