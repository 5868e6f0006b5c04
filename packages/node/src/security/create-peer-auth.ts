import { brokerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { NodeConfig } from '../config/node-config.ts';
import type { KnownVoters } from '../metadata/known-voters.ts';
import type { MetadataPublisher } from '../metadata/metadata-publisher.ts';
import type { NodeDeps } from '../node-deps.ts';
import { PeerAuth } from './peer-auth.ts';

/** What a running node knows of the others. */
interface Knowledge {
  readonly publisher: MetadataPublisher;
  readonly known: KnownVoters;
}

/**
 * Sets up the authentication between nodes. Returns undefined if the cluster has no secret.
 * Without `knowledge`, it is only good for calling other nodes.
 */
export function createPeerAuth(
  config: NodeConfig,
  deps: NodeDeps,
  knowledge?: Knowledge,
): PeerAuth | undefined {
  if (deps.clusterSecrets.length === 0) return undefined;
  return new PeerAuth(
    { ...deps, others: () => (knowledge ? otherNodesOf(config, knowledge) : new Map()) },
    {
      nodeId: config['node.id'],
      clusterId: config['cluster.id'],
      secrets: deps.clusterSecrets,
      required: config['cluster.auth.required'],
    },
  );
}

/** The addresses of the other voters, and of the other brokers that are not fenced. */
function otherNodesOf(
  config: NodeConfig,
  { publisher, known }: Knowledge,
): ReadonlyMap<BrokerId, string> {
  const found = new Map(known.voters().map(({ id, address }) => [brokerId(id), address]));
  for (const { id, fenced, peerAddress } of publisher.image().brokers.values())
    if (!fenced) found.set(id, peerAddress);
  found.delete(brokerId(config['node.id']));
  return found;
}
