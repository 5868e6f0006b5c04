/**
 * Runs a source connector, on the worker that is assigned the only partition of the pipeline's
 * positions topic. Each transaction writes records and source positions, and commits the group's
 * offset for that partition. That commit fences a replaced worker, and makes its successor wait
 * until earlier transactions have ended. So the positions always match the records.
 */
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { defined } from '@relevo/base/assert';
import type { Admin, Relevo } from '@relevo/client';
import { SLOW_CALL_MS, onAbort, estimateRecordSize } from '@relevo/client/internal';
import type { OwnedPartition, PreparedRecord } from '@relevo/client/internal';
import type { SourceBatch } from '../connector.ts';
import type { SourcePipeline } from '../pipeline/pipeline.ts';
import { PinnedKeyPartitionCounts } from './key-partitions.ts';
import { SourceRecordPreparer } from './source-record-preparer.ts';
import { SourcePositions } from './source-positions.ts';
import { createSourceOutputTopicLookup } from './source-topics.ts';
import type { PipelineTask } from './task.ts';
import { PipelineTransformer } from './transformer.ts';
import { checkSourceConnectorTimeline } from './forks.ts';

/** The source is paused when this many bytes are waiting for the next transaction. */
const PENDING_BYTES_MAX = 4 * 1024 * 1024;
/** The minimum time between the starts of two transactions, unless much data is waiting. */
const COMMIT_INTERVAL_MS = 100;
const RECOVERED_MS = 1_000;

interface Pending extends Omit<SourceBatch, 'records'> {
  readonly records: readonly PreparedRecord[];
}

/** What each commit stores beside the records. */
interface Stored {
  readonly timelineId: string;
  readonly positions: SourcePositions;
  readonly keys: PinnedKeyPartitionCounts;
}

export async function runSource(
  pipeline: SourcePipeline,
  task: PipelineTask,
  relevo: Relevo,
): Promise<void> {
  const { admin } = relevo;
  const timelineId = await checkSourceConnectorTimeline(
    pipeline,
    task.partition,
    relevo,
    task.finishing,
  );
  const positions = await restore(task, admin);
  const keys = new PinnedKeyPartitionCounts(pipeline, admin, positions.headers);
  const stored = { timelineId, positions, keys };
  const resumed = positions.all();
  if (resumed.size > 0) await keys.adopt();
  if (keys.hasChanged) await commit(pipeline, task, [], stored);
  const { activity, report } = task;
  const reading = new AbortController();
  const output = new SourceRecordPreparer(
    pipeline,
    admin,
    PipelineTransformer.of(pipeline, reading.signal, activity),
    keys,
  );
  const { pollIntervalMs } = pipeline.connector;
  const expectBatch = (withinMs: number | undefined): void => {
    activity.batchDueMs = withinMs === undefined ? undefined : performance.now() + withinMs;
  };
  // What a failed attempt has left counts as unfinished until the source is read again.
  let leftOver = activity.unfinished.length;
  const dropLeftOver = (): void => {
    activity.unfinished.splice(0, leftOver);
    leftOver = 0;
  };
  const recover = (): void => {
    dropLeftOver();
    report.state = 'running';
  };
  // A source that is silent while it is idle has recovered once it stops failing. After several
  // failures that takes longer to believe, because each may have waited for a timeout.
  const isSilent = activity.isOwnConnector && pollIntervalMs === undefined;
  const quietMs = task.failures > 1 ? SLOW_CALL_MS : RECOVERED_MS;
  const recovery = isSilent ? setTimeout(recover, quietMs).unref() : undefined;
  const stopListening = onAbort(task.finishing, () => reading.abort());
  const pending: Pending[] = [];
  let pendingBytes = 0;
  let startedMs = 0;
  /** `begun` resolves when the last scheduled transaction starts, and `ended` when it has committed. */
  let [begun, ended] = [Promise.resolve(), Promise.resolve()];
  const schedule = (): void => {
    begun = ended.then(async () => {
      const waitMs = startedMs + COMMIT_INTERVAL_MS - performance.now();
      if (waitMs > 0 && pendingBytes < PENDING_BYTES_MAX / 4) await sleep(waitMs);
    });
    ended = begun.then(() => {
      [pendingBytes, startedMs] = [0, performance.now()];
      return commit(pipeline, task, pending.splice(0), stored);
    });
    ended.catch(() => reading.abort());
  };
  const skipping = skipNewPositions(task, reading.signal);
  skipping.catch(() => reading.abort());
  try {
    const topics = createSourceOutputTopicLookup(relevo, pipeline, reading.signal);
    expectBatch(pollIntervalMs);
    for await (const batch of pipeline.connector.read(resumed, reading.signal, topics)) {
      expectBatch(undefined);
      dropLeftOver();
      const bytes = batch.lag?.unit === 'bytes' ? bytesOf(batch) : 0;
      activity.unfinished.push({
        records: batch.records.length,
        bytes,
        sinceMs: performance.now(),
      });
      report.lag = batch.lag ?? report.lag;
      const records = await output.prepare(batch.records);
      for (const record of records) pendingBytes += estimateRecordSize(record);
      if (pending.push({ ...batch, records }) === 1) schedule();
      // Wait if too much is buffered. Otherwise yield, so a busy source cannot block heartbeats.
      await (pendingBytes >= PENDING_BYTES_MAX ? begun : nextTurn());
      if (reading.signal.aborted) break;
      expectBatch(pollIntervalMs ?? (hasMore(batch) ? 0 : undefined));
    }
  } finally {
    clearTimeout(recovery);
    expectBatch(undefined);
    stopListening();
    reading.abort();
    task.wake();
    await ended;
    await skipping;
  }
}

const bytesOf = ({ records }: SourceBatch): number =>
  records.reduce((sum, { value }) => sum + (value?.length ?? 0), 0);

/** Whether the source has said that more is to be read, so that its silence cannot mean that it is idle. */
const hasMore = ({ lag, progress }: SourceBatch): boolean =>
  lag?.unit === 'records'
    ? lag.amount > 0
    : progress !== undefined && progress.done < progress.total;

async function commit(
  { deadLetterTopic }: SourcePipeline,
  task: PipelineTask,
  batches: readonly Pending[],
  { timelineId, positions, keys }: Stored,
): Promise<void> {
  const { partition, report, activity } = task;
  const records = batches.flatMap((batch) => batch.records);
  const changes = new Map(batches.flatMap((batch) => Object.entries(batch.positions ?? {})));
  const stored = positions.store(partition.topic, changes, keys);
  if (records.length + stored.length > 0)
    await activity.track(
      'commit',
      undefined,
      task.deps.committer.commit(partition.progress(timelineId), records.concat(stored)),
    );
  activity.unfinished.splice(0, batches.length);
  for (const { committed, position = report.position, progress } of batches) {
    committed?.();
    Object.assign(report, { position, progress });
  }
  for (const { topic } of records) report[topic === deadLetterTopic ? 'deadLetters' : 'records']++;
  if (records.length + stored.length > 0) task.succeeded();
  else report.state = 'running';
}

async function restore(task: PipelineTask, admin: Admin): Promise<SourcePositions> {
  const { partition, finishing: signal } = task;
  const [end] = await admin.listOffsets({ topic: partition.topic, partitions: [0], signal });
  const positions = new SourcePositions();
  for (task.deps.member.seek(partition, 0); ; await task.idle()) {
    signal.throwIfAborted();
    readPositions(partition, positions);
    if ((partition.position ?? 0) >= defined(end, 'the end of a partition').offset)
      return positions;
  }
}

/** Takes the positions that this task writes as they arrive. Left unread, they would make an idle source look stalled. */
async function skipNewPositions(task: PipelineTask, signal: AbortSignal): Promise<void> {
  for (; !signal.aborted; await task.idle()) readPositions(task.partition);
}

function readPositions(partition: OwnedPartition, into?: SourcePositions): void {
  for (let record; (record = partition.peek()) !== undefined; partition.advance())
    into?.apply(record);
}
