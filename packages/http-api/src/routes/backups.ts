import { z } from 'zod';
import { boolean, executeFlagSchema, name, number, string, text } from '../route.ts';
import type { Route } from '../route.ts';

const strings = z.array(string);
const wanted = name.describe('The id of a point, or `latest`.');
const generation = string.describe("The cluster's folder in the store.");

const point = z
  .object({
    id: string,
    timeMs: number,
    clusterId: string,
    generation,
    isRequested: boolean,
    isEncrypted: boolean,
    topics: number,
    partitions: number,
    bytes: number.describe('Of all its records. Most are shared with other points.'),
    stalePartitions: strings.describe('They had no working leader, so the point is partial.'),
  })
  .meta({ title: 'RestorePoint' });

const restoredTopic = z.object({
  topic: string,
  topicId: string,
  partitions: number,
  replicationFactor: number,
  bytes: number,
  point: string,
  warnings: strings,
});

export const BACKUP_ROUTES = {
  describeArchive: {
    method: 'GET',
    path: '/v1/backups',
    summary: 'The last restore point, what fails, and the local and remote bytes of each topic',
    input: z.strictObject({}),
    output: z.object({
      store: string.describe(
        'Empty: there is none. `(hidden)`: you may not describe the cluster, and get only `topics`.',
      ),
      generation,
      pointIntervalMs: number.describe('0: points are made only on request.'),
      points: number,
      lastPointMs: number.describe('0: there is none.'),
      problems: strings,
      restoredFrom: string.describe('The point that this cluster came from; empty: none.'),
      topics: z.array(
        z.object({
          topic: string,
          isTiered: boolean,
          localBytes: number.describe('On the leaders.'),
          remoteBytes: number,
          uploadLagBytes: number,
          partitions: number,
          restoringPartitions: number.describe('They are still being loaded from a point.'),
          retentionPausedUntilMs: number,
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
    input: z.strictObject({ point: wanted, cursor: text.default('') }),
    output: z.object({
      point: point.optional(),
      cursor: string,
      checkedBytes: number,
      problems: strings,
    }),
  },
  restoreCluster: {
    method: 'POST',
    path: '/v1/backups/points/{point}/restore',
    summary: 'Restore everything into this cluster, which must have no topics',
    input: z.strictObject({ point: wanted, execute: executeFlagSchema }),
    output: z.object({
      point: point.optional(),
      topics: z.array(restoredTopic),
      users: strings,
      acls: z.array(
        z.object({
          principal: string,
          host: string,
          action: string,
          type: string,
          name: string,
          prefixed: boolean,
          deny: boolean,
        }),
      ),
      roles: z.array(z.object({ role: string, user: string })),
      warnings: strings,
    }),
  },
  restoreTopicAt: {
    method: 'POST',
    path: '/v1/backups/points/{point}/topics/{topic}/restore',
    summary: 'Create a topic with what another one had at a point of this cluster',
    input: z.strictObject({
      point: wanted,
      topic: name,
      as: name.optional().describe('The name of the new topic. Default: the same.'),
    }),
    output: restoredTopic,
  },
  listTopicPoints: {
    method: 'GET',
    path: '/v1/backups/purged-topics/{topic}',
    summary: 'List the points that still hold a purged topic',
    input: z.strictObject({ topic: name }),
    output: z.object({ points: z.array(point) }),
  },
  eraseTopic: {
    method: 'DELETE',
    path: '/v1/backups/purged-topics/{topic}',
    summary: 'Erase the purged topics of this name from all points',
    input: z.strictObject({ topic: name }),
    output: z.object({ points: z.array(point), warnings: strings }),
  },
} as const satisfies Record<string, Route>;
