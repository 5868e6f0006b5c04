/**
 * A microservice that prints the messages in a topic. Instances with the same group share the messages: each message is
 * printed by one of them, and messages with the same key by the same one, in order. Without a group, every instance prints
 * every new message (publish/subscribe).
 */
import type { ConsumedRecord, Relevo } from '@relevo/client';

export interface ExampleConsumerServiceOptions {
  readonly topic: string;
  readonly group?: string | undefined;
  /**
   * Where to start reading; with a group, only in partitions that it has never read. Default: latest, and earliest with a
   * group.
   */
  readonly from?: 'earliest' | 'latest';
  readonly print: (line: string) => void;
  /** Aborting it stops the service. */
  readonly signal: AbortSignal;
}

/** Resolves when `signal` is aborted; rejects on an error. */
export async function runExampleConsumerService(
  relevo: Relevo,
  {
    topic,
    group,
    from = group === undefined ? 'latest' : 'earliest',
    ...rest
  }: ExampleConsumerServiceOptions,
): Promise<void> {
  const { print, signal } = rest;
  const consumer =
    group === undefined
      ? relevo.consumer({ topics: [topic], from, signal })
      : relevo.consumer({
          group,
          topics: [topic],
          from,
          signal,
          onAssigned: ({ partitions, reason }) =>
            print(`got ${partitions.map(({ partition }) => partition).join(' ')}: ${reason}`),
          onRevoked: ({ partitions, reason }) =>
            print(`gave up ${partitions.map(({ partition }) => partition).join(' ')}: ${reason}`),
        });
  try {
    await consumer.start();
    print(`reading ${topic} ${group === undefined ? `from ${from}` : `in group ${group}`}`);
    for await (const record of consumer) print(lineOf(record));
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}

function lineOf({
  topic,
  partition,
  offset,
  timestamp,
  key,
  value,
}: ConsumedRecord<Buffer | null, Buffer | null>): string {
  const time = new Date(timestamp).toISOString();
  const name = key === null ? '' : ` ${key.toString()}:`;
  return `${time} ${topic}-${partition}@${offset}${name} ${String(value)}`;
}
