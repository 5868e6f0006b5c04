/**
 * Empties the repartition topics when the only instance closes, so that any topology can follow it.
 *
 * Events leave a repartition topic in time order, so the inputs cannot simply stop: a reader would
 * wait for the writers that are behind. Instead, all inputs go on up to the time of the newest event
 * in those topics, and then announce that they have nothing older.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { NO_EVENT_TIME } from '../operators/operator.ts';
import { RepartitionInput } from '../task/repartition-input.ts';
import type { StreamTask } from '../task/task.ts';
import type { StreamsMaintenanceDeps } from './maintenance.ts';

const POLL_MS = 20;

interface DrainDeps extends StreamsMaintenanceDeps {
  /** Resolves when a commit that began after the call has ended. */
  commit(): Promise<void>;
}

/** Resolves when the topics are empty, when the instance does not run all tasks, or when the signal is aborted. */
export async function drainRepartitionTopics(deps: DrainDeps): Promise<void> {
  const { plan, admin, signal } = deps;
  const tasks = deps.tasks();
  const readers = tasks.flatMap(({ inputs }) =>
    inputs.filter((each) => each instanceof RepartitionInput),
  );
  const taskCount = plan.stages.reduce((sum, { partitions }) => sum + partitions, 0);
  if (readers.length === 0 || tasks.length < taskCount) return;
  const written = (): number =>
    tasks.reduce((sum, { state }) => sum + state.eventsRepartitioned, 0);
  const isAtEnd = async (topic: string): Promise<boolean> => {
    const ends = await admin.listOffsets({ topic, signal });
    return ends.every(({ partition, offset: end }) =>
      readers.some(
        ({ source, offset }) =>
          source.topic === topic && source.partition === partition && offset >= end,
      ),
    );
  };
  const topics = [...new Set(readers.map(({ source }) => source.topic))];
  while (!signal.aborted && !tasks.some(({ state }) => state.isOver)) {
    const newestMs = readers.reduce(
      (most, reader) => Math.max(most, reader.newestMs),
      NO_EVENT_TIME,
    );
    for (const task of tasks) task.holdAfterMs = newestMs;
    const writtenBefore = written();
    await deps.commit();
    const areAtEnd = await Promise.all(topics.map(isAtEnd));
    const isSettled = tasks.every(isIdle) && written() === writtenBefore;
    if (isSettled && areAtEnd.every(Boolean)) return;
    await sleep(POLL_MS);
  }
}

const isIdle = ({ isWaiting, state }: StreamTask): boolean =>
  !isWaiting && !state.isDraining && state.stepsWithDueTimers === 0;
