/** Turns the collected facts into findings, without I/O or clocks. */
import type { ClusterFacts } from './facts.ts';
import type { Finding } from './findings.ts';
import { checkArchive } from './check-archive.ts';
import { checkClusterId, checkController, checkPartitions, checkQuorum } from './check-cluster.ts';
import { checkDeletedTopics } from './check-deleted-topics.ts';
import { checkExpiry } from './check-expiry.ts';
import { checkListeners, checkClusterSecret } from './check-listeners.ts';
import { checkLoad } from './check-load.ts';
import { checkMirrors } from './check-mirrors.ts';
import { checkMoves } from './check-moves.ts';
import { checkBrokers, checkClocks, checkRoundTrips, checkVersions } from './check-nodes.ts';
import { checkReaders } from './check-readers.ts';
import { checkSchedules } from './check-schedules.ts';
import { checkCertificates, checkDeadLetterRights, checkRights } from './check-security.ts';
import {
  checkAdvertisedAddresses,
  checkBootstrapAddresses,
  checkAddressMismatches,
} from './check-addresses.ts';
import { checkZones } from './check-zones.ts';

export const runChecks = (facts: ClusterFacts): readonly Finding[] => [
  ...checkBootstrapAddresses(facts),
  ...checkClusterId(facts),
  ...checkAdvertisedAddresses(facts),
  ...checkAddressMismatches(facts),
  ...checkBrokers(facts),
  ...checkVersions(facts),
  ...checkClocks(facts),
  ...checkQuorum(facts),
  ...checkController(facts),
  ...checkPartitions(facts),
  ...checkLoad(facts),
  ...checkZones(facts),
  ...checkMoves(facts),
  ...checkDeletedTopics(facts),
  ...checkExpiry(facts),
  ...checkSchedules(facts),
  ...checkReaders(facts),
  ...checkArchive(facts),
  ...checkMirrors(facts),
  ...checkListeners(facts),
  ...checkClusterSecret(facts),
  ...checkCertificates(facts),
  ...checkRights(facts),
  ...checkDeadLetterRights(facts),
  ...checkRoundTrips(facts),
];
