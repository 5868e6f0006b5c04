/** What idle connections of Kafka clients cost a broker. */
import { MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import type { Figures } from '../../lib/figures.ts';
import { nowMs, processCost } from '../../lib/cluster.ts';
import type { TestCluster } from '../../lib/cluster.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { pause } from '../../lib/wait.ts';

/** Connections that are opened at the same time. */
const TOGETHER = 50;

/** Each client has asked for the metadata, as all do, and then sends nothing. */
export async function idleKafkaClients(
  cluster: TestCluster,
  { connections, heldMs }: { readonly connections: number; readonly heldMs: number },
): Promise<Figures> {
  const { pid = 0, kafkaAddress } = cluster.broker(1);
  const before = await restingCost(pid, heldMs);
  const clients: KafkaConnection[] = [];
  while (clients.length < connections) {
    const opening = Array.from({ length: TOGETHER }, async () => {
      const client = await KafkaConnection.open(kafkaAddress);
      await client.call(MetadataApi, metadataRequest({ topics: null }));
      return client;
    });
    clients.push(...(await Promise.all(opening)));
  }
  const held = await restingCost(pid, heldMs);
  let answered = 0;
  for (const client of clients) {
    const { brokers } = await client.call(MetadataApi, metadataRequest({ topics: [] }));
    answered += brokers.length > 0 ? 1 : 0;
    client.close();
  }
  return {
    idleKafkaConnections: connections,
    idleKafkaMemoryMiB: (held.rssBytes - before.rssBytes) / 2 ** 20,
    idleKafkaCpuPercent: held.cpuPercent - before.cpuPercent,
    idleKafkaLost: connections - answered,
  };
}

/** Memory at the end of the time, and the share of a core that was used during it. */
async function restingCost(
  pid: number,
  forMs: number,
): Promise<{ readonly rssBytes: number; readonly cpuPercent: number }> {
  const from = processCost(pid);
  const fromMs = nowMs();
  await pause(forMs);
  const { rssBytes, cpuMs } = processCost(pid);
  return { rssBytes, cpuPercent: ((cpuMs - from.cpuMs) / (nowMs() - fromMs)) * 100 };
}
