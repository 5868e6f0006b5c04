import { z } from 'zod';
import {
  booleanSchema,
  executeFlagSchema,
  defaultFalseFlagSchema,
  numericIdListSchema,
  nonNegativeInt32Schema,
  resourceNameSchema,
  emptyObjectSchema,
  numberSchema,
  recordOffsetSchema,
  settingChangeSchemaFields,
  stringSchema,
} from '../route.ts';
import type { Route } from '../route.ts';

const voter = z.object({
  id: numberSchema,
  address: stringSchema,
  matchIndex: numberSchema,
  silentForMs: numberSchema.describe('-1: unknown.'),
});
const move = {
  topic: stringSchema,
  partition: numberSchema,
  from: numericIdListSchema,
  to: numericIdListSchema,
  reason: stringSchema,
};
const plan = z.object({
  moves: z.array(z.object({ ...move, bytes: numberSchema })),
  bytes: numberSchema,
  expectedMs: numberSchema,
  notes: z.array(stringSchema),
});
const remainingMs = numberSchema.describe('-1: unknown.');
const stalled = stringSchema.describe('Why there is no progress; empty: there is.');
const bytesPerSecond = recordOffsetSchema
  .default(0)
  .describe('0: no limit. Moves always give way to clients.');
const broker = nonNegativeInt32Schema.optional().describe('Default: the whole cluster.');

export const CLUSTER_ROUTES = {
  describeCluster: {
    method: 'GET',
    path: '/v1/cluster',
    summary: 'Brokers, the quorum, and the health of partitions',
    input: z.strictObject({}),
    output: z.object({
      clusterId: stringSchema,
      controllerId: numberSchema.describe(
        '-1: none answers, and the rest is as this broker last knew it.',
      ),
      controllerTerm: numberSchema,
      committedIndex: numberSchema,
      voters: z.array(voter),
      observers: z.array(voter),
      brokers: z.array(
        z.object({
          id: numberSchema,
          address: stringSchema,
          rack: stringSchema,
          fenced: booleanSchema,
          shuttingDown: booleanSchema,
          degradation: stringSchema.describe('Why the broker is degraded; empty if it is not.'),
          leaders: numberSchema,
          preferredLeaders: numberSchema,
          replicas: numberSchema,
          inSync: numberSchema,
          usedBytes: numberSchema.optional(),
          freeBytes: numberSchema.optional(),
          overloads: z
            .array(
              z.object({ resource: stringSchema, problem: stringSchema, advice: stringSchema }),
            )
            .optional(),
          wrongClocks: z
            .array(
              z.object({
                nodeId: numberSchema,
                offsetMs: numberSchema,
                problem: stringSchema,
                advice: stringSchema,
              }),
            )
            .optional()
            .describe(
              'The nodes whose clocks are more than 10 s from the time that this broker uses.',
            ),
        }),
      ),
      topics: numberSchema,
      partitions: numberSchema,
      underReplicated: numberSchema,
      underMinIsr: numberSchema,
      offline: numberSchema,
      notPreferred: numberSchema,
      expiryPause: z
        .object({
          heldMs: numberSchema.describe('Ages are counted up to this time.'),
          untilMs: numberSchema.describe('0: no controller has confirmed the gap.'),
        })
        .optional()
        .describe('Set while deletion by age is paused, after a gap of more than a day.'),
      ailing: z.array(
        z.object({
          topic: stringSchema,
          partition: numberSchema,
          offline: numericIdListSchema,
          why: stringSchema,
        }),
      ),
    }),
  },
  describeActivity: {
    method: 'GET',
    path: '/v1/cluster/activity',
    summary: 'The traffic of the last 15 minutes, and the last 500 events. Both are oldest first',
    input: z.strictObject({
      sinceMs: recordOffsetSchema.default(0).describe('Only later samples.'),
    }),
    output: z.object({
      samples: z.array(
        z.object({
          broker: numberSchema,
          timeMs: numberSchema.describe('A multiple of 2,000.'),
          bytesIn: numberSchema.describe('Per second, like the next three.'),
          bytesOut: numberSchema,
          recordsIn: numberSchema,
          recordsOut: numberSchema,
          p50Ms: numberSchema
            .optional()
            .describe(
              'From the arrival of a batch to its acknowledgement, estimated from a histogram.',
            ),
          p99Ms: numberSchema.optional(),
        }),
      ),
      events: z.array(
        z.object({
          timeMs: numberSchema,
          level: z.enum(['info', 'good', 'warning', 'bad']),
          text: stringSchema,
        }),
      ),
    }),
  },
  describeSettings: {
    method: 'GET',
    path: '/v1/cluster/settings',
    summary: 'The settings of the cluster, or of one broker',
    input: z.strictObject({ broker }),
    output: z.object({
      settings: z.array(
        z.object({
          name: stringSchema,
          value: stringSchema,
          source: stringSchema.describe('`broker`, `cluster`, `file` or `default`.'),
          scope: stringSchema.describe(
            'How it can change: `broker` (for one, or for all), `cluster` or `restart`.',
          ),
          meaning: stringSchema,
          note: stringSchema,
        }),
      ),
    }),
  },
  alterSettings: {
    method: 'PATCH',
    path: '/v1/cluster/settings',
    summary: 'Change settings of running brokers',
    input: z.strictObject({ broker, ...settingChangeSchemaFields }),
    output: emptyObjectSchema,
  },
  listMoves: {
    method: 'GET',
    path: '/v1/cluster/moves',
    summary: 'The moves and decommissions that are running',
    input: z.strictObject({}),
    output: z.object({
      moves: z.array(
        z.object({
          ...move,
          copiedBytes: numberSchema,
          totalBytes: numberSchema,
          remainingMs,
          stalled,
        }),
      ),
      waiting: numberSchema,
      waitingBytes: numberSchema,
      remainingMs,
      decommissions: z.array(z.object({ brokerId: numberSchema, replicas: numberSchema, stalled })),
      rebalancing: booleanSchema,
      balancerMode: stringSchema,
    }),
  },
  movePartition: {
    method: 'POST',
    path: '/v1/cluster/moves',
    summary: 'Move a partition to other brokers',
    input: z.strictObject({
      topic: resourceNameSchema,
      partition: nonNegativeInt32Schema,
      replicas: z
        .array(nonNegativeInt32Schema)
        .describe('The preferred leader first. Empty: cancel the move.'),
      bytesPerSecond,
    }),
    output: emptyObjectSchema,
  },
  rebalance: {
    method: 'POST',
    path: '/v1/cluster/rebalance',
    summary: 'Plan, start or cancel the moves that even out the load',
    input: z.strictObject({
      execute: executeFlagSchema,
      cancel: defaultFalseFlagSchema,
      bytesPerSecond,
    }),
    output: plan,
  },
  decommissionBroker: {
    method: 'POST',
    path: '/v1/cluster/brokers/{broker}/decommission',
    summary: 'Empty a broker, and remove it for good',
    input: z.strictObject({
      broker: nonNegativeInt32Schema,
      cancel: defaultFalseFlagSchema,
      force: defaultFalseFlagSchema.describe('Also if partitions end on fewer racks.'),
    }),
    output: plan,
  },
} as const satisfies Record<string, Route>;
