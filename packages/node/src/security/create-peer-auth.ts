import { brokerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { NodeConfig } from '../config/node-config.ts';
import type { KnownVoters } from '../metadata/known-voters.ts';
import type { MetadataPublisher } from '../metadata/metadata-publisher.ts';
import type { NodeDeps } from '../node-deps.ts';
import { PeerAuth } from './peer-auth.ts';

/** Sets up the authentication between nodes. Returns undefined if the cluster has no secret. */
export function createPeerAuth(
  config: NodeConfig,
  deps: NodeDeps,
  publisher: MetadataPublisher,
  known: KnownVoters,
): PeerAuth | undefined {
  if (deps.clusterSecrets.length === 0) return undefined;
  const nodeId = config['node.id'];
  const others = (): ReadonlyMap<BrokerId, string> => {
    const found = new Map<BrokerId, string>();
    for (const { id, address } of known.voters()) {
      if (id !== nodeId) found.set(brokerId(id), address);
    }
    for (const { id, fenced, peerAddress } of publisher.image().brokers.values()) {
      if (id !== nodeId && !fenced) found.set(id, peerAddress);
    }
    return found;
  };
  return new PeerAuth(
    { ...deps, others },
    {
      nodeId,
      clusterId: config['cluster.id'],
      secrets: deps.clusterSecrets,
      required: config['cluster.auth.required'],
    },
  );
}
