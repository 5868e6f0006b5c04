/** An image that is large enough for layered maps, snapshots in several turns, and the warning about replicas. */
import { ControllerEventLogger } from '#compiled/controller/controller-event-logger';
import { MetadataLogStreamServer } from '#compiled/controller/metadata-log-stream-server';
import { MetadataPublisher } from '#compiled/metadata/metadata-publisher';
import {
  decodeMetadataSnapshot,
  encodeMetadataSnapshot,
  encodeMetadataSnapshotYielding,
  imageFromSnapshot,
} from '#compiled/metadata/record-codec';
import { brokerId, logIndex, term, uuid, type Uuid } from '@relevo/base/ids';
import { EMPTY_IMAGE, type ClusterImage } from '@relevo/controller/image';
import { imageHash } from '@relevo/controller/metadata/image-hash';
import type { MetadataRecord } from '@relevo/controller/records';
import { fullMetadataDelta, replayMetadataRecords } from '@relevo/controller/replay';
import { followMetadataRequest, type MetadataLogPart } from '@relevo/rpc/gen/cluster/controller';
import { quorumMembers } from '@relevo/rpc/gen/cluster/discovery';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

const idOf = (number: number): Uuid => uuid(String(number).padStart(22, 'A'));

const creation = (number: number, length = 1): MetadataRecord[] => [
  { kind: 'topicCreation', topicId: idOf(number), name: `t${number}`, internal: false },
  {
    kind: 'partitionsCreation',
    topicId: idOf(number),
    first: 0,
    replicas: Array.from({ length }, () => [brokerId(2)]),
  },
];

const imageAfter = (...entries: MetadataRecord[][]): ClusterImage =>
  entries.reduce(
    (image, records) =>
      replayMetadataRecords(image, records, { index: logIndex(image.index + 1), term: term(1) })
        .image,
    EMPTY_IMAGE,
  );

test('a snapshot that takes several turns has the same bytes, and gives the same image', async () => {
  const image = imageAfter(
    ...Array.from({ length: 300 }, (_, number) => creation(number, 20)),
    [{ kind: 'topicRemoval', topicId: idOf(1) }],
    [{ kind: 'topicHiding', topicId: idOf(2), deletedMs: 1 }],
  );
  const world = new SimulationWorld({ seed: 1 });
  const bytes = await world.run(async () => {
    const encoding = encodeMetadataSnapshotYielding(image, (await world.boot('node')).timers);
    expect(encoding).toBeInstanceOf(Promise);
    return encoding;
  });
  expect(Buffer.compare(bytes, encodeMetadataSnapshot(image))).toBe(0);
  expect(imageHash(decodeMetadataSnapshot(bytes))).toBe(imageHash(image));
});

test('a broker gets a large snapshot in several messages', async () => {
  const image = imageAfter(creation(1, 11_000));

  const world = new SimulationWorld({ seed: 1 });
  const parts: MetadataLogPart[] = [];
  await world.run(async () => {
    const ports = await world.boot('node');
    const publisher = new MetadataPublisher(ports);
    publisher.restoreImage(image);
    const streams = new MetadataLogStreamServer({
      ...ports,
      publisher,
      clusterId: '',
      members: quorumMembers,
    });
    const send = (part: MetadataLogPart): boolean => parts.push(part) > 0;
    streams.follow(followMetadataRequest(), {
      send,
      end: () => undefined,
      cancel: () => undefined,
    });
  });
  const pieces = parts.slice(1).map((part) => part.snapshot?.records ?? part.snapshotRecords);
  expect(pieces).toHaveLength(3);
  const received = imageFromSnapshot({
    index: 1,
    term: 1,
    records: pieces.flat(),
    deletedTopicIds: [],
  });
  expect(imageHash(received)).toBe(imageHash(image));
});

test('new partitions beyond the tested limit cause one warning', async () => {
  const image = imageAfter(creation(1));
  const warnings: string[] = [];
  const world = new SimulationWorld({
    seed: 1,
    logLevel: 'warn',
    onLog: (line) => void warnings.push(JSON.stringify(line)),
  });
  await world.run(async () => {
    const log = new ControllerEventLogger(await world.boot('node'));
    for (const replicas of [100_000, 100_001, 100_002]) {
      const replicaCounts = new Map([[brokerId(2), { replicas, leaders: 0 }]]);
      log.write(fullMetadataDelta(image), { ...image, replicaCounts });
    }
  });
  expect(warnings).toEqual([expect.stringContaining('broker 2 has 100001 replicas')]);
});
