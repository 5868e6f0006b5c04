/** Guards the keys that a topic has before it gets a key schema. An id before a key changes its partition. */
import { RelevoError } from '@relevo/client-connection/errors';
import type { AdminCallOptions } from '../admin-options.ts';
import { ADMIN_CALL_TIMEOUT_MS } from '../admin-rpc-caller.ts';
import {
  EARLIEST_TIMESTAMP,
  LATEST_TIMESTAMP,
  createListOffsetsSender,
  lookUpOffsets,
} from '../offset-lookup.ts';
import type { OffsetLookupDeps } from '../offset-lookup.ts';
import { undefinedIfNotFound } from './schemas-admin.ts';
import type { SchemasAdmin } from './schemas-admin.ts';
import type { Topic } from './topic.ts';

/** Throws if the topic's first key schema could move its stored keys to other partitions. */
export async function checkKeysStayPut(
  deps: OffsetLookupDeps,
  schemas: Pick<SchemasAdmin, 'get'>,
  { name: topic, key: { subject }, schemaIdIn }: Topic,
  options: AdminCallOptions,
): Promise<void> {
  if (schemaIdIn === 'header' || !(await hasRecords(deps, topic, options))) return;
  // The records may be those of a deleted version, or of a producer that has just registered one.
  if (await undefinedIfNotFound(schemas.get({ subject, topic, deleted: true, ...options }))) return;
  throw new RelevoError(
    'INCOMPATIBLE_SCHEMA',
    `topic "${topic}" has records, but subject "${subject}" has no schema, and a schema id before each key would move the keys to other partitions; ` +
      "to keep them, define the topic with { schemaIdIn: 'header' } and set its schema.id.required to false; " +
      'if they may move, or have their ids already, add the schema with "relevo schema register"',
  );
}

async function hasRecords(
  deps: OffsetLookupDeps,
  topic: string,
  { timeoutMs = ADMIN_CALL_TIMEOUT_MS, signal }: AdminCallOptions,
): Promise<boolean> {
  const { topicId, partitionCount } = await deps.metadata.waitForTopic(topic, {
    timeoutMs,
    signal,
  });
  const within = { timeoutMs, signal, ask: createListOffsetsSender('read_uncommitted') };
  const sumAt = async (timestampMs: number): Promise<number> => {
    const queries = Array.from({ length: partitionCount }, (_, partition) => ({
      name: `${topic}-${partition}`,
      topicId,
      partition,
      timestampMs,
    }));
    let sum = 0;
    await lookUpOffsets(deps, queries, within, (_, { offset }) => void (sum += offset));
    return sum;
  };
  return (await sumAt(EARLIEST_TIMESTAMP)) < (await sumAt(LATEST_TIMESTAMP));
}
