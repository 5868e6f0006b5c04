/** Checks whether a pipeline can safely continue after its topics were failed over or restored. */
import type { Relevo } from '@relevo/client';
import type { OwnedPartition } from '@relevo/client/internal';
import { timelineForksSince } from '@relevo/domain/timeline';
import type { TopicTimeline } from '@relevo/domain/timeline';
import { FatalError } from '../errors.ts';
import type { Pipeline, SourcePipeline } from '../pipeline/pipeline.ts';
import { readSourceConnectorPositions } from '../read-positions.ts';
import { wasMoved } from '../targets/inherited.ts';
import { builtInConnectorWithTargetsOf } from '../targets/pipeline-targets.ts';

/** Stops the pipeline after an unsafe failover or restore, unless the user has accepted it with `acceptFork`. */
export function requireTimelineForkAccepted(
  { acceptFork = [], logger }: Pipeline,
  { id }: TopicTimeline,
  { problem, outcome }: Readonly<Record<'problem' | 'outcome', string>>,
): void {
  if (acceptFork.includes(id)) return logger.warn('going on after a fork', { why: problem });
  const ids = JSON.stringify([...acceptFork, id]);
  throw new FatalError(
    `${problem}. To ${outcome}, put this into the pipeline's file: acceptFork: ${ids}`,
  );
}

/**
 * After a failover or restore, checks that a source's positions topic and its output topic reflect
 * the same point in time, and that it takes no replication slot from a cluster that may still need
 * it. Returns the positions topic's timeline id, which changes at such events.
 */
export async function checkSourceConnectorTimeline(
  pipeline: SourcePipeline,
  { topic, metadata }: OwnedPartition,
  relevo: Relevo,
  signal: AbortSignal,
): Promise<string> {
  const { admin } = relevo;
  const history = await admin.describeTopic(topic);
  const { timeline } = history;
  const forks = timelineForksSince(history, metadata ?? '') ?? timeline.ancestors;
  if (forks.length === 0 && metadata !== undefined) return timeline.id;
  // Look for the output topic in the list first: `describeTopic` fails if we may not see the topic.
  const listed = (await admin.listTopics()).find(
    (one) => one.topic === (pipeline.topic ?? pipeline.name),
  );
  const output = listed && (await admin.describeTopic(listed.topic));
  const outputForks = output?.timeline.ancestors ?? [];
  if (forks.length === 0) {
    if (outputForks.length > 0)
      pipeline.logger.warn(
        'it begins anew in a topic that was moved or restored; if it ran before, its positions were left behind',
        { topic },
      );
    return timeline.id;
  }
  const problems: string[] = [];
  const slot = await builtInConnectorWithTargetsOf(pipeline)?.slotOf?.(
    await readSourceConnectorPositions(relevo, pipeline.id, signal),
    signal,
  );
  if (slot !== undefined && !(await wasMoved(admin, history)))
    problems.push(
      `this cluster may be a restored copy, and the slot ${slot} belongs to the original, which would miss the changes that are read here. If the original will run this pipeline again, choose another "slot" here, and run "relevo connect reset FILE"`,
    );
  const outcome = `go on from these positions${problems.length > 0 ? ' and take the slot over, because the original is gone' : ''}`;
  if ([...forks, ...outputForks.slice(-forks.length)].some(({ isConsistent }) => !isConsistent))
    problems.push(
      `"${topic}" and its records were not failed over or restored at one moment, so records may be missing or come twice. "relevo connect reset FILE" copies everything again`,
    );
  if (problems.length > 0)
    requireTimelineForkAccepted(pipeline, timeline, {
      problem: problems.join('. Also, '),
      outcome,
    });
  else
    pipeline.logger.warn(
      'its positions were moved or restored; if it had read further, what the other system has deleted since is lost',
      { timeline: timeline.id },
    );
  return timeline.id;
}
