/** Derives the defaults of the gRPC listener settings, and checks that those settings are consistent. */
import type { AdvertisedListener } from '@relevo/controller/parts/brokers';
import { DEFAULT_LISTENER, isWildcardHost } from './listener-addresses.ts';

/**
 * The settings that concern gRPC listeners, before defaults are derived from other settings.
 * `NodeConfig` documents each.
 */
interface ListenerSettings {
  readonly 'node.id': number;
  readonly 'process.roles': readonly string[];
  readonly 'controller.quorum.voters': readonly { readonly id: number; readonly address: string }[];
  readonly 'listener.grpc': readonly AdvertisedListener[];
  readonly 'advertised.grpc'?: readonly AdvertisedListener[] | undefined;
  readonly 'inter.broker.listener.name'?: string | undefined;
  readonly 'cluster.listener.names'?: readonly string[] | undefined;
}

export const interBrokerListener = (settings: ListenerSettings): string =>
  settings['inter.broker.listener.name'] ??
  settings['listener.grpc'][0]?.listener ??
  DEFAULT_LISTENER;

/**
 * Returns the names of the listeners at which other nodes reach this one, as a broker and as a
 * voter.
 */
export function interNodeListenerNames(settings: ListenerSettings): readonly string[] {
  const inter = interBrokerListener(settings);
  const voter = voterListener(settings);
  return voter === undefined || voter === inter ? [inter] : [inter, voter];
}

/**
 * Returns the name of the listener that matches this node's address in `controller.quorum.voters`.
 * Undefined if the node is not a voter, or no listener matches, as behind a proxy.
 */
function voterListener(settings: ListenerSettings): string | undefined {
  const id = settings['node.id'];
  const voter = settings['controller.quorum.voters'].find((one) => one.id === id);
  if (voter === undefined || !settings['process.roles'].includes('controller')) return undefined;
  const all = advertisedAddresses(settings);
  const portOf = (address: string): string => address.slice(address.lastIndexOf(':'));
  const samePort = settings['listener.grpc'].filter(
    ({ address }) => portOf(address) === portOf(voter.address),
  );
  const named = all.find(({ address }) => address === voter.address);
  return (named ?? (samePort.length === 1 ? samePort[0] : undefined))?.listener;
}

/** The advertised address of each listener. */
export const advertisedAddresses = (settings: ListenerSettings): readonly AdvertisedListener[] =>
  settings['listener.grpc'].map(
    (own) => settings['advertised.grpc']?.find(({ listener }) => listener === own.listener) ?? own,
  );

export function listenerConfigErrors(settings: ListenerSettings): string[] {
  const found: string[] = [];
  const names = settings['listener.grpc'].map(({ listener }) => listener);
  const known = names.join(', ');
  if (new Set(names).size !== names.length) {
    found.push(
      `listener.grpc: duplicate listener name (${known}): write name://host:port for each listener`,
    );
  }
  const told = (settings['advertised.grpc'] ?? []).map(({ listener }) => listener);
  for (const name of told.filter((one) => !names.includes(one))) {
    found.push(`advertised.grpc: listener.grpc has no "${name}", only ${known}`);
  }
  if (new Set(told).size !== told.length) found.push('advertised.grpc: duplicate listener name');
  const inter = settings['inter.broker.listener.name'];
  if (inter !== undefined && !names.includes(inter)) {
    found.push(`inter.broker.listener.name: listener.grpc has no "${inter}", only ${known}`);
  }
  found.push(...clusterListenerMistakes(settings, known));
  for (const { listener, address } of advertisedAddresses(settings)) {
    if (!isWildcardHost(address)) continue;
    const prefix = listener === DEFAULT_LISTENER ? '' : `${listener}://`;
    found.push(
      `advertised.grpc (${prefix}${address}): clients cannot connect to a wildcard address; set ` +
        `advertised.grpc to ${prefix}HOST:PORT, a name or address at which they can reach this node`,
    );
  }
  return found;
}

function clusterListenerMistakes(settings: ListenerSettings, known: string): string[] {
  const serving = settings['cluster.listener.names'];
  if (serving === undefined) return [];
  const found: string[] = [];
  const names = settings['listener.grpc'].map(({ listener }) => listener);
  for (const name of serving.filter((one) => !names.includes(one))) {
    found.push(`cluster.listener.names: listener.grpc has no "${name}", only ${known}`);
  }
  const inter = interBrokerListener(settings);
  const voter = voterListener(settings) ?? inter;
  for (const name of new Set([inter, voter])) {
    if (!names.includes(name) || serving.includes(name)) continue;
    const dialled = name === inter ? 'inter.broker.listener.name' : 'controller.quorum.voters';
    found.push(
      `cluster.listener.names (${serving.join(', ')}) does not contain "${name}", which other nodes use ` +
        `to reach this one (${dialled}): add it`,
    );
  }
  return found;
}
