/** Turns the collected facts into findings, without I/O or clocks. */
import type { ClusterFacts } from './facts.ts';
import type { Finding } from './findings.ts';
import { checkArchive } from './judge-archive.ts';
import { checkClusterId, checkController, checkPartitions, checkQuorum } from './judge-cluster.ts';
import { checkDeletedTopics } from './judge-deleted-topics.ts';
import { checkExpiry } from './judge-expiry.ts';
import { checkListeners, checkClusterSecret } from './judge-listeners.ts';
import { checkLoad } from './judge-load.ts';
import { checkMirrors } from './judge-mirrors.ts';
import { checkMoves } from './judge-moves.ts';
import { checkBrokers, checkClocks, checkRoundTrips, checkVersions } from './judge-nodes.ts';
import { checkReaders } from './judge-readers.ts';
import { checkSchedules } from './judge-schedules.ts';
import { checkCertificates, checkDeadLetterRights, checkRights } from './judge-security.ts';
import {
  checkAdvertisedAddresses,
  checkBootstrapAddresses,
  checkAddressMismatches,
} from './judge-addresses.ts';
import { checkZones } from './judge-zones.ts';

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
