/**
 * `npm run bench -- [NAME] [options]`, or `npm run bench:NAME -- [options]`
 *
 * Runs one benchmark; default: throughput. The head of its file lists its options. Exits with 1 if
 * it fails, and with 2 if the command line is wrong.
 */
import { refuseUnknown } from '../lib/command.ts';

/** Each reads its options when it is loaded. `run` returns whether it has passed. */
const BENCHMARKS = new Map<string, () => Promise<{ run: () => Promise<boolean> }>>([
  ['throughput', () => import('./throughput.ts')],
  ['scale', () => import('./scale.ts')],
  ['compaction', () => import('./compaction.ts')],
  ['recovery', () => import('./recovery.ts')],
  ['peers', () => import('./peers.ts')],
  ['chart', () => import('./chart.ts')],
  ['sdk', () => import('./sdk/sdk.ts')],
  ['groups', () => import('./groups.ts')],
  ['queue-peers', () => import('./queue-peers.ts')],
  ['streams', () => import('./streams.ts')],
  ['delays', () => import('./delays.ts')],
  ['streams-state', () => import('./streams-state.ts')],
  ['streams-merge', () => import('./streams-merge.ts')],
  ['archive', () => import('./archive.ts')],
  ['schemas', () => import('./schemas.ts')],
  ['mirror', () => import('./mirror.ts')],
  ['http', () => import('./http.ts')],
  ['mqtt', () => import('./mqtt/mqtt.ts')],
  ['connectors', () => import('./connectors/connectors.ts')],
  ['testing', () => import('./testing.ts')],
]);

const isNamed = process.argv[2]?.startsWith('-') === false;
const [name = 'throughput'] = isNamed ? process.argv.splice(2, 1) : [];
const load = BENCHMARKS.get(name) ?? refuseUnknown('benchmark', name, [...BENCHMARKS.keys()]);
const { run } = await load();
process.exit((await run()) ? 0 : 1);
