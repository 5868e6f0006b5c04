/** Checks that all nodes apply the same cluster metadata, and that it is valid (invariants K4, K6, K8). */
import { partitionName } from '@relevo/base/ids';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import type { ClusterImage } from '@relevo/controller/image';
import { imageHash } from '@relevo/controller/metadata/image-hash';
import {
  metadataRegressionsOf,
  metadataViolationsOf,
} from '@relevo/controller/metadata/invariants';
import { topicSettings } from '@relevo/controller/settings/topic-config';
import { topicLabelOf } from '@relevo/controller/metadata/topic-image';

export class MetadataImageChecker {
  /** The newest cluster metadata that any node has applied. */
  newest: ClusterImage = EMPTY_IMAGE;
  readonly #hashes = new Map<number, string>();
  /** The index of the newest image that each node has applied. */
  readonly #indexes = new Map<number, number>();

  isCurrent(node: number): boolean {
    return this.#indexes.get(node) === this.newest.index;
  }

  booted(node: number): void {
    this.#indexes.delete(node);
  }

  *applied(node: number, image: ClusterImage): Generator<string> {
    const { index } = image;
    const hash = imageHash(image);
    if (hash !== (this.#hashes.get(index) ?? hash))
      yield `K4: at index ${index}, node ${node} has another image than an earlier node`;
    if (index < (this.#indexes.get(node) ?? 0))
      yield `K4: node ${node} went back to index ${index}`;
    this.#hashes.set(index, hash);
    this.#indexes.set(node, index);
    const before = this.newest;
    if (index <= before.index) return;
    this.newest = image;
    for (const text of [...metadataViolationsOf(image), ...metadataRegressionsOf(before, image)])
      yield `K6: ${text}`;
    for (const { id, epoch, incarnationId } of image.brokers.values()) {
      const was = before.brokers.get(id);
      if (was?.epoch === epoch && was.incarnationId !== incarnationId)
        yield `K8: broker ${id} has registered again with the same epoch`;
    }
    for (const topic of image.storedTopics.values()) {
      const { partitions, config } = topic;
      const name = topicLabelOf(topic);
      if (topicSettings(config).uncleanLeaderElectionEnable) continue;
      const number = partitions.findIndex(({ uncleanEpoch }) => uncleanEpoch >= 0);
      if (number >= 0)
        yield `K6: ${partitionName(name, number)} had an unclean election, which its topic does not allow`;
    }
  }
}
