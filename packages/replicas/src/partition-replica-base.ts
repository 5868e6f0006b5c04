/** Accessors for one partition's entries in the cluster metadata. */
import { partitionName } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import type {
  ClusterImage,
  PartitionImage,
  LiveOrSoftDeletedTopic,
} from '@relevo/controller/image';
import { liveOrSoftDeletedPartitionOf } from '@relevo/controller/metadata/partition-image';
import { archivePointerOf } from '@relevo/controller/parts/archive';
import type { ArchivePointer } from '@relevo/controller/parts/archive';
import { unpromotedMirrorTopic } from '@relevo/controller/parts/mirrors';
import { isTiered } from '@relevo/controller/archive/tiering';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import {
  topicLabelOf,
  leaderEpochsBeforeLastRestore,
} from '@relevo/controller/metadata/topic-image';

export interface PartitionReplicaBaseDeps {
  readonly image: () => ClusterImage;
  readonly settingsOf: (topic: LiveOrSoftDeletedTopic) => TopicSettings;
}

/** The base class of `Partition`. Inheritance saves one object per replica, of which a broker has many. */
export class PartitionReplicaBase {
  readonly topicId: Uuid;
  /** The topic's current name. This and the next two fields are updated when the cluster metadata changes. */
  topic = '';
  isHidden = false;
  restoredAfterEpoch: number | undefined;
  readonly storageName: string;
  readonly number: number;
  /** The partition's name, such as `orders-3`. */
  readonly name: string;
  readonly #deps: PartitionReplicaBaseDeps;

  constructor(topic: LiveOrSoftDeletedTopic, number: number, deps: PartitionReplicaBaseDeps) {
    this.topicId = topic.id;
    this.storageName = topic.storageName;
    this.number = number;
    this.name = partitionName(topic.storageName, number);
    this.topicChanged(topic);
    this.#deps = deps;
  }

  topicChanged(topic: LiveOrSoftDeletedTopic): void {
    this.topic = topicLabelOf(topic);
    this.isHidden = topic.deletion !== undefined;
    this.restoredAfterEpoch = leaderEpochsBeforeLastRestore(topic)?.[this.number];
  }

  /** The partition's leader and replicas; undefined if the image does not have it any more. */
  get placement(): PartitionImage | undefined {
    return liveOrSoftDeletedPartitionOf(this.#deps.image(), this.topicId, this.number);
  }
  get pointer(): ArchivePointer {
    return archivePointerOf(this.#deps.image(), this.topicId, this.number);
  }
  get isMirrored(): boolean {
    return unpromotedMirrorTopic(this.#deps.image(), this.topicId) !== undefined;
  }
  /** The wall time until which retention is paused after a restore. Infinity while the topic is mirrored. */
  get retentionPausedUntilMs(): number {
    return this.isMirrored ? Infinity : this.pointer.pausedUntilMs;
  }
  /** Whether the topic uses tiered storage, so that local segments may be deleted once they are uploaded. */
  get isTiered(): boolean {
    const image = this.#deps.image();
    const topic = image.storedTopics.get(this.topicId);
    return topic !== undefined && isTiered(image, topic, this.#deps.settingsOf(topic));
  }
}
