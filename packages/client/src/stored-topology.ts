import { STREAM_TOPOLOGY_TOPIC_SUFFIX, parseTopology } from '@relevo/domain/stream-topology';
import type { StoredTopology } from '@relevo/domain/stream-topology';
import { RelevoError } from '@relevo/client-connection/errors';
import type { Relevo } from './relevo.ts';

/** Reads the topology that a stream application stored when it last started; undefined if none is stored yet. */
export async function readTopology(
  relevo: Relevo,
  id: string,
): Promise<StoredTopology | undefined> {
  const topic = id + STREAM_TOPOLOGY_TOPIC_SUFFIX;
  const [{ offset: until } = { offset: 0 }] = await relevo.admin.listOffsets({
    topic,
    partitions: [0],
  });
  if (until === 0) return undefined;
  const last = { topic, partition: 0, from: { offset: until - 1 }, until };
  for await (const { value } of relevo.consumer({ partitions: [last] })) {
    const topology = parseTopology(String(value));
    if (topology !== undefined) return topology;
  }
  const message = `the last record of "${topic}" is no topology that this version knows; upgrade, or use relevo streams reset ${id}`;
  throw new RelevoError('SERIALIZATION_FAILED', message);
}
