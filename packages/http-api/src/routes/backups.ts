import { z } from 'zod';
import {
  booleanSchema,
  defaultFalseFlagSchema,
  executeFlagSchema,
  resourceNameSchema,
  numberSchema,
  stringSchema,
  wellFormedStringSchema,
} from '../route.ts';
import type { Route } from '../route.ts';

const strings = z.array(stringSchema);
const wanted = resourceNameSchema.describe('The id of a point, or `latest`.');
const acceptLoss = defaultFalseFlagSchema.describe(
  'Restore the rest, if objects of the point are missing from the store.',
);
const generation = stringSchema.describe("The cluster's folder in the store.");

const isRepeat = booleanSchema.describe('An earlier call has done this, so nothing has changed.');

const point = z
  .object({
    id: stringSchema,
    timeMs: numberSchema,
    clusterId: stringSchema,
    generation,
    isRequested: booleanSchema,
    isEncrypted: booleanSchema,
    topics: numberSchema,
    partitions: numberSchema,
    bytes: numberSchema.describe('Of all its records. Most are shared with other points.'),
    stalePartitions: strings.describe('They had no working leader, so the point is partial.'),
    madeBy: stringSchema.describe('The address of the controller that made it.'),
    isDisputed: booleanSchema.describe('It may be from another cluster with the same folder.'),
  })
  .meta({ title: 'RestorePoint' });

const restoredTopic = z.object({
  topic: stringSchema,
  topicId: stringSchema,
  partitions: numberSchema,
  replicationFactor: numberSchema,
  bytes: numberSchema,
  point: stringSchema,
  warnings: strings,
});

export const BACKUP_ROUTES = {
  describeArchive: {
    method: 'GET',
    path: '/v1/backups',
    summary: 'The last restore point, what fails, and the local and remote bytes of each topic',
    input: z.strictObject({}),
    output: z.object({
      store: stringSchema.describe(
        'Empty: there is none. `(hidden)`: you may not describe the cluster, and get only `topics`.',
      ),
      generation,
      pointIntervalMs: numberSchema.describe('0: points are made only on request.'),
      points: numberSchema,
      lastPointMs: numberSchema.describe('0: there is none.'),
      problems: strings,
      dispute: stringSchema.describe('Why another cluster may have this identity; empty: none.'),
      restoredFrom: stringSchema.describe('The point that this cluster came from; empty: none.'),
      awaitsRestore: booleanSchema.describe('It serves no client until it is restored.'),
      topics: z.array(
        z.object({
          topic: stringSchema,
          isTiered: booleanSchema,
          localBytes: numberSchema.describe('On the leaders.'),
          remoteBytes: numberSchema,
          uploadLagBytes: numberSchema,
          partitions: numberSchema,
          restoringPartitions: numberSchema.describe('They are still being loaded from a point.'),
          retentionPausedUntilMs: numberSchema,
        }),
      ),
    }),
  },
  listPoints: {
    method: 'GET',
    path: '/v1/backups/points',
    summary: 'List the restore points of all clusters in the store, oldest first',
    input: z.strictObject({}),
    output: z.object({ points: z.array(point), generation, problems: strings }),
  },
  createPoint: {
    method: 'POST',
    path: '/v1/backups/points',
    summary: 'Make a restore point now',
    input: z.strictObject({}),
    output: z.object({ point }),
  },
  verifyPoint: {
    method: 'POST',
    path: '/v1/backups/points/{point}/verify',
    summary: 'Check a part of a point. Repeat it with the id and the cursor, until that is empty',
    input: z.strictObject({ point: wanted, cursor: wellFormedStringSchema.default('') }),
    output: z.object({
      point: point.optional(),
      cursor: stringSchema,
      checkedBytes: numberSchema,
      problems: strings,
    }),
  },
  restoreCluster: {
    method: 'POST',
    path: '/v1/backups/points/{point}/restore',
    summary: 'Restore everything into this cluster, which must have no topics',
    input: z.strictObject({ point: wanted, execute: executeFlagSchema, acceptLoss }),
    output: z.object({
      point: point.optional(),
      topics: z.array(restoredTopic),
      users: strings,
      acls: z.array(
        z.object({
          principal: stringSchema,
          host: stringSchema,
          action: stringSchema,
          type: stringSchema,
          name: stringSchema,
          prefixed: booleanSchema,
          deny: booleanSchema,
        }),
      ),
      roles: z.array(z.object({ role: stringSchema, user: stringSchema })),
      isRepeat,
      warnings: strings,
    }),
  },
  restoreTopicAt: {
    method: 'POST',
    path: '/v1/backups/points/{point}/topics/{topic}/restore',
    summary: 'Create a topic with what another one had at a point of this cluster',
    input: z.strictObject({
      point: wanted,
      topic: resourceNameSchema,
      as: resourceNameSchema.optional().describe('The name of the new topic. Default: the same.'),
      acceptLoss,
      groups: z
        .enum(['point', 'none'])
        .optional()
        .describe(
          'Where its groups and queues go on: at the point, or anew. Required under the same name, if it has any.',
        ),
    }),
    output: restoredTopic.extend({ isRepeat }),
  },
  planTopicRestore: {
    method: 'GET',
    path: '/v1/backups/points/{point}/topics/{topic}',
    summary: 'Show where a point has the groups and queues of a topic',
    input: z.strictObject({ point: wanted, topic: resourceNameSchema }),
    output: z.object({
      point: stringSchema,
      startOffsets: z.array(numberSchema),
      endOffsets: z.array(numberSchema),
      readers: z.array(
        z.object({
          name: stringSchema,
          isQueue: booleanSchema,
          offsets: z
            .array(numberSchema)
            .describe('By partition; -1: none. Empty: it came after the point.'),
        }),
      ),
    }),
  },
  listTopicPoints: {
    method: 'GET',
    path: '/v1/backups/purged-topics/{topic}',
    summary: 'List the points that still hold a purged topic',
    input: z.strictObject({ topic: resourceNameSchema }),
    output: z.object({ points: z.array(point) }),
  },
  eraseTopic: {
    method: 'DELETE',
    path: '/v1/backups/purged-topics/{topic}',
    summary: 'Erase the purged topics of this name from all points',
    input: z.strictObject({ topic: resourceNameSchema }),
    output: z.object({ points: z.array(point), warnings: strings }),
  },
} as const satisfies Record<string, Route>;
