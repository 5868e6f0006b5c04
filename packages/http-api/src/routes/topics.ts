import { z } from 'zod';
import {
  booleanSchema,
  defaultFalseFlagSchema,
  numericIdListSchema,
  resourceNameSchema,
  emptyObjectSchema,
  numberSchema,
  settingChangeSchemaFields,
  settingValuesSchema,
  stringSchema,
  warningsListSchema,
} from '../route.ts';
import type { Route } from '../route.ts';

const count = z.int32().min(1);
const sizeBytes = numberSchema
  .optional()
  .describe('On the leaders. It needs the right to describe the cluster.');

const totals = z.object({
  records: numberSchema.describe(
    'Offsets in the logs, so markers and compacted records count too.',
  ),
  isUpperBound: booleanSchema.describe('Some of these offsets may not be readable records.'),
  sizeBytes,
  uncountedPartitions: numberSchema.describe(
    'Left out of `records` and `sizeBytes`, because no leader answered for them.',
  ),
});

export type TopicTotals = z.infer<typeof totals>;

const partition = z.object({
  partition: numberSchema,
  leader: numberSchema.describe('-1: none.'),
  replicas: numericIdListSchema.describe('The preferred leader first.'),
  isr: numericIdListSchema,
  adding: numericIdListSchema
    .optional()
    .describe('Only while the partition moves, like `removing`.'),
  removing: numericIdListSchema.optional(),
  lag: numericIdListSchema
    .optional()
    .describe(
      'Offsets behind the leader, in the order of `replicas`; -1: unknown. Only if one is out of sync.',
    ),
});

const keptTopic = { topic: stringSchema, topicId: stringSchema, partitions: numberSchema };

export const TOPIC_ROUTES = {
  listTopics: {
    method: 'GET',
    path: '/v1/topics',
    summary: 'The topics that you may see',
    input: z.strictObject({}),
    output: z.object({
      topics: z.array(
        z.object({
          name: stringSchema,
          internal: booleanSchema,
          partitions: numberSchema,
          replicationFactor: numberSchema.describe('Of the partition with the fewest replicas.'),
          replicationFactorMax: numberSchema
            .optional()
            .describe('Set if other partitions have more.'),
          underReplicated: numberSchema,
          offline: numberSchema,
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
        z.object({ name: stringSchema, internal: booleanSchema, partitions: z.array(partition) }),
      ),
    }),
  },
  createTopic: {
    method: 'POST',
    path: '/v1/topics',
    summary: 'Create a topic',
    input: z.strictObject({
      name: resourceNameSchema,
      partitions: count.optional(),
      replicationFactor: count.optional(),
      settings: settingValuesSchema,
    }),
    output: z.object({
      topicId: stringSchema,
      partitions: numberSchema,
      replicationFactor: numberSchema,
      warnings: warningsListSchema,
    }),
  },
  describeTopic: {
    method: 'GET',
    path: '/v1/topics/{topic}',
    summary: 'The partitions and settings of a topic',
    input: z.strictObject({ topic: resourceNameSchema }),
    output: z.object({
      name: stringSchema,
      topicId: stringSchema,
      internal: booleanSchema,
      mirror: stringSchema
        .optional()
        .describe('The topic is read-only while this mirror copies it.'),
      restorableForMs: numberSchema.describe(
        'How long the topic could be restored after a deletion. 0: it would be erased at once.',
      ),
      ...totals.shape,
      partitions: z.array(
        partition.extend({
          startOffset: numberSchema.optional(),
          endOffset: numberSchema.optional(),
          sizeBytes,
        }),
      ),
      settings: z
        .array(
          z.object({
            name: stringSchema,
            value: stringSchema,
            isDefault: booleanSchema,
            brokers: z
              .array(z.object({ broker: numberSchema, value: stringSchema }))
              .describe('The brokers of the topic on which another default is in effect.'),
            note: stringSchema,
            meaning: stringSchema.optional(),
          }),
        )
        .describe('Empty if you may not see them.'),
    }),
  },
  alterTopicSettings: {
    method: 'PATCH',
    path: '/v1/topics/{topic}/settings',
    summary: 'Change settings of a topic',
    input: z.strictObject({ topic: resourceNameSchema, ...settingChangeSchemaFields }),
    output: z.object({ warnings: warningsListSchema }),
  },
  addPartitions: {
    method: 'POST',
    path: '/v1/topics/{topic}/partitions',
    summary: 'Raise the number of partitions. Keys then belong to other partitions',
    input: z.strictObject({
      topic: resourceNameSchema,
      partitions: count.describe('The new total.'),
    }),
    output: z.object({ partitions: numberSchema, warnings: warningsListSchema }),
  },
  deleteTopic: {
    method: 'DELETE',
    path: '/v1/topics/{topic}',
    summary: 'Delete a topic with all its records',
    input: z.strictObject({
      topic: resourceNameSchema,
      purge: defaultFalseFlagSchema.describe('Erase it now, so that it cannot be restored.'),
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
          deletedMs: numberSchema,
          expiresMs: numberSchema.describe('When it is purged, unless space is needed earlier.'),
          offlinePartitions: numberSchema,
        }),
      ),
    }),
  },
  restoreTopic: {
    method: 'POST',
    path: '/v1/deleted-topics/{topic}/restore',
    summary: 'Bring a deleted topic back',
    input: z.strictObject({
      topic: resourceNameSchema,
      topicId: resourceNameSchema
        .optional()
        .describe('Needed if several deleted topics had the name.'),
      as: resourceNameSchema.optional().describe('Its new name. Default: the one that it had.'),
    }),
    output: z.object(keptTopic),
  },
  purgeTopic: {
    method: 'DELETE',
    path: '/v1/deleted-topics/{topic}',
    summary: 'Erase the deleted topics of this name for good',
    input: z.strictObject({
      topic: resourceNameSchema,
      topicId: resourceNameSchema.optional().describe('Only this one.'),
    }),
    output: emptyObjectSchema,
  },
} as const satisfies Record<string, Route>;
