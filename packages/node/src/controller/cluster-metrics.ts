/**
 * Cluster metrics for Prometheus, as the active controller sees the cluster. All other nodes report
 * 0, so `max` over the nodes gives the value of the cluster. Counted when scraped, and only once
 * per image, because images are immutable.
 */
import type { Metrics } from '@relevo/base/ports';
import { degradedBrokers } from '@relevo/controller/brokers/degradation';
import type { ClusterImage } from '@relevo/controller/image';
import type { PartitionReassignmentProgress } from '@relevo/controller/moves/move-progress';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { partitionHealthCounts, type PartitionHealthCounts } from '../metadata/cluster-totals.ts';

interface Figures extends PartitionHealthCounts {
  readonly brokers: number;
  readonly fenced: number;
  readonly degraded: number;
  readonly topics: number;
}

const NONE: Figures = {
  brokers: 0,
  fenced: 0,
  degraded: 0,
  topics: 0,
  partitions: 0,
  underReplicated: 0,
  offline: 0,
  offlineReplicas: 0,
  underMinIsr: 0,
  notPreferred: 0,
};

const MEASURES: readonly (readonly [keyof Figures, name: string, help: string])[] = [
  ['brokers', 'relevo_controller_brokers', 'Registered brokers, fenced ones included'],
  [
    'fenced',
    'relevo_controller_brokers_fenced',
    'Registered brokers that are fenced: not reached, or still starting',
  ],
  ['degraded', 'relevo_controller_brokers_degraded', 'Brokers that are degraded'],
  ['topics', 'relevo_controller_topics', 'Topics'],
  ['partitions', 'relevo_controller_partitions', 'Partitions of all topics'],
  ['offline', 'relevo_controller_offline_partitions', 'Partitions without a leader'],
  ['offlineReplicas', 'relevo_controller_offline_replicas', 'Replicas whose log cannot be used'],
  [
    'underReplicated',
    'relevo_controller_under_replicated_partitions',
    'Partitions that have a replica out of sync',
  ],
  [
    'underMinIsr',
    'relevo_controller_under_min_isr_partitions',
    'Partitions with fewer replicas in sync than acks=all needs',
  ],
  [
    'notPreferred',
    'relevo_controller_not_preferred_partitions',
    'Partitions that are not led by their preferred replica',
  ],
];

const WHOSE = 'as the active controller sees it; 0 on other nodes';

export interface ClusterMetricsOptions {
  readonly topicDefaults: TopicSettings;
  /** Returns the committed image, or undefined if this node is not the active controller. */
  readonly image: () => ClusterImage | undefined;
}

export function registerClusterMetrics(metrics: Metrics, options: ClusterMetricsOptions): void {
  let counted: { readonly image: ClusterImage; readonly figures: Figures } | undefined;
  const figures = (): Figures => {
    const image = options.image();
    if (image === undefined) {
      counted = undefined;
      return NONE;
    }
    if (counted?.image !== image) {
      counted = { image, figures: count(image, options.topicDefaults) };
    }
    return counted.figures;
  };
  for (const [figure, name, help] of MEASURES) {
    metrics.measure(name, `${help}, ${WHOSE}.`, () => [{ value: figures()[figure] }]);
  }
}

interface MoveFigures {
  readonly moves: readonly PartitionReassignmentProgress[];
  /** The number of planned partition reassignments that have not started. */
  readonly waiting: number;
  readonly waitingBytes: number;
}

/**
 * Registers the metrics of partition reassignments. They are computed at each scrape, because
 * progress changes while the image does not. `active` returns undefined unless this node is the
 * active controller.
 */
export function registerReassignmentMetrics(
  metrics: Metrics,
  active: () => MoveFigures | undefined,
): void {
  const measure = (name: string, help: string, of: (figures: MoveFigures) => number): void =>
    metrics.measure(name, `${help}, ${WHOSE}.`, () => {
      const figures = active();
      return [{ value: figures === undefined ? 0 : of(figures) }];
    });
  measure(
    'relevo_controller_moves',
    'Partitions whose replicas are being moved',
    ({ moves }) => moves.length,
  );
  measure(
    'relevo_controller_moves_waiting',
    'Planned moves that have not started',
    ({ waiting }) => waiting,
  );
  measure(
    'relevo_controller_moves_stalled',
    'Moves that make no progress',
    ({ moves }) => moves.filter(({ stalled }) => stalled !== '').length,
  );
  measure(
    'relevo_controller_moves_remaining_bytes',
    'Bytes that running and waiting moves still have to copy',
    ({ moves, waitingBytes }) =>
      moves.reduce((sum, move) => sum + move.totalBytes - move.copiedBytes, waitingBytes),
  );
}

function count(image: ClusterImage, topicDefaults: TopicSettings): Figures {
  let fenced = 0;
  for (const broker of image.brokers.values()) if (broker.fenced) fenced++;
  return {
    ...partitionHealthCounts(image, topicDefaults),
    brokers: image.brokers.size,
    fenced,
    degraded: degradedBrokers(image).length,
    topics: image.topicsById.size,
  };
}
