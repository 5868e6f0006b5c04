import type { ClusterImage } from '@relevo/controller/image';
import { AccessControl } from '#compiled/core/access';
import { TopicMetadataService } from '#compiled/core/topic-metadata-service';

/** The topics of a node that is always up to date. */
export const knownTopics = (
  image: () => ClusterImage,
  access: AccessControl = new AccessControl(),
): TopicMetadataService =>
  new TopicMetadataService({
    clusterId: 'test',
    access,
    image,
    controllerId: () => undefined,
    freshness: {
      isInformed: true,
      isCurrent: true,
      assertInformed: () => undefined,
      untilFirstElections: () => Promise.resolve(),
      untilCurrent: () => Promise.resolve(),
    },
  });
