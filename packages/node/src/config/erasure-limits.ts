/** Caps retention times and intervals, so that deleted data is gone by `erasure.deadline.ms` (docs/operating/erasure.md). */
import type { ClusterImage } from '@relevo/controller/image';
import { topicRestorePeriodMs } from '@relevo/controller/topics/purge-policy';
import type { ArchiveConfig } from './archive-config.ts';

/** The lowest allowed `erasure.deadline.ms`. Brokers do not clean up often enough to meet a shorter deadline. */
const DEADLINE_MIN_MS = 40_000;

/** Each of these settings is capped at `erasure.deadline.ms` divided by the number beside it. */
const DIVISORS = [
  ['backup.retention.ms', 5],
  ['backup.interval.ms', 20],
  ['backup.restore.pause.ms', 20],
  ['archive.gc.interval.ms', 20],
  ['archive.range.ms', 20],
] as const;
const UNDO_DIVISOR = 4;

/** Returns `config` with its backup and archive durations capped so that `erasure.deadline.ms` can be met. */
export function capRetentionToErasureDeadline<Config extends ArchiveConfig>(
  config: Config,
): Config {
  if (config['erasure.deadline.ms'] < 0) return config;
  const limited = DIVISORS.map(([name, by]) => [name, capped(config[name], config, by)] as const);
  return { ...config, ...Object.fromEntries(limited) };
}

/** How long deleted topics stay restorable: `deleted.topic.retention.ms`, capped to meet `erasure.deadline.ms`. */
export const deletedTopicRetentionMs = (
  image: ClusterImage,
  config: ArchiveConfig & { readonly 'deleted.topic.retention.ms'?: number | undefined },
): number =>
  capped(topicRestorePeriodMs(image, config['deleted.topic.retention.ms']), config, UNDO_DIVISOR);

export const erasureConfigErrors = (deadlineMs: number): string[] =>
  deadlineMs < 0 || deadlineMs >= DEADLINE_MIN_MS
    ? []
    : [
        `erasure.deadline.ms must be -1 (off) or at least ${DEADLINE_MIN_MS}; 30 days are 2592000000`,
      ];

function capped(valueMs: number, config: ArchiveConfig, divisor: number): number {
  const deadlineMs = config['erasure.deadline.ms'];
  return deadlineMs < 0 ? valueMs : Math.min(valueMs, Math.floor(deadlineMs / divisor));
}
