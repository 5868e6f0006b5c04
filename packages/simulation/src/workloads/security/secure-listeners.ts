/** Extra listeners that require a login, for the security workload. Other workloads use listeners without one. */
import { assert } from '@relevo/base/assert';
import type { Channel, Ports } from '@relevo/base/ports';
import { Relevo } from '@relevo/client';
import type { SaslOptions } from '@relevo/client';
import { createLogin } from '@relevo/client/internal';
import { addressOf, simulatedBrokerHost } from '../../cluster/simulated-cluster.ts';
import { simulatedCodecs } from '../../world/simulated-codecs.ts';
import { SimulatedTransport } from '../../world/simulated-transport.ts';
import { KAFKA_SETTINGS } from '../kafka/kafka-clients.ts';

export const AUTH_STALENESS_MS = 1_000;
/** The name of the topic and of the queue to which the security workload grants and revokes access. */
export const ACL_GUARDED_RESOURCE_NAME = 'guarded';

const grpcAddressOf = (id: number): string => `${simulatedBrokerHost(id)}:9095`;
export const kafkaAddressOf = (id: number): string => `${simulatedBrokerHost(id)}:9094`;

export const secureListenerSettings = (id: number): Record<string, string> => ({
  'listener.grpc': `default://${addressOf(id)},users://${grpcAddressOf(id)}`,
  'listener.kafka': `default://${KAFKA_SETTINGS['listener.kafka']},users://${kafkaAddressOf(id)}`,
  'listener.security.protocol.map': 'default:PLAINTEXT,users:SASL_PLAINTEXT',
  'sasl.admin.password.file': 'given',
  'sasl.plaintext.secrets.allowed': 'true',
  'security.stale.metadata.max.ms': String(AUTH_STALENESS_MS),
  'super.users': 'User:ANONYMOUS',
});

/** Connects an SDK client with a SASL login. `onChannel` is called for each gRPC channel that it opens. */
export function logIn(
  ports: Ports,
  sasl: SaslOptions,
  onChannel?: (channel: Channel) => void,
): Promise<Relevo> {
  const { transport } = ports;
  assert(transport instanceof SimulatedTransport, 'the client is simulated');
  const dial = (address: string): Channel => {
    const channel = transport.dial(address, undefined, createLogin(sasl, ports));
    onChannel?.(channel);
    return channel;
  };
  return Relevo.over(
    {
      ...ports,
      codecs: simulatedCodecs,
      transport: { dial, probe: transport.probe.bind(transport) },
    },
    { brokers: [0, 1, 2].map(grpcAddressOf), connectTimeoutMs: 600_000, waitForBrokers: true },
  );
}
