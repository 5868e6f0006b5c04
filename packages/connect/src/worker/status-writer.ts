/** Writes the status of tasks when it has changed, and now and then as a sign of life. */
import type { Producer } from '@relevo/client';
import {
  PIPELINE_STATUS_REPEAT_MS,
  PIPELINE_STATUS_TOPIC_SUFFIX,
} from '@relevo/domain/pipeline-status';
import type { TaskStatus } from '@relevo/domain/pipeline-status';
import type { Pipeline } from '../pipeline/pipeline.ts';
import type { PipelineTask } from './task.ts';

export class PipelineStatusWriter {
  readonly #pipeline: Pipeline;
  readonly #producer: Producer;
  readonly #onStatus: ((status: TaskStatus) => void) | undefined;
  readonly #last = new WeakMap<PipelineTask, { readonly text: string; readonly atMs: number }>();

  constructor(pipeline: Pipeline, producer: Producer, onStatus?: (status: TaskStatus) => void) {
    this.#pipeline = pipeline;
    this.#producer = producer;
    this.#onStatus = onStatus;
  }

  write(task: PipelineTask, status: TaskStatus): void {
    const { id, logger } = this.#pipeline;
    const text = JSON.stringify({ ...status, atMs: undefined });
    const [atMs, last] = [performance.now(), this.#last.get(task)];
    if (last?.text === text && atMs - last.atMs < PIPELINE_STATUS_REPEAT_MS) return;
    this.#last.set(task, { text, atMs });
    this.#onStatus?.(status);
    this.#producer
      .send({
        topic: id + PIPELINE_STATUS_TOPIC_SUFFIX,
        key: status.task,
        value: JSON.stringify(status),
      })
      .catch((error: unknown) =>
        logger.debug('could not write the status', { why: logger.describe(error) }),
      );
  }
}
