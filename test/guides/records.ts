/** What the programs of a guide have written and printed. */
import { EventEmitter } from 'node:events';
import type { Relevo } from '@relevo/client';

/** The committed values of a topic, as text. */
export async function valuesOf(relevo: Relevo, topic: string): Promise<string[]> {
  const ends = await relevo.admin.listOffsets({ topic, isolation: 'read_committed' });
  const partitions = ends.map(({ partition, offset }) => ({ topic, partition, until: offset }));
  const values: string[] = [];
  for await (const { value } of relevo.consumer({ partitions, from: 'earliest' }))
    values.push(String(value));
  return values;
}

export async function createTopics(relevo: Relevo, ...topics: string[]): Promise<void> {
  for (const topic of topics) await relevo.admin.createTopic({ topic });
}

/** Globals for an excerpt, so that the test sees what it prints, and can send it signals. */
export function ownGlobals() {
  const printed: unknown[][] = [];
  const log = (...values: unknown[]): number => printed.push(values);
  return { printed, console: { log, error: log }, process: new EventEmitter() };
}
