import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Origin, Route } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { MetadataDelta } from '@relevo/controller/replay';

export type HttpHandler = (
  request: IncomingMessage,
  response: ServerResponse,
  origin: Origin,
) => void;

/** One part of a node. `node.ts` lists them in order. */
export interface Component {
  readonly name: string;
  /** Served on every listener that is open to the callers of the route. */
  readonly routes?: () => readonly Route[];
  /** Serves the paths of `listener.http` other than metrics and health. `files`: those of the console, by path. */
  readonly http?: (files: ReadonlyMap<string, Uint8Array>) => Promise<HttpHandler>;
  /**
   * Called in list order; the next component starts when this has resolved. Rejects if the node
   * cannot run.
   */
  readonly start?: () => Promise<void> | void;
  /** Called in list order with every change of the cluster image. Must not throw. */
  readonly imageChanged?: (delta: MetadataDelta, image: ClusterImage) => void;
  /**
   * Called in reverse order, also after a failed start. `isAbrupt`: the node has failed, so do not
   * spend time on handing over leadership.
   */
  readonly stop?: (isAbrupt: boolean) => Promise<void> | void;
}
