/** Data directories with given files, for the tests of the checkers that read disks. */
import { dirname } from 'node:path/posix';
import { replaceFileNow } from '@relevo/log/files/checkpoint-file';
import { offsetFileName } from '@relevo/log/files/file-names';
import { encodeMetadata } from '@relevo/log/files/partition-metadata';
import { begin, die } from '../../log/test/lives.ts';
import { TOPIC_ID, newDisk } from '../../log/test/support.ts';

export const LOG = { name: 'orders-0', topic: 'orders', partition: 0, topicId: TOPIC_ID };
export const METADATA = { 'orders-0/partition.metadata': encodeMetadata(TOPIC_ID, undefined) };
export const segment = (base: number, directory = LOG.name) =>
  `${directory}/${offsetFileName(base, '.log')}`;

/** Writes the files durably. */
export function store({ disk }, files: Record<string, Uint8Array>): void {
  const port = disk.port();
  for (const [path, bytes] of Object.entries(files)) {
    port.makeDirectory(dirname(`/data/${path}`));
    replaceFileNow(port, `/data/${path}`, bytes);
  }
  port.syncDirectoryNow('/data');
}

export function replicaWith(files: Record<string, Uint8Array>, broker = 0) {
  const replica = { broker, disk: newDisk(), dataDir: '/data' };
  die(begin(replica.disk));
  store(replica, files);
  return replica;
}
