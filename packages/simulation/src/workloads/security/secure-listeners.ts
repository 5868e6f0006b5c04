/** Extra listeners that require a login, for the security workload. Other workloads use listeners without one. */
import { assert } from '@relevo/base/assert';
import type { RpcChannel, InjectableIoPorts } from '@relevo/base/ports';
import { Relevo } from '@relevo/client';
import type { SaslOptions } from '@relevo/client';
import { createAuthorizationHeaderFactory } from '@relevo/client/internal';
import {
  simulatedBrokerGrpcAddress,
  simulatedBrokerHost,
} from '../../cluster/simulated-cluster.ts';
import { simulatedCodecs } from '../../world/simulated-codecs.ts';
import { SimulatedTransport } from '../../world/simulated-transport.ts';
import { SIMULATED_KAFKA_LISTENER_SETTINGS } from '../kafka/simulated-kafka-client-factory.ts';

export const AUTH_STALENESS_MS = 1_000;
/** The name of the topic and of the queue to which the security workload grants and revokes access. */
export const ACL_GUARDED_RESOURCE_NAME = 'guarded';

const grpcAddressOf = (id: number): string => `${simulatedBrokerHost(id)}:9095`;
export const simulatedSecureKafkaAddressOf = (id: number): string =>
  `${simulatedBrokerHost(id)}:9094`;

export const simulatedSecureListenerSettings = (id: number): Record<string, string> => ({
  'listener.grpc': `default://${simulatedBrokerGrpcAddress(id)},users://${grpcAddressOf(id)}`,
  'listener.kafka': `default://${SIMULATED_KAFKA_LISTENER_SETTINGS['listener.kafka']},users://${simulatedSecureKafkaAddressOf(id)}`,
  'listener.security.protocol.map': 'default:PLAINTEXT,users:SASL_PLAINTEXT',
  'sasl.admin.password.file': 'given',
  'sasl.plaintext.secrets.allowed': 'true',
  'security.stale.metadata.max.ms': String(AUTH_STALENESS_MS),
  'super.users': 'User:ANONYMOUS',
});

/** Connects an SDK client with a SASL login. `onChannel` is called for each gRPC channel that it opens. */
export function connectSdkWithSaslLogin(
  ports: InjectableIoPorts,
  sasl: SaslOptions,
  onChannel?: (channel: RpcChannel) => void,
): Promise<Relevo> {
  const { transport } = ports;
  assert(transport instanceof SimulatedTransport, 'the client is simulated');
  const dial = (address: string): RpcChannel => {
    const channel = transport.dial(
      address,
      undefined,
      createAuthorizationHeaderFactory(sasl, ports),
    );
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
