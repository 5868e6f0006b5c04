/**
 * Runs a pipeline's transform within its limits on time and attempts. A call that has timed out cannot
 * be stopped, so each call gets its own copy of the record, and a late result is dropped.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { HTTP_BUSY_STATUSES, isFatalConnectorError } from '../errors.ts';
import type { Pipeline } from '../pipeline/pipeline.ts';
import { applyTransform } from '../pipeline/user-code.ts';
import type { PipelineKeyOrValue, PipelineRecord, Transform } from '../pipeline/user-code.ts';
import { retryDelayMs } from './task.ts';
import type { PipelineTaskActivity } from './task-activity.ts';

type Input = PipelineRecord<PipelineKeyOrValue, PipelineKeyOrValue> & { readonly offset?: number };
type Output = ReturnType<typeof applyTransform>;

/** The codes with which Node.js reports a connection that could not be made, or has broken. */
const NO_CONNECTION =
  /^(ECONN(REFUSED|RESET)|E(HOST|NET)UNREACH|ENOTFOUND|EAI_AGAIN|ETIMEDOUT|EPIPE|UND_ERR_(CONNECT_TIMEOUT|SOCKET))$/;
const CAUSES_MAX = 5;

export class PipelineTransformer {
  readonly #pipeline: Pipeline;
  readonly #transform: Transform;
  readonly #signal: AbortSignal;
  readonly #activity: PipelineTaskActivity | undefined;

  /** Returns undefined if the pipeline has no transform. `signal` ends a wait between two attempts. */
  static of(
    pipeline: Pipeline,
    signal: AbortSignal,
    activity?: PipelineTaskActivity,
  ): PipelineTransformer | undefined {
    return (
      pipeline.transform && new PipelineTransformer(pipeline, pipeline.transform, signal, activity)
    );
  }

  private constructor(
    pipeline: Pipeline,
    transform: Transform,
    signal: AbortSignal,
    activity: PipelineTaskActivity | undefined,
  ) {
    this.#pipeline = pipeline;
    this.#transform = transform;
    this.#signal = signal;
    this.#activity = activity;
  }

  /** Resolves to undefined if the transform drops the record. A rejection refuses it, unless `isInterruption`. */
  async run(record: Input): Output {
    const { transformAttempts = 1, logger } = this.#pipeline;
    const [signal, { offset }] = [this.#signal, record];
    try {
      for (let failures = 0, attempts = 0; ; failures++) {
        try {
          return await applyTransform((given) => this.#call(given, offset), copyOf(record));
        } catch (error) {
          const isOutside = isOutage(error);
          if (isFatalConnectorError(error) || (!isOutside && ++attempts >= transformAttempts))
            throw error;
          this.#activity?.transformFailed(isOutside ? 'external' : 'failing', offset, error);
          const where = offset !== undefined && { topic: record.topic, offset };
          logger.warn('will try the transform again', { why: logger.describe(error), ...where });
        }
        await sleep(retryDelayMs(failures), undefined, { signal }).catch(() =>
          signal.throwIfAborted(),
        );
      }
    } finally {
      this.#activity?.transformEnded();
    }
  }

  /** Whether `run` has rejected because of the signal, and not because of the record. */
  isInterruption(error: unknown): boolean {
    return this.#signal.aborted && error === this.#signal.reason;
  }

  #call(given: PipelineRecord, offset: number | undefined): ReturnType<Transform> {
    const result = this.#transform(given);
    if (result === null || !('then' in Object(result))) return result;
    const { transformTimeoutMs } = this.#pipeline;
    if (transformTimeoutMs !== undefined) return within(transformTimeoutMs, result);
    const activity = this.#activity;
    if (activity === undefined) return result;
    activity.transformCalled(offset);
    // A thenable may start its work at each call of `then`, so it is asked only once.
    const promise = Promise.resolve(result);
    promise.then(activity.transformReturned, activity.transformReturned);
    return promise;
  }
}

function within<Result>(timeoutMs: number, result: Result | Promise<Result>): Promise<Result> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(
      () =>
        reject(new Error(`the transform has not returned in ${timeoutMs} ms (transformTimeout)`)),
      timeoutMs,
    );
    void Promise.resolve(result)
      .then(resolve, reject)
      .finally(() => clearTimeout(timer));
  });
}

function copyOf(record: Input): Input {
  const copy = (data: PipelineKeyOrValue): PipelineKeyOrValue =>
    data instanceof Uint8Array ? Buffer.from(data) : data;
  const headers = record.headers.map(([name, data]) => [name, copy(data)] as const);
  return { ...record, key: copy(record.key), value: copy(record.value), headers };
}

/** Whether an error says that a service is down or busy, in one of the forms that common HTTP clients use. */
function isOutage(error: unknown, depth = 0): boolean {
  if (typeof error !== 'object' || error === null || depth > CAUSES_MAX) return false;
  const field = (name: string): unknown => Reflect.get(error, name);
  return (
    NO_CONNECTION.test(String(field('code'))) ||
    HTTP_BUSY_STATUSES.has(field('status') ?? field('statusCode')) ||
    [field('cause'), field('response')].some((inner) => isOutage(inner, depth + 1))
  );
}
