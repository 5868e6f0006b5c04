/** Scripted failures that hit the metadata files in a broker's data directory. */
import { defined } from '@relevo/base/assert';
import { utf8Decode } from '@relevo/base/bytes';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import type { FailureDrillFixture, DrillScript } from './failure-drill-fixture.ts';

export const DISK_DAMAGE_DRILLS: Readonly<Record<string, DrillScript>> = {
  'damaged-peer-starts': { run: damagedPeerStarts },
  'damaged-topic-id': { hasOneVoter: true, run: damagedTopicId },
  'no-room-for-note': { hasOneVoter: true, run: noRoomForNote },
};

/** Stops a broker, flips a bit in a file, and restarts it. `at` computes the byte position from the file's text. */
async function flipAtRest(
  drill: FailureDrillFixture,
  id: number,
  file: string,
  at: (text: string) => number,
  bit: number,
): Promise<void> {
  const { disk, dataDir } = drill.cluster.replica(id);
  await drill.cluster.stop(id);
  drill.cluster.damage.markCorrupted(id);
  disk.flipBit(`${dataDir}/${file}`, at(utf8Decode(disk.contents(`${dataDir}/${file}`))), bit);
  await drill.boot(id);
}

/**
 * Voters count each other's restarts, to detect a disk that was restored from an old copy. A bit
 * flip in that count must not make a healthy voter look outdated.
 */
async function damagedPeerStarts(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([0, 1, 2]);
  const [leader, follower] = drill.roles();
  const firstDigit = (text: string): number => {
    const line = defined(new RegExp(`^${leader} \\S+ `, 'm').exec(text), 'the line of the leader');
    return line.index + line[0].length;
  };
  await flipAtRest(drill, follower, 'quorum/peer-starts', firstDigit, 1);
  await drill.kill(leader);
  await drill.boot(leader);
  await drill.world.sleep(2_000);
  await drill.untilFullyReplicated();
}

/** A bit flip changes the topic id stored in a replica's directory. The broker must fetch the replica again. */
async function damagedTopicId(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1, 2, 0]);
  const { id } = defined(drill.cluster.image.topicsByName.get(DEFAULT_WORKLOAD_TOPIC), 'the topic');
  // Find a letter in the topic id. Flipping its bit 5 changes its case, so the id stays
  // well-formed.
  const letter = (text: string): number => text.indexOf(id) + id.search(/[a-z]/i);
  await flipAtRest(drill, 2, `${DEFAULT_WORKLOAD_TOPIC}-0/partition.metadata`, letter, 5);
  await drill.untilFullyReplicated();
}

/** The disk is full just when a new log is added to the broker's list of logs. The log must stay online. */
async function noRoomForNote(drill: FailureDrillFixture): Promise<void> {
  const { disk } = drill.cluster.process(1);
  disk.fail({ operation: 'write', path: /durable-logs/, code: 'FULL', times: 1 });
  await drill.createTopic([1]);
  await drill.untilFullyReplicated();
}
