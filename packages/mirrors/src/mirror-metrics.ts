/**
 * The metrics of mirrors. Each broker reports its own part, so the values of all brokers add up.
 */
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { totalOffsetCount } from './leftovers.ts';
import { isTopicMirroringPaused } from './mirror-link.ts';
import type { RunningMirror } from './running-mirror.ts';

export function registerMirrorMetrics(
  {
    metrics,
    clock,
    image,
  }: Pick<InjectableIoPorts, 'metrics' | 'clock'> & { readonly image: () => ClusterImage },
  mirrors: ReadonlyMap<string, RunningMirror>,
): void {
  const measure = (name: string, help: string, read: (mirror: RunningMirror) => number): void =>
    metrics.measure(
      name,
      help,
      () => [...mirrors].map(([mirror, running]) => ({ value: read(running), labels: { mirror } })),
      name.endsWith('_total') ? 'counter' : 'gauge',
    );
  measure(
    'relevo_mirror_lag_offsets',
    'Offsets of the source that the partitions led here still lack; one broker adds the partitions without a copy.',
    ({ lag, outcome }) => lag + totalOffsetCount(outcome?.waiting ?? []),
  );
  measure(
    'relevo_mirror_copied_bytes_total',
    'Bytes of record batches fetched from the source.',
    ({ copiedBytes }) => copiedBytes,
  );
  measure(
    'relevo_mirror_stopped_partitions',
    'Mirrored partitions led here that have stopped.',
    ({ copies }) => copies.filter(({ checkpoint }) => checkpoint.stopReason !== '').length,
  );
  measure(
    'relevo_mirror_failing_partitions',
    'Mirrored partitions led here whose last attempt has failed.',
    ({ copies, link }) =>
      copies.filter(
        ({ progress, checkpoint, held }) =>
          progress.problem !== '' &&
          checkpoint.stopReason === '' &&
          !isTopicMirroringPaused(image(), link, held.topic),
      ).length,
  );
  measure(
    'relevo_mirror_skipped_offsets',
    'Offsets of the partitions led here that the source deleted before they were copied.',
    ({ copies }) => copies.reduce((sum, { checkpoint }) => sum + checkpoint.skipped, 0),
  );
  measure(
    'relevo_mirror_problems',
    'Failures to follow topics, settings, group offsets, schemas or ACLs; 0 except on one broker.',
    ({ outcome }) => outcome?.problems.length ?? 0,
  );
  measure(
    'relevo_mirror_moment_age_seconds',
    'Age of the moment that a failover would go back to; 0 without one, and except on one broker.',
    ({ isCoordinator, link }) => {
      const { timeMs = -1 } = image().mirrorMoments.get(link.name) ?? {};
      return isCoordinator && timeMs >= 0 ? Math.max(clock.wallMs() - timeMs, 0) / 1000 : 0;
    },
  );
  measure(
    'relevo_mirror_paused',
    '1 if the mirror is paused; 0 except on one broker.',
    ({ isCoordinator, link }) =>
      Number(isCoordinator && image().mirrors.get(link.name)?.isPaused === true),
  );
  measure(
    'relevo_mirror_stranded_offsets',
    'Offsets that the source has beyond the promoted copies; 0 except on one broker.',
    ({ outcome }) => totalOffsetCount(outcome?.stranded ?? []),
  );
  measure(
    'relevo_mirror_stranded_groups',
    'Groups that have gone on with promoted topics at the source; 0 except on one broker.',
    ({ outcome }) => (outcome ? outcome.strandedGroups.length + outcome.lingeringGroups.length : 0),
  );
}
