/** The doctor's checks of the inter-broker listeners, and of how nodes authenticate each other. */
import type { NodeDescription } from '@relevo/rpc/gen/client/metadata';
import { nodesReachedByDoctor, type DoctorClusterFacts, type DoctorReachedNode } from './facts.ts';
import { problemFinding, okFinding, type DoctorFinding } from './findings.ts';
import { parseHostPort } from './reach.ts';
import { isLoopback } from './troubles.ts';

// --------------------------------------------------------------------------------------- listeners

export function diagnoseListeners(facts: DoctorClusterFacts): DoctorFinding[] {
  const nodes = nodesReachedByDoctor(facts);
  if (nodes.length === 0) return [];
  const findings = nodes.flatMap(({ node }) => [
    ...missingListener(node),
    ...wideListener(node),
    ...insecureListeners(node),
  ]);
  if (findings.length > 0) return findings;
  return [okFinding('listeners', 'cluster', 'every node has a listener for the other nodes')];
}

/** Reports a node whose inter-broker listener does not accept calls from other nodes. */
function missingListener(node: NodeDescription): DoctorFinding[] {
  const { nodeId, interBrokerListener: dialled, clusterListeners } = node;
  if (clusterListeners.includes(dialled)) return [];
  const found =
    `other nodes connect to its listener "${dialled}", which only serves clients ` +
    `(cluster.listener.names: ${clusterListeners.join(', ') || 'none'})`;
  const change = `add "${dialled}" to cluster.listener.names of node ${nodeId}, or set inter.broker.listener.name to one of them`;
  return [problemFinding('fail', 'listeners', `node ${nodeId}`, { found, change })];
}

const insecureListeners = (node: NodeDescription): DoctorFinding[] =>
  node.insecureListeners.map((listener) =>
    problemFinding('warn', 'listeners', `node ${node.nodeId}`, {
      found: `${listener} is NOT secure: it is plaintext, without TLS or authentication`,
      change:
        'set listener.security.protocol.map and ssl.certificate.location (docs/operating/security.md), or give the listener another name',
    }),
  );

/** Warns if a client listener accepts inter-broker calls although brokers use a different listener for those. */
function wideListener(node: NodeDescription): DoctorFinding[] {
  const { nodeId, clusterListeners, interBrokerListener, advertised } = node;
  const wide = advertised.filter(
    ({ listener, address }) =>
      listener !== interBrokerListener &&
      clusterListeners.includes(listener) &&
      !isLoopback(parseHostPort(address)?.host ?? ''),
  );
  if (wide.length === 0) return [];
  const names = wide.map(({ listener, address }) => `"${listener}" (${address})`).join(', ');
  const found = `its listener ${names} also accepts calls that only nodes make, but no node uses it`;
  const change = `remove it from cluster.listener.names of node ${nodeId}, so that it only serves clients`;
  return [problemFinding('warn', 'listeners', `node ${nodeId}`, { found, change })];
}

// ------------------------------------------------------------------------------------------ secret

export function diagnoseClusterSecret(facts: DoctorClusterFacts): DoctorFinding[] {
  const nodes = nodesReachedByDoctor(facts);
  if (nodes.length === 0) return [];
  const open = nodes.filter(({ node }) => node.membership === 'none');
  const auto = nodes.filter(({ node }) => node.membership === 'auto');
  const ids = (some: readonly DoctorReachedNode[]): string =>
    some.map(({ node }) => node.nodeId).join(', ');
  const how = 'put the same cluster.secret.file on every node and restart the nodes one by one';
  if (open.length > 0 && open.length < nodes.length) {
    const found = `node ${ids(open)} has no secret but the others have one: they cannot work together`;
    return [
      problemFinding('fail', 'secret', 'cluster', { found, change: `${how} (deploy/README.md)` }),
    ];
  }
  if (open.length > 0) {
    const isLocal = open.every(({ node }) => isOnLoopback(node));
    if (isLocal) {
      const found =
        'not set; the nodes only listen on this machine, so every local process can call them';
      return [okFinding('secret', 'cluster', found)];
    }
    const found =
      'not set: anyone who can reach a listener of the nodes can change or destroy the cluster';
    return [
      problemFinding('fail', 'secret', 'cluster', { found, change: `${how} (deploy/README.md)` }),
    ];
  }
  if (auto.length > 0) {
    const found = `node ${ids(auto)} still accepts nodes without the secret (cluster.auth.required)`;
    const change =
      'when all nodes have the secret, remove cluster.auth.required from their configuration';
    return [problemFinding('warn', 'secret', 'cluster', { found, change })];
  }
  const proof = nodes.every(({ node }) => node.membership === 'certificate')
    ? 'certificates'
    : 'it';
  return [okFinding('secret', 'cluster', `the nodes authenticate each other with ${proof}`)];
}

/** Whether the node advertises only loopback addresses on its listeners for other nodes. */
const isOnLoopback = ({ advertised, clusterListeners }: NodeDescription): boolean =>
  advertised
    .filter(({ listener }) => clusterListeners.includes(listener))
    .every(({ address }) => isLoopback(parseHostPort(address)?.host ?? ''));
