/** Warns when the stored settings of a queue are not what a worker's code implies, or do not fit its topics. */
import type { Logger } from '@relevo/base/ports';
import type { JoinQueueResponse } from '@relevo/rpc/gen/client/queues';
import type { QueueWorkerSettings } from './queue-options.ts';

export class QueueSettingsMismatchWarner {
  readonly #logger: Logger;
  #stored: JoinQueueResponse['settings'] = [];
  #warnings: readonly string[] = [];
  #differences = '';

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Takes note of a message on the worker's `Join` stream, and logs the warnings that are new. */
  onJoinResponse(
    worker: QueueWorkerSettings,
    answer: Pick<JoinQueueResponse, 'settings' | 'warnings'>,
  ): void {
    const { group, topics } = worker;
    if (answer.settings.length > 0) this.#stored = answer.settings;
    const warnings = new Set(answer.warnings);
    for (const text of warnings)
      if (!this.#warnings.includes(text)) this.#logger.warn(text, { group, topics: [...topics] });
    this.#warnings = [...warnings];
  }

  /** Logs how the stored settings differ from the worker's options, unless that is logged already. */
  logDifferences({ group, settings, optionNames }: QueueWorkerSettings): void {
    const found = this.#stored.flatMap(({ name, value, defaultValue }) => {
      const implied = settings.get(name) ?? defaultValue;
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
