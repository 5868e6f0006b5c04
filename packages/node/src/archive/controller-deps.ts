import type { ExpiryClock } from '@relevo/base/expiry-clock';
import type { ArchiveObjectStoreClient } from '@relevo/archive/archive-object-store-client';
import type { RoundTripTimeDeps } from '@relevo/base/connect-latency';
import type { ClusterImage } from '@relevo/controller/image';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import type { LiveNodeSettings } from '../config/live-node-settings.ts';
import type { ControllerService } from '../controller/controller-service.ts';
import type { KnownVoters } from '../metadata/known-voters.ts';
import type { TopicDeletions } from '../controller/topic-deletions.ts';
import type { NodeDeps } from '../node-deps.ts';
import type { InterBrokerCalls } from '../peers/inter-broker-calls.ts';

export interface ArchiveControllerDeps
  extends
    RoundTripTimeDeps,
    Pick<
      NodeDeps,
      'clock' | 'timers' | 'random' | 'logger' | 'metrics' | 'crc32c' | 'codecs' | 'archiveCipher'
    > {
  readonly controller: Pick<
    ControllerService,
    'execute' | 'confirmed' | 'isActive' | 'speculativeImage'
  >;
  readonly brokerCalls: Pick<InterBrokerCalls, 'call' | 'sender'>;
  readonly deletions: Pick<TopicDeletions, 'sparing'>;
  readonly expiry: ExpiryClock;
  readonly image: () => ClusterImage;
  readonly settings: LiveNodeSettings;
  readonly topicDefaults: TopicSettings;
  readonly known: Pick<KnownVoters, 'addresses'>;
  readonly objects: ArchiveObjectStoreClient;
}
