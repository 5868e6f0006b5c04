import { z } from 'zod';
import {
  boolean,
  flag,
  ids,
  name,
  emptyObjectSchema,
  number,
  settingChanges,
  settingValues,
  string,
  warningsListSchema,
} from '../route.ts';
import type { Route } from '../route.ts';

const count = z.int32().min(1);
const sizeBytes = number
  .optional()
  .describe('On the leaders. It needs the right to describe the cluster.');

const totals = z.object({
  records: number.describe('Offsets in the logs, so markers and compacted records count too.'),
  isUpperBound: boolean.describe('Some of these offsets may not be readable records.'),
  sizeBytes,
  uncountedPartitions: number.describe(
    'Left out of `records` and `sizeBytes`, because no leader answered for them.',
  ),
});

export type TopicTotals = z.infer<typeof totals>;

const partition = z.object({
  partition: number,
  leader: number.describe('-1: none.'),
  replicas: ids.describe('The preferred leader first.'),
  isr: ids,
  adding: ids.optional().describe('Only while the partition moves, like `removing`.'),
  removing: ids.optional(),
  lag: ids
    .optional()
    .describe(
      'Offsets behind the leader, in the order of `replicas`; -1: unknown. Only if one is out of sync.',
    ),
});

const keptTopic = { topic: string, topicId: string, partitions: number };

export const TOPIC_ROUTES = {
  listTopics: {
    method: 'GET',
    path: '/v1/topics',
    summary: 'The topics that you may see',
    input: z.strictObject({}),
    output: z.object({
      topics: z.array(
        z.object({
          name: string,
          internal: boolean,
          partitions: number,
          replicationFactor: number,
          underReplicated: number,
          offline: number,
          ...totals.shape,
        }),
      ),
    }),
  },
  listPartitions: {
    method: 'GET',
    path: '/v1/partitions',
    summary: 'Where the partitions of all these topics are',
    input: z.strictObject({}),
    output: z.object({
      topics: z.array(
        z.object({ name: string, internal: boolean, partitions: z.array(partition) }),
      ),
    }),
  },
  createTopic: {
    method: 'POST',
    path: '/v1/topics',
    summary: 'Create a topic',
    input: z.strictObject({
      name,
      partitions: count.optional(),
      replicationFactor: count.optional(),
      settings: settingValues,
    }),
    output: z.object({
      topicId: string,
      partitions: number,
      replicationFactor: number,
      warnings: warningsListSchema,
    }),
  },
  describeTopic: {
    method: 'GET',
    path: '/v1/topics/{topic}',
    summary: 'The partitions and settings of a topic',
    input: z.strictObject({ topic: name }),
    output: z.object({
      name: string,
      topicId: string,
      internal: boolean,
      mirror: string.optional().describe('The topic is read-only while this mirror copies it.'),
      ...totals.shape,
      partitions: z.array(
        partition.extend({
          startOffset: number.optional(),
          endOffset: number.optional(),
          sizeBytes,
        }),
      ),
      settings: z
        .array(
          z.object({
            name: string,
            value: string,
            isDefault: boolean,
            note: string,
            meaning: string.optional(),
          }),
        )
        .describe('Empty if you may not see them.'),
    }),
  },
  alterTopicSettings: {
    method: 'PATCH',
    path: '/v1/topics/{topic}/settings',
    summary: 'Change settings of a topic',
    input: z.strictObject({ topic: name, ...settingChanges }),
    output: z.object({ warnings: warningsListSchema }),
  },
  addPartitions: {
    method: 'POST',
    path: '/v1/topics/{topic}/partitions',
    summary: 'Raise the number of partitions. Keys then belong to other partitions',
    input: z.strictObject({ topic: name, partitions: count.describe('The new total.') }),
    output: z.object({ partitions: number, warnings: warningsListSchema }),
  },
  deleteTopic: {
    method: 'DELETE',
    path: '/v1/topics/{topic}',
    summary: 'Delete a topic with all its records',
    input: z.strictObject({
      topic: name,
      purge: flag.describe('Erase it now, so that it cannot be restored.'),
    }),
    output: emptyObjectSchema,
  },
  listDeletedTopics: {
    method: 'GET',
    path: '/v1/deleted-topics',
    summary: 'List the deleted topics that can be restored, oldest first',
    input: z.strictObject({}),
    output: z.object({
      topics: z.array(
        z.object({
          ...keptTopic,
          deletedMs: number,
          expiresMs: number.describe('When it is purged, unless space is needed earlier.'),
          offlinePartitions: number,
        }),
      ),
    }),
  },
  restoreTopic: {
    method: 'POST',
    path: '/v1/deleted-topics/{topic}/restore',
    summary: 'Bring a deleted topic back',
    input: z.strictObject({
      topic: name,
      topicId: name.optional().describe('Needed if several deleted topics had the name.'),
      as: name.optional().describe('Its new name. Default: the one that it had.'),
    }),
    output: z.object(keptTopic),
  },
  purgeTopic: {
    method: 'DELETE',
    path: '/v1/deleted-topics/{topic}',
    summary: 'Erase the deleted topics of this name for good',
    input: z.strictObject({ topic: name, topicId: name.optional().describe('Only this one.') }),
    output: emptyObjectSchema,
  },
} as const satisfies Record<string, Route>;
