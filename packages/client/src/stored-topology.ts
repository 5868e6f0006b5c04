import { TOPOLOGY_SUFFIX, parseTopology } from '@relevo/domain/stream-topology';
import type { StoredTopology } from '@relevo/domain/stream-topology';
import { RelevoError } from './errors.ts';
import type { Relevo } from './relevo.ts';

/** The topology with which a stream application last started. Undefined: its topic is still empty. */
export async function readTopology(
  relevo: Relevo,
  id: string,
): Promise<StoredTopology | undefined> {
  const topic = id + TOPOLOGY_SUFFIX;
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
