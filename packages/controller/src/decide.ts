/**
 * The controller's core: `decide` takes a command and the cluster metadata, and returns the
 * metadata records to write and the response, or throws an `ApiError`. It is a pure function.
 * Timeouts are tracked elsewhere (`sessions.ts`, `hand-back.ts`), and arrive here as commands.
 */
import { decideActivation } from './activation.ts';
import { decideChangeArchive, decideCommitPointers } from './archive/archive-commands.ts';
import {
  decideAlterBalancer,
  decideDecommission,
  decideRetirement,
} from './balancer/decommission.ts';
import {
  decideFence,
  decideRegistration,
  decideShutdown,
  decideUnfence,
} from './brokers/broker-commands.ts';
import type { AnswerOf, ClusterDefaults, CommandKind, CommandOf, Decision } from './commands.ts';
import { decideRemoval } from './brokers/broker-removal.ts';
import { decideAlterBrokerSettings } from './settings/broker-setting-commands.ts';
import { decideClaim } from './cluster/claims.ts';
import { decideDegradation } from './brokers/degradation.ts';
import { decideNoteClusterRunning } from './cluster/expiry-pause.ts';
import { decideFinalizeFeatures } from './cluster/feature-commands.ts';
import { decideElectFirstLeaders } from './leaders/first-elections.ts';
import { decideAlterGroupConfig } from './settings/group-commands.ts';
import type { ClusterImage } from './image.ts';
import { decideElectPreferred, decideHandBack } from './leaders/leader-commands.ts';
import { decideAlterMirror, decideCommitCheckpoints } from './mirrors/mirror-commands.ts';
import { decideAlterMoves } from './moves/move-commands.ts';
import { decideAlterPartitions, decideReportReplicas } from './leaders/partition-commands.ts';
import { decideAllocateProducerIds } from './cluster/producer-id-commands.ts';
import { decideSetReplicationFactor } from './moves/replication-factor.ts';
import { decideRestoreFromPoint } from './archive/restore-commands.ts';
import { decideAlterSchemas } from './schemas/schema-commands.ts';
import { decideAlterSecurity } from './cluster/security-commands.ts';
import type { PartitionSweep } from './sweep.ts';
import {
  decideAlterTopicConfig,
  decideCreatePartitions,
  decideCreateTopic,
  decideDeleteTopic,
} from './topics/topic-commands.ts';
import { decidePurgeTopic, decideRestoreTopic } from './topics/undo-commands.ts';

type Deciders = {
  readonly [Kind in CommandKind]: (
    image: ClusterImage,
    command: CommandOf<Kind>,
    defaults: ClusterDefaults,
  ) => Decision<AnswerOf<Kind>> | PartitionSweep<Decision<AnswerOf<Kind>>>;
};

const DECIDERS: Deciders = {
  activate: decideActivation,
  finalizeFeatures: decideFinalizeFeatures,
  noteRun: decideNoteClusterRunning,
  registerBroker: decideRegistration,
  fenceBrokers: decideFence,
  unfenceBroker: decideUnfence,
  shutDownBroker: decideShutdown,
  degradeBroker: decideDegradation,
  removeBroker: decideRemoval,
  decommissionBroker: decideDecommission,
  retireBroker: decideRetirement,
  alterBalancer: decideAlterBalancer,
  createTopic: decideCreateTopic,
  deleteTopic: decideDeleteTopic,
  restoreTopic: decideRestoreTopic,
  purgeTopic: decidePurgeTopic,
  commitPointers: decideCommitPointers,
  changeArchive: decideChangeArchive,
  restoreFromPoint: decideRestoreFromPoint,
  alterMirror: decideAlterMirror,
  commitCheckpoints: decideCommitCheckpoints,
  createPartitions: decideCreatePartitions,
  alterTopicConfig: decideAlterTopicConfig,
  alterGroupConfig: decideAlterGroupConfig,
  alterBrokerSettings: decideAlterBrokerSettings,
  alterSecurity: decideAlterSecurity,
  alterSchemas: decideAlterSchemas,
  claimChange: decideClaim,
  alterPartitions: decideAlterPartitions,
  reportReplicas: decideReportReplicas,
  alterMoves: decideAlterMoves,
  setReplicationFactor: decideSetReplicationFactor,
  electPreferred: decideElectPreferred,
  handBack: decideHandBack,
  electFirst: decideElectFirstLeaders,
  allocateProducerIds: decideAllocateProducerIds,
};

/**
 * Decides a command: returns the records to commit, and the answer. Throws an ApiError if the
 * command is refused.
 */
export function decide<Kind extends CommandKind>(
  image: ClusterImage,
  command: CommandOf<Kind> & { readonly kind: Kind },
  defaults: ClusterDefaults,
): Decision<AnswerOf<Kind>> {
  const slices = decideInSlices<Kind>(image, command, defaults);
  for (;;) {
    const next = slices.next();
    if (next.done === true) return next.value;
  }
}

/** Like `decide`, but pauses while it visits many partitions; see `sweep.ts`. */
export function* decideInSlices<Kind extends CommandKind>(
  image: ClusterImage,
  command: CommandOf<Kind> & { readonly kind: Kind },
  defaults: ClusterDefaults,
): PartitionSweep<Decision<AnswerOf<Kind>>> {
  const decided: Decision<AnswerOf<Kind>> | PartitionSweep<Decision<AnswerOf<Kind>>> = DECIDERS[
    command.kind
  ](image, command, defaults.at?.(image) ?? defaults);
  return 'records' in decided ? decided : yield* decided;
}
