/** Migration of data directories with an old layout, with power cuts. */
import { describe, expect, test } from 'vitest';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { METADATA_LOG_TOPIC_ID } from '@relevo/base/ids';
import type { Disk } from '@relevo/base/ports';
import type { LogDirectory } from '#compiled/directory/log-directory';
import { partitionOfDirectory, partitionDirectoryName } from '#compiled/files/partition-directory';
import { writePartitionMetadataFile } from '#compiled/files/partition-metadata';
import { Prng } from '@relevo/simulation/prng';
import { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import { historySeeds } from '../../../test/lib/history-seeds.ts';
import {
  OTHER_TOPIC_ID,
  messageOf,
  recordingLogger,
  openDirectory,
  DIRECTORY_ID,
} from './support.ts';

const open = (disk: Disk, logger = recordingLogger()): LogDirectory =>
  openDirectory(disk, { journalBackedBytesMax: undefined }, logger);

const newDisk = (seed = 1): SimulatedDisk => new SimulatedDisk({ prng: new Prng(seed) });

function write(disk: Disk, path: string, text: string): void {
  const file = disk.open(path, 'create');
  file.write(utf8Encode(text), 0);
  file.datasyncNow();
  file.close();
}

const LONG = `orders.${'x'.repeat(200)}`;

/** Creates a data directory as an older version leaves it, durably. */
function oldDirectory(disk: Disk): void {
  disk.makeDirectory('/data');
  disk.syncDirectoryNow('/');
  const properties = `version=1\ncluster.id=one\nnode.id=1\ndirectory.id=${DIRECTORY_ID}\n`;
  write(disk, '/data/meta.properties', properties);
  disk.makeDirectory('/data/__cluster_metadata-0');
  writePartitionMetadataFile(disk, '/data/__cluster_metadata-0', METADATA_LOG_TOPIC_ID);
  write(disk, '/data/__cluster_metadata-0/quorum-state', 'the state');
  write(disk, '/data/__cluster_metadata-0/00000000000000000000.log', 'the log');
  disk.syncDirectoryNow('/data/__cluster_metadata-0');
  for (const name of [`${LONG}-7`, 'orders-0']) {
    disk.makeDirectory(`/data/${name}`);
    write(disk, `/data/${name}/partition.metadata`, `version: 0\ntopic_id: ${OTHER_TOPIC_ID}`);
    write(disk, `/data/${name}/00000000000000000000.log`, name);
    disk.syncDirectoryNow(`/data/${name}`);
  }
  disk.syncDirectoryNow('/data');
}

const tree = (disk: Disk, path: string): string[] =>
  disk.list(path).flatMap(({ name, directory }) => {
    return directory ? tree(disk, `${path}/${name}`) : [`${path}/${name}`];
  });

/** A disk that loses power before change number `left`. */
function cutBefore(disk: Disk, left: number): Disk {
  const changes = new Set(['rename', 'remove', 'removeTree', 'makeDirectory', 'syncDirectoryNow']);
  const count = (): void => {
    if (left-- <= 0) throw new Error('power cut');
  };
  return new Proxy(disk, {
    get(target, key) {
      const value: unknown = Reflect.get(target, key);
      if (typeof value !== 'function') return value;
      return (...args: unknown[]): unknown => {
        if (changes.has(String(key)) || (key === 'open' && args[1] === 'create')) count();
        return Reflect.apply(value, target, args);
      };
    },
  });
}

describe('a data directory with layout 1', () => {
  test('is migrated: the quorum gets its own directory', () => {
    const disk = newDisk();
    oldDirectory(disk.port());
    const logger = recordingLogger();
    const directory = open(disk.port(), logger);
    const partitions = directory.partitions.map(({ topic, partition }) => `${topic}-${partition}`);
    expect(partitions.sort()).toEqual(['orders-0', `${LONG}-7`]);
    const files = disk.port().list('/data/quorum');
    expect(files.map(({ name }) => name)).toContain('quorum-state');
    expect(disk.port().exists('/data/__cluster_metadata-0')).toBe(false);
    expect(utf8Decode(disk.contents('/data/meta.properties'))).toMatch(/^version=2\n/);
    expect(logger.lines.map(({ event }) => event)).toContain(
      'data directory migrated to the current layout',
    );
  });

  test('survives a power cut at any step and is migrated at the next start', () => {
    let steps = 0;
    for (let isCut = true; isCut; steps++) {
      isCut = false;
      for (const seed of historySeeds(40)) {
        const disk = newDisk(seed);
        oldDirectory(disk.port());
        try {
          open(cutBefore(disk.port(), steps));
        } catch {
          isCut = true;
        }
        disk.crash();
        const found = tree(disk.port(), '/data').filter((path) => path.endsWith('quorum-state'));
        const where = `step ${steps}, seed ${seed}`;
        expect(found, where).toHaveLength(1);
        open(disk.port());
        disk.crash();
        expect(utf8Decode(disk.contents('/data/quorum/quorum-state')), where).toBe('the state');
        const log = '/data/quorum/00000000000000000000.log';
        expect(utf8Decode(disk.contents(log)), where).toBe('the log');
        for (const [topic, partition] of [['orders', 0] as const, [LONG, 7] as const]) {
          const directory = partitionDirectoryName(topic, partition);
          const path = `/data/${directory}/00000000000000000000.log`;
          expect(utf8Decode(disk.contents(path)), where).toBe(`${topic}-${partition}`);
          const found = partitionOfDirectory(disk.port(), '/data', directory);
          expect(found, where).toMatchObject({ topic, partition, topicId: OTHER_TOPIC_ID });
        }
        expect(utf8Decode(disk.contents('/data/meta.properties')), where).toMatch(/^version=2\n/);
      }
    }
    expect(steps).toBeGreaterThan(5);
  });

  test('has version 2 before the quorum is moved', () => {
    for (const seed of historySeeds(200)) {
      const disk = newDisk(seed);
      oldDirectory(disk.port());
      try {
        open(cutBefore(disk.port(), seed % 12));
      } catch {
        // The state at this point is checked below.
      }
      disk.crash();
      const isMoved = disk.port().exists('/data/quorum/quorum-state');
      const version = utf8Decode(disk.contents('/data/meta.properties')).slice(0, 9);
      if (isMoved) expect(version, `seed ${seed}`).toBe('version=2');
    }
  });

  test('can be closed cleanly after the migration', async () => {
    const disk = newDisk();
    oldDirectory(disk.port());
    disk.port().removeTree('/data/orders-0');
    disk.port().removeTree(`/data/${LONG}-7`);
    await open(disk.port()).close(new Map());
    expect(open(disk.port()).wasCleanShutdown).toBe(true);
  });

  test('is rejected and not changed if both names exist', () => {
    const disk = newDisk();
    oldDirectory(disk.port());
    disk.port().makeDirectory('/data/quorum');
    const before = tree(disk.port(), '/data');
    expect(messageOf(() => open(disk.port()))).toMatch(
      /^foreign: \/data contains both __cluster_metadata-0 \(old layout\) and quorum .*move __cluster_metadata-0 out of \/data/,
    );
    expect(tree(disk.port(), '/data').filter((path) => !path.endsWith('.lock'))).toEqual(before);
  });

  test('a topic with the name of the quorum’s log keeps its directory', () => {
    const disk = newDisk();
    oldDirectory(disk.port());
    disk.port().removeTree('/data/__cluster_metadata-0');
    disk.port().makeDirectory('/data/__cluster_metadata-0');
    writePartitionMetadataFile(disk.port(), '/data/__cluster_metadata-0', OTHER_TOPIC_ID);
    const [found] = open(disk.port()).partitions;
    expect(found).toMatchObject({ topic: '__cluster_metadata', topicId: OTHER_TOPIC_ID });
    expect(disk.port().exists('/data/quorum')).toBe(false);
  });

  test('is rejected without meta.properties', () => {
    const disk = newDisk();
    disk.port().makeDirectory('/data/quorum');
    expect(messageOf(() => open(disk.port()))).toMatch(/^foreign: .*no meta\.properties/);
  });

  test('with a newer layout is rejected', () => {
    const disk = newDisk();
    oldDirectory(disk.port());
    write(disk.port(), '/data/meta.properties', 'version=4\ncluster.id=one\nnode.id=1\n');
    expect(messageOf(() => open(disk.port()))).toMatch(
      /layout 4, but this version of relevo only supports layouts up to 3/,
    );
  });
});
