/** Finds out who uses the addresses of a local cluster: nobody, its own brokers, or another program. */
import { createServer } from 'node:net';
import { parseHostPort } from '@relevo/base/host-port';
import { CLIENT_PROTOCOLS, MQTT_PROTOCOL } from '@relevo/node/config/client-protocols';
import { CommandError } from '../exit-codes.ts';
import type { LocalBroker, LocalCluster } from './layout.ts';

/** The timeout for asking a local broker for its cluster id. An answer takes a few milliseconds. */
const ASK_TIMEOUT_MS = 500;

interface Taken {
  readonly broker: LocalBroker;
  readonly protocol: string;
  readonly address: string;
  readonly why: string;
}

/**
 * Throws if the cluster cannot listen on one of its addresses, and says who uses it if that is known.
 * @param isNew Whether the cluster does not exist yet, so that other ports can be chosen.
 */
export async function refuseTakenAddresses(cluster: LocalCluster, isNew: boolean): Promise<void> {
  const found = await Promise.all(
    cluster.brokers.flatMap((broker) => [
      whyTaken(broker, 'gRPC', broker.grpc, cluster),
      whyTaken(broker, 'HTTP', broker.http, cluster),
      ...[...broker.protocols].map(([{ name }, address]) =>
        whyTaken(broker, name, address, cluster),
      ),
    ]),
  );
  const taken = found.filter((one) => one !== undefined);
  if (taken.length === 0) return;
  const only = CLIENT_PROTOCOLS.find(({ name }) =>
    taken.every(({ protocol }) => protocol === name),
  );
  const lines = taken.map(
    ({ broker, protocol, address, why }) =>
      `\n  - ${address} (${protocol} of broker ${broker.id}): ${why}`,
  );
  throw new CommandError(
    `the cluster in ${cluster.directory} cannot start, because its ports are not free:` +
      `${lines.join('')}\nStop the programs that use them, or choose other ports with ` +
      (only === MQTT_PROTOCOL
        ? '--mqtt-port'
        : isNew
          ? '--port'
          : only !== undefined
            ? `${only.listenerKey} in the broker-*.yaml files there`
            : '--port for a new cluster with its own --data'),
  );
}

async function whyTaken(
  broker: LocalBroker,
  protocol: Taken['protocol'],
  address: string,
  cluster: LocalCluster,
): Promise<Taken | undefined> {
  const error = await listenError(address);
  if (error === undefined) return undefined;
  const taken = (why: string): Taken => ({ broker, protocol, address, why });
  if (error.code !== 'EADDRINUSE') return taken(error.message);
  const clusterId = protocol === 'gRPC' ? await clusterIdAt(cluster, address) : undefined;
  if (clusterId === undefined) return taken('in use');
  return taken(
    clusterId === cluster.clusterId
      ? 'in use by a broker of this cluster, which is already running'
      : `in use by cluster ${clusterId}`,
  );
}

/** Tests whether a server can bind to the address. Returns the error, or undefined on success. */
function listenError(address: string): Promise<NodeJS.ErrnoException | undefined> {
  const { host, port } = parseHostPort(address) ?? {};
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', resolve);
    server.listen({ host, port }, () => server.close(() => resolve(undefined)));
  });
}

/** Returns the cluster id of the broker at `address`, or undefined if no broker answers. */
export async function clusterIdAt(
  { secure }: LocalCluster,
  address: string,
  timeoutMs: number = ASK_TIMEOUT_MS,
): Promise<string | undefined> {
  const { Relevo } = await import('@relevo/client');
  try {
    const relevo = await Relevo.connect({
      brokers: [address],
      ...secure?.adminLogin(),
      connectTimeoutMs: timeoutMs,
      logLevel: 'silent',
    });
    const { clusterId } = relevo;
    await relevo.close();
    return clusterId;
  } catch {
    // The connection failed, so no broker is ready at this address.
    return undefined;
  }
}

/** Returns the brokers that are running, as shown by a response with this cluster's id at their address. */
export async function findRunningLocalBrokers(
  cluster: LocalCluster,
  brokers: readonly LocalBroker[],
): Promise<readonly LocalBroker[]> {
  const ids = await Promise.all(brokers.map(({ grpc }) => clusterIdAt(cluster, grpc)));
  return brokers.filter((_, index) => ids[index] === cluster.clusterId);
}
