import type { IncomingMessage, ServerResponse } from 'node:http';
import type { ConnectionPeer, RpcRoute } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { MetadataDelta } from '@relevo/controller/replay';

export type HttpHandler = (
  request: IncomingMessage,
  response: ServerResponse,
  origin: ConnectionPeer,
) => void;

/** A subsystem of a node, which is started and stopped with the node. */
export interface NodeComponent {
  readonly name: string;
  /** Returns the RPC handlers that the component adds to the node's gRPC listeners. */
  readonly routes?: () => readonly RpcRoute[];
  /** Creates the handler for all HTTP paths but metrics and health checks. `files` has the web console's assets. */
  readonly http?: (files: ReadonlyMap<string, Uint8Array>) => Promise<HttpHandler>;
  /**
   * Starts the component, and rejects if the node cannot run. Components start one after another,
   * in the order of the list in `node.ts`.
   */
  readonly start?: () => Promise<void> | void;
  /**
   * Called with every change of the cluster image, in the order in which the components start. Must
   * not throw.
   */
  readonly imageChanged?: (delta: MetadataDelta, image: ClusterImage) => void;
  /**
   * Stops the component. Components stop in the reverse of their start order, also after a failed
   * start. `isAbrupt` means that the node has failed, so no time should be spent on handing over
   * leadership.
   */
  readonly stop?: (isAbrupt: boolean) => Promise<void> | void;
}
