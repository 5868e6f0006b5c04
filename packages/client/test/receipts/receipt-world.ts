/** Three simulated brokers, and the topic "paid" with one partition that broker 0 leads. */
import { defined } from '@relevo/base/assert';
import type { RpcChannel, InjectableIoPorts } from '@relevo/base/ports';
import type { Admin, Receipt, Relevo, VerifiableReceipt } from '@relevo/client';
import { SimulatedCluster, simulatedBrokerGrpcAddress } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';

export const topic = 'paid';
export const VERIFIED = 'verified: identical identical identical';

interface Scene {
  readonly world: SimulationWorld;
  readonly cluster: SimulatedCluster;
  readonly client: Relevo;
  readonly admin: Admin;
  /** To broker 0, without the SDK. */
  readonly channel: RpcChannel;
  /** Writes one record for each key. */
  readonly write: (...keys: string[]) => Promise<Receipt[]>;
  /** The distinct results, in the form of `VERIFIED`. */
  readonly verify: (receipts: readonly VerifiableReceipt[]) => Promise<string[]>;
  /** The path of the first segment on each broker. */
  readonly segment: string;
}

export const scenario =
  (run: (scene: Scene) => Promise<void>, config: Record<string, string> = {}) =>
  async (): Promise<void> => {
    const world = new SimulationWorld({ seed: 7, limitMs: 900_000 });
    await world.run(async () => {
      const cluster = new SimulatedCluster(world, {
        settings: () => ({ 'log.cleaner.backoff.ms': '1000' }),
      });
      cluster.bootAll();
      const client = await bootSimulatedClient(world, 'client', cluster.addresses);
      const { admin } = client;
      await world.sleep(2000);
      await admin.createTopic({ topic, assignment: [[0, 1, 2]], config });
      const ports = await new Promise<InjectableIoPorts>((resolve) =>
        world.process('plain').boot(resolve),
      );
      const producer = client.producer({ receiptTokens: true });
      const { dataDir } = defined(cluster.replicas()[0], 'a broker');
      await run({
        world,
        cluster,
        client,
        admin,
        channel: ports.transport.dial(simulatedBrokerGrpcAddress(0)),
        segment: `${dataDir}/${topic}-0/${'0'.repeat(20)}.log`,
        write: (...keys) => producer.send(keys.map((key) => ({ topic, key, value: 'v' }))),
        verify: async (receipts) => {
          const texts = (await admin.verifyReceipts(receipts)).map(({ verdict, replicas }) =>
            [`${verdict}:`, ...replicas.map(({ state }) => state)].join(' '),
          );
          return [...new Set(texts)];
        },
      });
    });
  };
