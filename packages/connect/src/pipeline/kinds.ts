/** The connectors that come with Relevo. Each is loaded when a pipeline names it. */
import type { ConnectorFactory, Sink, Source } from '../connector.ts';

export interface Kind<Made extends Source | Sink> {
  readonly create: ConnectorFactory<Made>;
  /** A whole pipeline file with comments, for `relevo connect init`. */
  readonly TEMPLATE: string;
}

export type Kinds<Made extends Source | Sink> = ReadonlyMap<string, () => Promise<Kind<Made>>>;

export const SOURCES: Kinds<Source> = new Map<string, () => Promise<Kind<Source>>>([]);

export const SINKS: Kinds<Sink> = new Map<string, () => Promise<Kind<Sink>>>([]);
