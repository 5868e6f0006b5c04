/** Lists the other controllers and brokers, and makes rare calls to them that need no active controller. */
import { timeoutPlusConnectLatency, type RoundTripTimeDeps } from '@relevo/base/connect-latency';
import type { Method, InjectableIoPorts } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { KnownVoters } from './known-voters.ts';

export interface PeerNodeClientDeps
  extends RoundTripTimeDeps, Pick<InjectableIoPorts, 'transport'> {
  readonly image: () => ClusterImage;
  readonly known: Pick<KnownVoters, 'members'>;
}

export class PeerNodeClient {
  readonly #nodeId: number;
  readonly #deps: PeerNodeClientDeps;

  constructor(nodeId: number, deps: PeerNodeClientDeps) {
    this.#nodeId = nodeId;
    this.#deps = deps;
  }

  /** The addresses of the other controllers and brokers, by id. */
  addresses(): Map<number, string> {
    const { voters, observers } = this.#deps.known.members();
    const others = new Map([...voters, ...observers].map(({ id, address }) => [id, address]));
    for (const { id, peerAddress } of this.#deps.image().brokers.values())
      others.set(id, peerAddress);
    others.delete(this.#nodeId);
    return others;
  }

  /** Calls another node over a new connection, so that its host name is looked up in DNS again. */
  async call<Request, Response>(
    address: string,
    method: Method<Request, Response, 'unary'>,
    request: Request,
    timeoutMs: number,
  ): Promise<Response | 'silent'> {
    const channel = this.#deps.transport.dial(address);
    try {
      const deadlineMs = timeoutPlusConnectLatency(this.#deps, timeoutMs);
      return await channel.call(method, request, { deadlineMs });
    } catch {
      return 'silent';
    } finally {
      channel.close();
    }
  }
}
