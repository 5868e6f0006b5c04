/**
 * Holds a worker to the targets that its pipeline's positions belong to.
 *
 * A worker reviews them before it joins the group, so that a wrong file does not disturb the workers
 * that run. Two may still join at once, so each task reviews them again before it writes. Of two
 * members, the later one then sees the other, and leaves.
 */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { Producer, Relevo } from '@relevo/client';
import { retryUntilAvailable } from '@relevo/client/internal';
import { FatalError } from '../errors.ts';
import type { Pipeline } from '../pipeline/pipeline.ts';
import { proposePipelineBinding } from './binding.ts';
import type { PipelineDatabaseBinding } from './binding.ts';
import { pipelineTargetsOf } from './pipeline-targets.ts';
import {
  WORKER_STANDBY_MESSAGE,
  statusTopicReadDeniedWarning,
  inspectSinkDatabase,
  readPipelineState,
  reviewPipelineTargets,
} from './review.ts';
import type { SinkDatabaseIdentity } from './targets.ts';

/** How often, on average, a worker that stands by looks at the group. */
const STAND_BY_POLL_MS = 1_000;
const PROPOSALS_MAX = 10;

/** Tells a worker to leave its group, and to stand by. */
export class ConflictingWorkerError extends FatalError {}

export class PipelineTargetGuard {
  readonly #relevo: Relevo;
  readonly #pipeline: Pipeline;
  readonly #producer: Producer;
  readonly #closing = new AbortController();
  readonly #warned = new Set<string>();
  /** Whether a review has passed. Later ones store no additions, or two versions of a file would take turns. */
  #hasPassed = false;
  #lastFound: SinkDatabaseIdentity | undefined;

  /** Rejects unless a task may use the positions. Stores the targets if they are new. */
  readonly verify: () => Promise<void> = coalesced(() => this.#verify());

  /** Like `verify`, but asks the cluster only if the sink's database is not as it was last seen. */
  readonly verifyDatabase: () => Promise<void> = coalesced(async () => {
    const found = await inspectSinkDatabase(this.#pipeline, this.#closing.signal);
    if (!isDeepStrictEqual(found, this.#lastFound)) await this.verify();
  });

  constructor(relevo: Relevo, pipeline: Pipeline, producer: Producer) {
    this.#relevo = relevo;
    this.#pipeline = pipeline;
    this.#producer = producer;
  }

  /** Resolves when the worker may join its group, or `stop` is aborted. Rejects if a target was replaced. */
  async untilMayJoin(stop: AbortSignal | undefined, onStandBy: () => void): Promise<void> {
    const signal = stop ?? this.#closing.signal;
    const [relevo, pipeline] = [this.#relevo, this.#pipeline];
    const { logger } = pipeline;
    while (!signal.aborted) {
      const known = await retryUntilAvailable(relevo, { signal, logger }, () =>
        readPipelineState(relevo, pipeline, signal),
      ).catch((error: unknown) => {
        if (!signal.aborted) throw error;
      });
      if (known === undefined) return;
      // The tasks report a database that is down, and review it before they write.
      const found = known.hasOtherAddress
        ? await inspectSinkDatabase(pipeline, signal).catch((error: unknown) =>
            logger.debug('could not inspect the database', { why: logger.describe(error) }),
          )
        : undefined;
      const { refusal, warning, mustStandBy } = reviewPipelineTargets(
        pipeline,
        known,
        found ?? undefined,
      );
      if (refusal !== undefined) throw new FatalError(refusal);
      if (!mustStandBy) return;
      this.#warnOnce(warning);
      this.#warnOnce(WORKER_STANDBY_MESSAGE);
      onStandBy();
      await this.randomBackoff(signal);
    }
  }

  /** Waits for a random time, so that two workers that have met do not join together again. */
  async randomBackoff(signal: AbortSignal | undefined): Promise<void> {
    await sleep(2 * STAND_BY_POLL_MS * Math.random(), undefined, { signal }).catch(() => undefined);
  }

  close(): void {
    this.#closing.abort();
  }

  async #verify(): Promise<void> {
    const [pipeline, { signal }] = [this.#pipeline, this.#closing];
    for (let proposals = 0; proposals < PROPOSALS_MAX; proposals++) {
      const known = await readPipelineState(this.#relevo, pipeline, signal);
      const found = await inspectSinkDatabase(pipeline, signal);
      const { refusal, warning, mustStandBy, isReplaced, lacksOffsets } = reviewPipelineTargets(
        pipeline,
        known,
        found,
      );
      if (mustStandBy) throw new ConflictingWorkerError(WORKER_STANDBY_MESSAGE);
      if (refusal !== undefined) throw new FatalError(refusal);
      if (known.isHidden) this.#warnOnce(statusTopicReadDeniedWarning(pipeline));
      const { binding } = known;
      const keepsTargets = binding !== undefined && this.#hasPassed && !isReplaced;
      if (!keepsTargets) this.#warnOnce(warning);
      const targets = keepsTargets ? binding.targets : pipelineTargetsOf(pipeline);
      const database = found && boundTo(found, lacksOffsets || binding?.database?.awaitsOffsets);
      const isStored =
        JSON.stringify([targets, database]) ===
        JSON.stringify([binding?.targets, binding?.database]);
      if (isStored || known.isHidden) {
        [this.#hasPassed, this.#lastFound] = [true, found];
        return;
      }
      const version = (binding?.version ?? 0) + 1;
      const next = { version, id: randomUUID(), targets, database };
      await proposePipelineBinding(this.#producer, pipeline.id, next);
    }
    throw new Error('other workers keep changing the targets of this pipeline');
  }

  #warnOnce(warning: string | undefined): void {
    if (warning === undefined || this.#warned.has(warning)) return;
    this.#warned.add(warning);
    this.#pipeline.logger.warn(warning, {});
  }
}

const boundTo = (
  { id, tableIds, topicIds }: SinkDatabaseIdentity,
  isNew = false,
): PipelineDatabaseBinding => ({
  id,
  tableIds,
  awaitsOffsets: isNew && topicIds.length === 0,
});

/** Runs `work` once at a time. The calls that arrive during a run share the next one. */
function coalesced(work: () => Promise<void>): () => Promise<void> {
  let last: Promise<unknown> = Promise.resolve();
  let next: Promise<void> | undefined;
  return () => {
    next ??= last.then(() => {
      next = undefined;
      return work();
    });
    last = next.catch(() => undefined);
    return next;
  };
}
