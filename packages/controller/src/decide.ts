/**
 * The controller's core: `decideControllerCommand` takes a command and the cluster metadata, and returns the
 * metadata records to write and the response, or throws an `ApiError`. It is a pure function.
 * Timeouts are tracked elsewhere (`sessions.ts`, `hand-back.ts`), and arrive here as commands.
 */
import { decideControllerActivation } from './activation.ts';
import {
  decideAlterObjectStoreMetadata,
  decideCommitArchivePointers,
} from './archive/archive-commands.ts';
import {
  decideAlterBalancer,
  decideDecommission,
  decideBrokerRetirement,
} from './balancer/decommission.ts';
import {
  decideBrokerFencing,
  decideBrokerRegistration,
  decideBrokerShutdown,
  decideBrokerUnfencing,
} from './brokers/broker-commands.ts';
import type {
  ControllerAnswerOf,
  ClusterDefaults,
  ControllerCommandKind,
  ControllerCommandOf,
  ControllerDecision,
} from './commands.ts';
import { decideBrokerRemoval } from './brokers/broker-removal.ts';
import { decideAlterBrokerSettings } from './settings/broker-setting-commands.ts';
import { decideAdminChangeClaim } from './cluster/claims.ts';
import { decideDegradation } from './brokers/degradation.ts';
import { decideNoteClusterRunning } from './cluster/expiry-pause.ts';
import { decideFinalizeFeatures } from './cluster/feature-commands.ts';
import { decideElectFirstLeaders } from './leaders/first-elections.ts';
import { decideAlterGroupConfig } from './settings/group-commands.ts';
import type { ClusterImage } from './image.ts';
import { decideElectPreferred, decideHandBackLeadership } from './leaders/leader-commands.ts';
import { decideAlterMirror, decideCommitMirrorCheckpoints } from './mirrors/mirror-commands.ts';
import { decideAlterReassignments } from './moves/move-commands.ts';
import {
  decideAlterPartitions,
  decideReportOfflineReplicas,
} from './leaders/partition-commands.ts';
import { decideAllocateProducerIds } from './cluster/producer-id-commands.ts';
import { decideSetReplicationFactor } from './moves/replication-factor.ts';
import { decideRestoreFromPoint } from './archive/restore-commands.ts';
import { decideAlterSchemas } from './schemas/schema-commands.ts';
import { decideAlterSecurity } from './cluster/security-commands.ts';
import type { PausableControllerPartitionPass } from './sweep.ts';
import {
  decideAlterTopicConfig,
  decideCreatePartitions,
  decideCreateTopic,
  decideDeleteTopic,
} from './topics/topic-commands.ts';
import { decidePurgeTopic, decideUndeleteTopic } from './topics/undo-commands.ts';

type Deciders = {
  readonly [Kind in ControllerCommandKind]: (
    image: ClusterImage,
    command: ControllerCommandOf<Kind>,
    defaults: ClusterDefaults,
  ) =>
    | ControllerDecision<ControllerAnswerOf<Kind>>
    | PausableControllerPartitionPass<ControllerDecision<ControllerAnswerOf<Kind>>>;
};

const DECIDERS: Deciders = {
  activate: decideControllerActivation,
  finalizeFeatures: decideFinalizeFeatures,
  noteRun: decideNoteClusterRunning,
  registerBroker: decideBrokerRegistration,
  fenceBrokers: decideBrokerFencing,
  unfenceBroker: decideBrokerUnfencing,
  shutDownBroker: decideBrokerShutdown,
  degradeBroker: decideDegradation,
  removeBroker: decideBrokerRemoval,
  decommissionBroker: decideDecommission,
  retireBroker: decideBrokerRetirement,
  alterBalancer: decideAlterBalancer,
  createTopic: decideCreateTopic,
  deleteTopic: decideDeleteTopic,
  restoreTopic: decideUndeleteTopic,
  purgeTopic: decidePurgeTopic,
  commitPointers: decideCommitArchivePointers,
  changeArchive: decideAlterObjectStoreMetadata,
  restoreFromPoint: decideRestoreFromPoint,
  alterMirror: decideAlterMirror,
  commitCheckpoints: decideCommitMirrorCheckpoints,
  createPartitions: decideCreatePartitions,
  alterTopicConfig: decideAlterTopicConfig,
  alterGroupConfig: decideAlterGroupConfig,
  alterBrokerSettings: decideAlterBrokerSettings,
  alterSecurity: decideAlterSecurity,
  alterSchemas: decideAlterSchemas,
  claimChange: decideAdminChangeClaim,
  alterPartitions: decideAlterPartitions,
  reportReplicas: decideReportOfflineReplicas,
  alterMoves: decideAlterReassignments,
  setReplicationFactor: decideSetReplicationFactor,
  electPreferred: decideElectPreferred,
  handBack: decideHandBackLeadership,
  electFirst: decideElectFirstLeaders,
  allocateProducerIds: decideAllocateProducerIds,
};

/**
 * Decides a command: returns the records to commit, and the answer. Throws an ApiError if the
 * command is refused.
 */
export function decideControllerCommand<Kind extends ControllerCommandKind>(
  image: ClusterImage,
  command: ControllerCommandOf<Kind> & { readonly kind: Kind },
  defaults: ClusterDefaults,
): ControllerDecision<ControllerAnswerOf<Kind>> {
  const slices = decideCommandInSlices<Kind>(image, command, defaults);
  for (;;) {
    const next = slices.next();
    if (next.done === true) return next.value;
  }
}

/** Like `decideControllerCommand`, but pauses while it visits many partitions; see `sweep.ts`. */
export function* decideCommandInSlices<Kind extends ControllerCommandKind>(
  image: ClusterImage,
  command: ControllerCommandOf<Kind> & { readonly kind: Kind },
  defaults: ClusterDefaults,
): PausableControllerPartitionPass<ControllerDecision<ControllerAnswerOf<Kind>>> {
  const decided:
    | ControllerDecision<ControllerAnswerOf<Kind>>
    | PausableControllerPartitionPass<ControllerDecision<ControllerAnswerOf<Kind>>> = DECIDERS[
    command.kind
  ](image, command, defaults.at?.(image) ?? defaults);
  return 'records' in decided ? decided : yield* decided;
}
