/** Turns the collected facts into findings, without I/O or clocks. */
import type { DoctorClusterFacts } from './facts.ts';
import type { DoctorFinding } from './findings.ts';
import { diagnoseArchive } from './check-archive.ts';
import {
  diagnoseClusterId,
  diagnoseController,
  diagnosePartitions,
  diagnoseQuorum,
} from './check-cluster.ts';
import { diagnoseCopies } from './check-copies.ts';
import { diagnoseDeletedTopics } from './check-deleted-topics.ts';
import { diagnoseExpiryPauses } from './check-expiry.ts';
import { diagnoseOpenFiles } from './check-files.ts';
import { diagnoseListeners, diagnoseClusterSecret } from './check-listeners.ts';
import { diagnoseBrokerLoad } from './check-load.ts';
import { diagnoseMirrors } from './check-mirrors.ts';
import { diagnoseReplicaMoves } from './check-moves.ts';
import {
  diagnoseBrokers,
  diagnoseClockSkew,
  diagnoseRoundTripTimes,
  diagnoseNodeVersions,
} from './check-nodes.ts';
import { diagnoseAbandoned } from './check-abandoned.ts';
import { diagnoseGroupsAndQueues } from './check-readers.ts';
import { diagnoseSchedules } from './check-schedules.ts';
import {
  diagnoseCertificates,
  diagnoseDeadLetterAcls,
  diagnoseAcls,
  diagnoseUnmatchableAcls,
} from './check-security.ts';
import {
  diagnoseAdvertisedAddresses,
  diagnoseBootstrapAddresses,
  diagnoseAddressMismatches,
} from './check-addresses.ts';
import { diagnoseFrozenTopics } from './check-switches.ts';
import { diagnoseZones } from './check-zones.ts';

export const runDoctorChecks = (facts: DoctorClusterFacts): readonly DoctorFinding[] => [
  ...diagnoseBootstrapAddresses(facts),
  ...diagnoseClusterId(facts),
  ...diagnoseAdvertisedAddresses(facts),
  ...diagnoseAddressMismatches(facts),
  ...diagnoseBrokers(facts),
  ...diagnoseNodeVersions(facts),
  ...diagnoseClockSkew(facts),
  ...diagnoseQuorum(facts),
  ...diagnoseController(facts),
  ...diagnosePartitions(facts),
  ...diagnoseCopies(facts),
  ...diagnoseBrokerLoad(facts),
  ...diagnoseZones(facts),
  ...diagnoseReplicaMoves(facts),
  ...diagnoseDeletedTopics(facts),
  ...diagnoseExpiryPauses(facts),
  ...diagnoseSchedules(facts),
  ...diagnoseGroupsAndQueues(facts),
  ...diagnoseAbandoned(facts),
  ...diagnoseArchive(facts),
  ...diagnoseMirrors(facts),
  ...diagnoseFrozenTopics(facts),
  ...diagnoseListeners(facts),
  ...diagnoseClusterSecret(facts),
  ...diagnoseOpenFiles(facts),
  ...diagnoseCertificates(facts),
  ...diagnoseAcls(facts),
  ...diagnoseDeadLetterAcls(facts),
  ...diagnoseUnmatchableAcls(facts),
  ...diagnoseRoundTripTimes(facts),
];
