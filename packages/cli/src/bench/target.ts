/** The topic of a benchmark: one that the user names, or a temporary one. */
import { randomBytes } from 'node:crypto';
import type { Relevo } from '@relevo/client';
import type { CommandContext } from '../context.ts';

export interface BenchTopicOptions {
  readonly topic?: string;
  readonly partitions: number;
  readonly replicationFactor?: number;
  readonly keep?: boolean;
}

/** Runs `work` on the topic. A temporary topic is deleted afterwards, also if `work` fails. */
export async function withBenchTopic<Result>(
  context: CommandContext,
  options: BenchTopicOptions,
  work: (relevo: Relevo, topic: string) => Promise<Result>,
): Promise<Result> {
  const relevo = await context.connect();
  const runOn = async (topic: string): Promise<Result> => {
    const result = await work(relevo, topic);
    // The figures of an interrupted run are printed, but are not those that were asked for.
    context.signal.throwIfAborted();
    return result;
  };
  if (options.topic !== undefined) {
    await relevo.admin.describeTopic(options.topic);
    return runOn(options.topic);
  }
  const topic = `bench-${randomBytes(4).toString('hex')}`;
  const { partitions, replicationFactor } = options;
  await relevo.admin.createTopic({
    topic,
    partitions,
    ...(replicationFactor !== undefined && { replicationFactor }),
  });
  try {
    return await runOn(topic);
  } finally {
    if (options.keep === true) context.out.note(`kept topic ${topic}`);
    else await relevo.admin.deleteTopic(topic, { purge: true });
  }
}
