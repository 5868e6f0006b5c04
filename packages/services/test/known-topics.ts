import type { ClusterImage } from '@relevo/controller/image';
import { Access } from '#compiled/core/access';
import { Topics } from '#compiled/core/topics';

/** The topics of a node that is always up to date. */
export const knownTopics = (image: () => ClusterImage, access: Access = new Access()): Topics =>
  new Topics({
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
