/** The connectors that come with Relevo. Each is loaded when a pipeline names it. */
import type { ConnectorFactory, Sink, Source } from '../connector.ts';
import { FatalError } from '../errors.ts';

export interface ConnectorKind<Made extends Source | Sink> {
  readonly create: ConnectorFactory<Made>;
  /** A whole pipeline file with comments, for `relevo connect init`. */
  readonly TEMPLATE: string;
}

export type ConnectorKinds<Made extends Source | Sink> = ReadonlyMap<
  string,
  () => Promise<ConnectorKind<Made>>
>;

export const SOURCE_KINDS: ConnectorKinds<Source> = new Map<
  string,
  () => Promise<ConnectorKind<Source>>
>([
  ['files', () => import('../connectors/files/source.ts')],
  ['postgres', () => import('../connectors/postgres/source.ts')],
  ['mongodb', () => import('../connectors/mongodb/source.ts')],
]);

export const SINK_KINDS: ConnectorKinds<Sink> = new Map<string, () => Promise<ConnectorKind<Sink>>>(
  [
    ['files', () => import('../connectors/objects/local.ts')],
    ['s3', () => import('../connectors/objects/s3.ts')],
    ['hdfs', () => import('../connectors/objects/hdfs.ts')],
    ['postgres', () => import('../connectors/postgres/sink.ts')],
    ['mongodb', () => import('../connectors/mongodb/sink.ts')],
    ['cassandra', () => import('../connectors/cassandra/sink.ts')],
    ['http', () => import('../connectors/http/sink.ts')],
  ],
);

/** A commented pipeline file for a kind such as `postgres-in` or `s3-out`. Rejects with a FatalError. */
export async function pipelineTemplate(kind: string): Promise<string> {
  const all = new Map<string, () => Promise<ConnectorKind<Source | Sink>>>();
  for (const [name, load] of SOURCE_KINDS) all.set(`${name}-in`, load);
  for (const [name, load] of SINK_KINDS) all.set(`${name}-out`, load);
  const found = await all.get(kind)?.();
  if (found !== undefined) return found.TEMPLATE;
  throw new FatalError(`there is no kind "${kind}"; use ${[...all.keys()].join(', ')}`);
}
