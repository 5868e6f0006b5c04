/**
 * Finds out whether the other nodes can reach this one by its name. Only they can tell, because each
 * may have its own cache of DNS. So this node asks them to call it back.
 */
import { brokerId } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { DiscoveryService } from '@relevo/rpc/gen/cluster/discovery';
import type { NodeConfig } from '../config/node-config.ts';
import type { PeerNodeClient } from '../metadata/peer-node-client.ts';

const CALL_BACK_MS = 1500;
/** Timeout for asking another node to test a connection to this one. It must exceed the timeout of that test. */
const ANSWER_MS = 2 * CALL_BACK_MS;

export interface InboundReachabilityProbeDeps {
  readonly image: () => ClusterImage;
  readonly otherNodes: PeerNodeClient;
  /** Whether this node knows an active controller, and is not fenced. */
  readonly isServing: () => boolean;
}

export class InboundReachabilityProbe {
  readonly #nodeId: number;
  readonly #clusterId: string;
  readonly #deps: InboundReachabilityProbeDeps;
  readonly #calledBack = new Set<number>();

  constructor(config: NodeConfig, deps: InboundReachabilityProbeDeps) {
    this.#nodeId = config['node.id'];
    this.#clusterId = config['cluster.id'];
    this.#deps = deps;
  }

  routes(): RpcRoute[] {
    const self = { nodeId: this.#nodeId, clusterId: this.#clusterId };
    return [
      createRpcRoute(DiscoveryService.identify, () =>
        Promise.resolve({ ...self, serving: this.#deps.isServing() }),
      ),
      createRpcRoute(DiscoveryService.callBack, async ({ nodeId }) => ({
        nodeId: self.nodeId,
        reached: await this.#reaches(nodeId),
      })),
    ];
  }

  /** Whether any other node is serving clients. False, for example, while the whole cluster is starting. */
  isAnyServing(): Promise<boolean> {
    return new Promise((resolve) => {
      const asked = [...this.#deps.otherNodes.addresses().values()].map(async (address) => {
        const answer = await this.#deps.otherNodes.call(
          address,
          DiscoveryService.identify,
          {},
          ANSWER_MS,
        );
        if (answer !== 'silent' && answer.serving) resolve(true);
      });
      void Promise.all(asked).then(() => resolve(false));
    });
  }

  /** Asks the other nodes to connect to this one. Returns the ids of the running nodes that still cannot. */
  async nodesUnableToConnect(): Promise<number[]> {
    const request = { nodeId: this.#nodeId };
    const asked = [...this.#deps.otherNodes.addresses()].map(async ([id, address]) => {
      if (this.#calledBack.has(id)) return [];
      const answer = await this.#deps.otherNodes.call(
        address,
        DiscoveryService.callBack,
        request,
        ANSWER_MS,
      );
      if (answer === 'silent' || answer.nodeId !== id)
        return this.#deps.image().brokers.get(brokerId(id))?.fenced === false ? [id] : [];
      if (!answer.reached) return [id];
      this.#calledBack.add(id);
      return [];
    });
    return (await Promise.all(asked)).flat();
  }

  /** Whether node `id` answers at its address. Checks its identity, since stale DNS may lead to another node. */
  async #reaches(id: number): Promise<boolean> {
    const address = this.#deps.otherNodes.addresses().get(id);
    if (address === undefined) return false;
    const answer = await this.#deps.otherNodes.call(
      address,
      DiscoveryService.identify,
      {},
      CALL_BACK_MS,
    );
    if (answer === 'silent') return false;
    return answer.nodeId === id && answer.clusterId === this.#clusterId;
  }
}
