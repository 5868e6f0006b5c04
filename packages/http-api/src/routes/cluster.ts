import { z } from 'zod';
import {
  boolean,
  executeFlagSchema,
  flag,
  ids,
  index,
  name,
  emptyObjectSchema,
  number,
  offset,
  settingChanges,
  string,
} from '../route.ts';
import type { Route } from '../route.ts';

const voter = z.object({
  id: number,
  address: string,
  matchIndex: number,
  silentForMs: number.describe('-1: unknown.'),
});
const move = { topic: string, partition: number, from: ids, to: ids, reason: string };
const plan = z.object({
  moves: z.array(z.object({ ...move, bytes: number })),
  bytes: number,
  expectedMs: number,
  notes: z.array(string),
});
const remainingMs = number.describe('-1: unknown.');
const stalled = string.describe('Why there is no progress; empty: there is.');
const bytesPerSecond = offset.default(0).describe('0: no limit. Moves always give way to clients.');
const broker = index.optional().describe('Default: the whole cluster.');

export const CLUSTER_ROUTES = {
  describeCluster: {
    method: 'GET',
    path: '/v1/cluster',
    summary: 'Brokers, the quorum, and the health of partitions',
    input: z.strictObject({}),
    output: z.object({
      clusterId: string,
      controllerId: number.describe(
        '-1: none answers, and the rest is as this broker last knew it.',
      ),
      controllerTerm: number,
      committedIndex: number,
      voters: z.array(voter),
      observers: z.array(voter),
      brokers: z.array(
        z.object({
          id: number,
          address: string,
          rack: string,
          fenced: boolean,
          shuttingDown: boolean,
          degradation: string.describe('Why the broker is degraded; empty if it is not.'),
          leaders: number,
          preferredLeaders: number,
          replicas: number,
          inSync: number,
          usedBytes: number.optional(),
          freeBytes: number.optional(),
          overloads: z
            .array(z.object({ resource: string, problem: string, advice: string }))
            .optional(),
          wrongClocks: z
            .array(z.object({ nodeId: number, offsetMs: number, problem: string, advice: string }))
            .optional()
            .describe(
              'The nodes whose clocks are more than 10 s from the time that this broker uses.',
            ),
        }),
      ),
      topics: number,
      partitions: number,
      underReplicated: number,
      underMinIsr: number,
      offline: number,
      notPreferred: number,
      expiryPause: z
        .object({
          heldMs: number.describe('Ages are counted up to this time.'),
          untilMs: number.describe('0: no controller has confirmed the gap.'),
        })
        .optional()
        .describe('Set while deletion by age is paused, after a gap of more than a day.'),
      ailing: z.array(z.object({ topic: string, partition: number, offline: ids, why: string })),
    }),
  },
  describeActivity: {
    method: 'GET',
    path: '/v1/cluster/activity',
    summary: 'The traffic of the last 15 minutes, and the last 500 events. Both are oldest first',
    input: z.strictObject({ sinceMs: offset.default(0).describe('Only later samples.') }),
    output: z.object({
      samples: z.array(
        z.object({
          broker: number,
          timeMs: number.describe('A multiple of 2,000.'),
          bytesIn: number.describe('Per second, like the next three.'),
          bytesOut: number,
          recordsIn: number,
          recordsOut: number,
          p50Ms: number
            .optional()
            .describe(
              'From the arrival of a batch to its acknowledgement, estimated from a histogram.',
            ),
          p99Ms: number.optional(),
        }),
      ),
      events: z.array(
        z.object({
          timeMs: number,
          level: z.enum(['info', 'good', 'warning', 'bad']),
          text: string,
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
          name: string,
          value: string,
          source: string.describe('`broker`, `cluster`, `file` or `default`.'),
          scope: string.describe(
            'How it can change: `broker` (for one, or for all), `cluster` or `restart`.',
          ),
          meaning: string,
          note: string,
        }),
      ),
    }),
  },
  alterSettings: {
    method: 'PATCH',
    path: '/v1/cluster/settings',
    summary: 'Change settings of running brokers',
    input: z.strictObject({ broker, ...settingChanges }),
    output: emptyObjectSchema,
  },
  listMoves: {
    method: 'GET',
    path: '/v1/cluster/moves',
    summary: 'The moves and decommissions that are running',
    input: z.strictObject({}),
    output: z.object({
      moves: z.array(
        z.object({ ...move, copiedBytes: number, totalBytes: number, remainingMs, stalled }),
      ),
      waiting: number,
      waitingBytes: number,
      remainingMs,
      decommissions: z.array(z.object({ brokerId: number, replicas: number, stalled })),
      rebalancing: boolean,
      balancerMode: string,
    }),
  },
  movePartition: {
    method: 'POST',
    path: '/v1/cluster/moves',
    summary: 'Move a partition to other brokers',
    input: z.strictObject({
      topic: name,
      partition: index,
      replicas: z.array(index).describe('The preferred leader first. Empty: cancel the move.'),
      bytesPerSecond,
    }),
    output: emptyObjectSchema,
  },
  rebalance: {
    method: 'POST',
    path: '/v1/cluster/rebalance',
    summary: 'Plan, start or cancel the moves that even out the load',
    input: z.strictObject({ execute: executeFlagSchema, cancel: flag, bytesPerSecond }),
    output: plan,
  },
  decommissionBroker: {
    method: 'POST',
    path: '/v1/cluster/brokers/{broker}/decommission',
    summary: 'Empty a broker, and remove it for good',
    input: z.strictObject({
      broker: index,
      cancel: flag,
      force: flag.describe('Also if partitions end on fewer racks.'),
    }),
    output: plan,
  },
} as const satisfies Record<string, Route>;
