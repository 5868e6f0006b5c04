/** Warns when the stored settings of a queue are not what a worker's code implies, or do not fit its topics. */
import type { Logger } from '@relevo/base/ports';
import type { HeldJob } from '@relevo/client-core/work/held-job';
import { MULTI_TOPIC_KEY_ORDER_WARNING } from '@relevo/domain/queue-headers';
import type { JoinQueueResponse } from '@relevo/rpc/gen/client/queues';
import type { QueueWorkerSettings } from './queue-options.ts';

/** The settings for which a joining worker stores another value than the broker's default. */
const WORKER_DEFAULTS: Readonly<Record<string, string>> = {
  'share.auto.offset.reset': 'earliest',
  'share.isolation.level': 'read_committed',
};

/** Attempts whose waits add up to less than this do not outlast a short outage. */
const OUTAGE_MS = 10_000;

export class QueueSettingsMismatchWarner {
  readonly #logger: Logger;
  #stored: JoinQueueResponse['settings'] = [];
  #warnings: readonly string[] = [];
  #differences = '';
  #hasWarnedOfBackoff = false;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Takes note of a message on the worker's `Join` stream, and logs the warnings that are new. */
  onJoinResponse(
    worker: QueueWorkerSettings,
    answer: Pick<JoinQueueResponse, 'settings' | 'warnings'>,
  ): void {
    const { group, topics, settings } = worker;
    if (answer.settings.length > 0) this.#stored = answer.settings;
    // Older brokers send no warnings, so the worker's own options are checked here too.
    const isMixed = settings.get('share.ordering') === 'key' && topics.length > 1;
    const warnings = new Set([
      ...answer.warnings,
      ...(isMixed ? [MULTI_TOPIC_KEY_ORDER_WARNING] : []),
    ]);
    for (const text of warnings)
      if (!this.#warnings.includes(text)) this.#logger.warn(text, { group, topics: [...topics] });
    this.#warnings = [...warnings];
  }

  /** Takes note of a job that has used up its attempts, and warns once if the queue's back-off lets that happen within seconds. */
  onAttemptsExhausted(
    { group, settings }: QueueWorkerSettings,
    { attempt, record }: HeldJob,
    wallMs: number,
  ): void {
    if (this.#hasWarnedOfBackoff || attempt === 1) return;
    const valueOf = (name: string): string | undefined =>
      this.#stored.find((each) => each.name === name)?.value ?? settings.get(name);
    const initialMs = Number(valueOf('share.retry.backoff.ms'));
    const maxMs = Math.max(initialMs, Number(valueOf('share.retry.backoff.max.ms') ?? Infinity));
    let waitedMs = 0;
    for (let wait = 0; wait < attempt - 1; wait++)
      waitedMs += Math.min(maxMs, initialMs * 2 ** wait);
    // A worker that may not describe the settings can tell only from the age of the job.
    if ((Number.isNaN(waitedMs) ? wallMs - record.timestampMs : waitedMs) >= OUTAGE_MS) return;
    this.#hasWarnedOfBackoff = true;
    this.#logger.warn(
      "the queue's attempts run out within seconds, so a short outage fails its jobs for good",
      {
        group,
        attempts: attempt,
        do: 'pass a back-off to run, such as retry: { attempts: 8, initialMs: 1000, jitter: 0.5 }',
      },
    );
  }

  /** Logs how the stored settings differ from the worker's options, unless that is logged already. */
  logDifferences({ group, settings, optionNames }: QueueWorkerSettings): void {
    const found = this.#stored.flatMap(({ name, value, defaultValue }) => {
      const implied = settings.get(name) ?? WORKER_DEFAULTS[name] ?? defaultValue;
      const option = optionNames.get(name);
      if (option === undefined || value === implied) return [];
      return {
        text: `${option} (${name}) is ${value || 'none'}, not ${implied || 'none'}`,
        flag: implied === defaultValue ? `--unset ${name}` : `--config ${name}=${implied}`,
      };
    });
    const differences = found.map(({ text }) => text).join('; ');
    if (differences !== '' && differences !== this.#differences) {
      const flags = found.map(({ flag }) => flag).join(' ');
      const name = /^[\w.-]+$/.test(group) ? group : 'QUEUE';
      this.#logger.warn("the queue's stored settings apply, and differ from this worker's code", {
        group,
        differences,
        do: `put the stored values into the code, or reset them: relevo queue alter ${name} ${flags}`,
      });
    }
    this.#differences = differences;
  }
}
