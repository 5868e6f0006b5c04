/** Data directories with given files, for the tests of the checkers that read disks. */
import { dirname } from 'node:path/posix';
import { SILENT_LOGGER } from '@relevo/base/ports';
import { LogDirectory } from '@relevo/log/directory/log-directory';
import { replaceFileDurablyBlocking } from '@relevo/log/files/checkpoint-file';
import { offsetFileName } from '@relevo/log/files/file-names';
import { encodePartitionMetadataFile } from '@relevo/log/files/partition-metadata';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { crc32c } from '@relevo/record/crc32c';
import { Prng } from '@relevo/simulation/prng';
import { SimulatedDisk } from '@relevo/simulation/simulated-disk';

export const TOPIC_ID = 'T'.repeat(22);
export const LOG = { name: 'orders-0', topic: 'orders', partition: 0, topicId: TOPIC_ID };
export const METADATA = {
  'orders-0/partition.metadata': encodePartitionMetadataFile(TOPIC_ID, undefined),
};
export const segment = (base: number, directory = LOG.name) =>
  `${directory}/${offsetFileName(base, '.log')}`;

let batches = 0;

/** A batch of one record. All have the same size, and no two the same value. */
export function batch(header = {}): Uint8Array {
  const builder = new BatchBuilder();
  builder.append(null, String(batches++).padStart(20), NO_HEADERS, 0);
  return builder.build(header, crc32c);
}

export const torn = (bytes: Uint8Array) => bytes.slice().fill(0, -10);

export const openDirectory = (disk: SimulatedDisk) =>
  LogDirectory.open(
    { root: '/data', brokerId: 1, clusterId: 'one', newDirectoryId: () => 'D'.repeat(22) },
    { disk: disk.port(), crc32c, logger: SILENT_LOGGER, clock: { monotonicMs: () => 0 } },
  );

/** Writes the files durably. */
export function store({ disk }, files: Record<string, Uint8Array>): void {
  const port = disk.port();
  for (const [path, bytes] of Object.entries(files)) {
    port.makeDirectory(dirname(`/data/${path}`));
    replaceFileDurablyBlocking(port, `/data/${path}`, bytes);
  }
  port.syncDirectoryNow('/data');
}

export function replicaWith(files: Record<string, Uint8Array>, broker = 0) {
  const replica = { broker, disk: new SimulatedDisk({ prng: new Prng(1) }), dataDir: '/data' };
  openDirectory(replica.disk);
  store(replica, files);
  return replica;
}
