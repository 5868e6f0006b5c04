/**
 * The benchmarks by name. Each reads its options when it is loaded, and `run` returns whether it has passed.
 *
 * Each accepts `--quick`: the smallest run which shows that it still works. That fails on a wrong result, but not on a
 * slow one, and may run beside other tests. It leaves out peers that are costly to start or to build.
 */
export const BENCHMARKS = new Map<string, () => Promise<{ run: () => Promise<boolean> }>>([
  ['throughput', () => import('./throughput.ts')],
  ['scale', () => import('./scale.ts')],
  ['wide', () => import('./wide/wide.ts')],
  ['compaction', () => import('./compaction.ts')],
  ['recovery', () => import('./recovery.ts')],
  ['peers', () => import('./peers.ts')],
  ['everyday', () => import('./everyday/everyday.ts')],
  ['chart', () => import('./chart.ts')],
  ['sdk', () => import('./sdk/sdk.ts')],
  ['features', () => import('./features/features.ts')],
  ['groups', () => import('./groups.ts')],
  ['queue-peers', () => import('./queue-peers.ts')],
  ['streams', () => import('./streams.ts')],
  ['delays', () => import('./delays.ts')],
  ['record-ids', () => import('./record-ids.ts')],
  ['streams-state', () => import('./streams-state.ts')],
  ['streams-merge', () => import('./streams-merge.ts')],
  ['archive', () => import('./archive.ts')],
  ['schemas', () => import('./schemas.ts')],
  ['mirror', () => import('./mirror.ts')],
  ['failover', () => import('./failover.ts')],
  ['overload', () => import('./overload/overload.ts')],
  ['http', () => import('./http.ts')],
  ['mqtt', () => import('./mqtt/mqtt.ts')],
  ['connectors', () => import('./connectors/connectors.ts')],
  ['testing', () => import('./testing.ts')],
]);
