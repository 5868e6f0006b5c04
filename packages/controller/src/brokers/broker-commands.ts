/**
 * Commands that change the state of a broker:
 *
 *   state          │ register          │ unfence  │ shut down      │ fence
 *   ───────────────┼───────────────────┼──────────┼────────────────┼─────────
 *   (unknown)      │ fenced            │ -        │ -              │ -
 *   fenced         │ fenced, new epoch │ serving  │ -              │ -
 *   serving        │ fenced, new epoch │ -        │ shutting down  │ fenced
 *   shutting down  │ fenced, new epoch │ -        │ repeats        │ fenced
 *
 * "-" changes nothing. The same incarnation keeps its broker epoch when it registers again.
 *
 * Fencing: the broker leads nothing, and leaves every in-sync set in which another member can
 * serve, so that the others do not wait for it. If no other member can serve, all members stay:
 * nothing is acknowledged without a leader, so each of them has all acknowledged records, and
 * whichever returns with an intact log can lead. Brokers that are found dead together are therefore
 * fenced in one decision. Otherwise, the first one would leave a set that is still as large as
 * min.insync.replicas, and would not be remembered as an eligible leader.
 *
 * Registration: the broker leaves exactly the in-sync sets in which it may have lost records
 * (invariant K8). With a different data directory, it leaves all of them. After a crash, it leaves
 * those of topics with flush.mode=os. Otherwise its records are on its disk and it stays in the
 * set, but leads nothing until it is unfenced. So after a restart of the whole cluster, every
 * replica that was in sync still is, and any of them can lead, even if some logs are damaged. A
 * leader soon drops a member that has registered again but does not follow
 * (`LeaderReplica.onFollowerRestarted`), and ignores what it reported before.
 *
 * If the last member of a set may have lost records, a replica from `elr` leads. Without one, it
 * depends: with another disk, the member leaves, and the partition has no leader until an unclean
 * election is allowed; after a crash with flush.mode=os, it leads again, but the election counts as
 * unclean.
 *
 * In a decision, partition changes come before the broker's fencing or registration and after its
 * unfencing, so that a fenced broker never leads a partition, not even between two log entries.
 */
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import { isRestoredFromOldCopy, incarnationNumber } from '@relevo/base/incarnation';
import type { BrokerEpoch, BrokerId } from '@relevo/base/ids';
import type {
  BrokerStateChangedAnswer,
  ClusterDefaults,
  ControllerDecision,
  FenceBrokers,
  RegisterBroker,
  RegisterBrokerAnswer,
  ShutDownBroker,
  UnfenceBroker,
} from '../commands.ts';
import { brokerLeaderEligibilityLookupOf } from '../leaders/elections.ts';
import type { BrokerLeaderEligibility } from '../leaders/elections.ts';
import { checkBrokerSupportsFeatureLevels } from '../cluster/feature-commands.ts';
import type { BrokerImage, ClusterImage } from '../image.ts';
import { isBrokerDegraded, isBrokerEligibleToLead } from '../image.ts';
import type { BrokerStateRecord } from '../parts/brokers.ts';
import type { PartitionChangeRecord } from '../parts/partitions.ts';
import { isrWithoutReplica } from '../leaders/partition-commands.ts';
import type { MetadataRecord } from '../records.ts';
import { collectPartitionIsrChanges } from '../sweep.ts';
import type { PausableControllerPartitionPass, PartitionIsrChangeRule } from '../sweep.ts';
import { topicSettings } from '../settings/topic-config.ts';

export function* decideBrokerRegistration(
  image: ClusterImage,
  command: RegisterBroker,
  defaults: ClusterDefaults,
): PausableControllerPartitionPass<ControllerDecision<RegisterBrokerAnswer>> {
  const { brokerId, incarnationId, directoryId } = command;
  checkCluster(image, command);
  checkBrokerSupportsFeatureLevels(image, brokerId, command.supportedFeatures);
  if (
    image.retiredDirectories.some(
      (one) => one.directoryId === directoryId && one.brokerId === brokerId,
    )
  ) {
    const message = `broker ${brokerId} was decommissioned: it can only join again with an empty data directory`;
    throw new ApiError('BROKER_DECOMMISSIONED', message);
  }
  const known = image.brokers.get(brokerId);
  if (known?.incarnationId === incarnationId) {
    return { records: [], atomic: false, response: { brokerEpoch: known.epoch } };
  }
  if (known !== undefined) checkNewest(known, command);
  if (known !== undefined && !command.predecessorGone) {
    throw new ApiError(
      'DUPLICATE_BROKER_REGISTRATION',
      `another broker with id ${brokerId} is alive at ${known.peerAddress}: give this one another node.id, ` +
        'or stop the other one; a killed broker is forgotten after its session timeout',
    );
  }
  const brokerEpoch: BrokerEpoch = image.nextBrokerEpoch;
  const otherDisk = known !== undefined && known.directoryId !== directoryId;
  const isCrash = known !== undefined && !command.wasCleanShutdown;
  // The broker may register with a different rack than before. Use the new rack when updating its
  // partitions, because `min.insync.racks` and `leader.preferred.racks` depend on it.
  const brokers = new Map(image.brokers);
  if (known !== undefined) brokers.set(brokerId, { ...known, rack: command.rack });
  const changes = yield* collectPartitionIsrChanges(
    { ...image, brokers },
    defaults,
    returned(image, { brokerId, otherDisk, isCrash }),
  );
  const doubted = isCrash && !otherDisk ? doubts(image, brokerId, changes, defaults) : [];
  const { clientAddress, peerAddress, rack, listeners } = command;
  return {
    records: [
      ...changes,
      ...doubted,
      {
        kind: 'brokerRegistration',
        brokerId,
        brokerEpoch,
        incarnationId,
        directoryId,
        clientAddress,
        peerAddress,
        rack,
        listeners,
      },
    ],
    atomic: false,
    response: { brokerEpoch },
  };
}

/**
 * Handles partitions with flush.mode=os whose last in-sync replica has crashed. It may have lost
 * acknowledged records that were not synced. It is still the best copy, so it stays in the in-sync
 * set, but its next election counts as unclean.
 */
function doubts(
  image: ClusterImage,
  brokerId: BrokerId,
  decided: readonly MetadataRecord[],
  defaults: ClusterDefaults,
): PartitionChangeRecord[] {
  const changes: PartitionChangeRecord[] = [];
  // Find the partitions whose ISR this command has already changed. They are skipped below.
  const replaced = new Set(
    decided.flatMap((one) =>
      one.kind === 'partitionChange' && one.isr !== undefined
        ? [`${one.topicId} ${one.partition}`]
        : [],
    ),
  );
  for (const topic of image.storedTopics.values()) {
    if (topicSettings(topic.config, defaults.topic).flushMode !== 'os') continue;
    topic.partitions.forEach(({ isr }, partition) => {
      if (isr.length !== 1 || isr[0] !== brokerId) return;
      if (replaced.has(`${topic.id} ${partition}`)) return;
      changes.push({
        kind: 'partitionChange',
        topicId: topic.id,
        partition,
        leader: NO_BROKER,
        isr: undefined,
        elr: undefined,
        offline: undefined,
        unclean: true,
      });
    });
  }
  return changes;
}

/**
 * Throws if a broker registers with an outdated copy of its data directory, such as an old disk
 * snapshot, which may lack acknowledged records. Each broker start adds an id to the directory. So
 * a directory is outdated if it lacks the id with which the broker last registered.
 */
function checkNewest(known: BrokerImage, command: RegisterBroker): void {
  const { brokerId, directoryId, incarnations } = command;
  if (
    known.directoryId !== directoryId ||
    !isRestoredFromOldCopy(incarnations, known.incarnationId)
  )
    return;
  throw new ApiError(
    'OLDER_DATA_DIRECTORY',
    `the data directory of broker ${brokerId} is an older copy: the cluster has seen start ` +
      `${incarnationNumber(known.incarnationId)} of it, which is missing here (in the file "incarnations"). Everything ` +
      'since then is lost: restore the newest copy if there is one; otherwise start the broker with an empty directory, and it copies ' +
      'its replicas from the others (partitions without another replica are lost)',
  );
}

function checkCluster(image: ClusterImage, command: RegisterBroker): void {
  if (image.clusterId === command.clusterId) return;
  throw new ApiError(
    'INCONSISTENT_CLUSTER_ID',
    `broker ${command.brokerId} is configured for cluster "${command.clusterId}", but this is cluster ` +
      `"${image.clusterId ?? ''}": correct cluster.id or the addresses of the controllers`,
  );
}

export function* decideBrokerFencing(
  image: ClusterImage,
  { brokers }: FenceBrokers,
  defaults: ClusterDefaults,
): PausableControllerPartitionPass<ControllerDecision<BrokerStateChangedAnswer>> {
  const known = brokers.flatMap((named) => current(image, named) ?? []);
  const leaving = known.map(({ id }) => id);
  const changes = yield* collectPartitionIsrChanges(
    image,
    defaults,
    withdraw(image, leaving, 'gone'),
  );
  // Write a fencing record only for brokers that are not fenced yet. A broker that registered and
  // went silent before it was unfenced is still fenced, and only has to leave the ISRs.
  const states = known
    .filter(({ fenced }) => !fenced)
    .map(({ id, epoch }): BrokerStateRecord => ({
      kind: 'brokerState',
      brokerId: id,
      brokerEpoch: epoch,
      fenced: true,
      shuttingDown: false,
    }));
  const records = [...changes, ...states];
  return { records, atomic: false, response: { changed: records.length > 0 } };
}

export function* decideBrokerUnfencing(
  image: ClusterImage,
  command: UnfenceBroker,
  defaults: ClusterDefaults,
): PausableControllerPartitionPass<ControllerDecision<BrokerStateChangedAnswer>> {
  const brokers = [command, ...(command.others ?? [])]
    .flatMap((named) => current(image, named) ?? [])
    .filter(({ fenced }) => fenced);
  if (brokers.length === 0) return UNCHANGED;
  const conditions = brokerLeaderEligibilityLookupOf(
    image,
    new Map(brokers.map(({ id }) => [id, 'eligible'])),
  );
  const wanted: PartitionIsrChangeRule['wanted'] = ({ replicas, leader, move, isr }) =>
    brokers.some(({ id }) => replicas.includes(id)) &&
    (conditions(leader) !== 'eligible' || isBrokerDegraded(image, leader) || move !== undefined)
      ? { isr }
      : undefined;
  const states = brokers.map(({ id, epoch }): BrokerStateRecord => ({
    kind: 'brokerState',
    brokerId: id,
    brokerEpoch: epoch,
    fenced: false,
    shuttingDown: false,
  }));
  const records = yield* collectPartitionIsrChanges(
    image,
    defaults,
    { conditions, wanted },
    states,
  );
  return { records, atomic: false, response: { changed: true } };
}

export function* decideBrokerShutdown(
  image: ClusterImage,
  command: ShutDownBroker,
  defaults: ClusterDefaults,
): PausableControllerPartitionPass<ControllerDecision<BrokerStateChangedAnswer>> {
  const { brokerId } = command;
  const broker = current(image, command);
  if (broker === undefined || broker.fenced) return UNCHANGED;
  const stops: BrokerStateRecord = {
    kind: 'brokerState',
    brokerId,
    brokerEpoch: broker.epoch,
    fenced: false,
    shuttingDown: true,
  };
  const rule = withdraw(image, [brokerId], 'stopping');
  const records = yield* collectPartitionIsrChanges(
    image,
    defaults,
    rule,
    broker.shuttingDown ? [] : [stops],
  );
  return { records, atomic: false, response: { changed: records.length > 0 } };
}

/**
 * Counts the partitions that a stopping broker still leads, and that have a replica on another live
 * broker. Its other partitions have no possible successor, so its shutdown need not wait for them.
 */
export function countLeadershipsToMove(image: ClusterImage, brokerId: BrokerId): number {
  let count = 0;
  for (const topic of image.storedTopics.values()) {
    for (const { leader, replicas } of topic.partitions) {
      if (
        leader === brokerId &&
        replicas.some((id) => id !== leader && isBrokerEligibleToLead(image, id))
      ) {
        count++;
      }
    }
  }
  return count;
}

const UNCHANGED: ControllerDecision<BrokerStateChangedAnswer> = {
  records: [],
  atomic: false,
  response: { changed: false },
};

function current(
  image: ClusterImage,
  command: { readonly brokerId: BrokerId; readonly brokerEpoch: BrokerEpoch },
): BrokerImage | undefined {
  const broker = image.brokers.get(command.brokerId);
  return broker?.epoch === command.brokerEpoch ? broker : undefined;
}

/**
 * Returns the change to apply to each partition when the `leaving` brokers stop or are fenced: they
 * lose leadership, and are removed from the ISR unless it has no other live member.
 */
function withdraw(
  image: ClusterImage,
  leaving: readonly BrokerId[],
  becomes: BrokerLeaderEligibility,
): PartitionIsrChangeRule {
  const conditions = brokerLeaderEligibilityLookupOf(
    image,
    new Map(leaving.map((id) => [id, becomes])),
  );
  const wanted: PartitionIsrChangeRule['wanted'] = ({ isr, leader }) => {
    if (!isr.some((id) => leaving.includes(id)) && !leaving.includes(leader)) return undefined;
    const others = isr.filter((id) => !leaving.includes(id));
    return { isr: others.some((id) => conditions(id) !== 'gone') ? others : isr };
  };
  return { conditions, wanted };
}

/**
 * Returns the per-partition rule for a broker that has restarted: the broker stops leading, and is
 * removed from the ISR of each partition in which it may have lost records.
 */
function returned(
  image: ClusterImage,
  how: { readonly brokerId: BrokerId; readonly otherDisk: boolean; readonly isCrash: boolean },
): PartitionIsrChangeRule {
  const { brokerId, otherDisk, isCrash } = how;
  const conditions = brokerLeaderEligibilityLookupOf(image, new Map([[brokerId, 'gone']]));
  const wanted: PartitionIsrChangeRule['wanted'] = (partition, { flushMode }) => {
    const { replicas, isr } = partition;
    if (!replicas.includes(brokerId)) return undefined;
    if (otherDisk) {
      const offline = partition.offline.filter((other) => other !== brokerId);
      return { isr: isr.filter((member) => member !== brokerId), lost: [brokerId], offline };
    }
    const syncs = flushMode !== 'os';
    const keepsAll = syncs || !isCrash;
    // Do not clear `offline` here, because the restarted broker may have forgotten that its replica
    // is damaged. The replica stays offline until the broker reports it as usable.
    return keepsAll ? { isr } : isrWithoutReplica(partition, brokerId);
  };
  return { conditions, wanted };
}
