/** Turns the collected facts into findings, without I/O or clocks. */
import type { Facts } from './facts.ts';
import type { Finding } from './findings.ts';
import { judgeArchive } from './judge-archive.ts';
import { judgeClusterId, judgeController, judgePartitions, judgeQuorum } from './judge-cluster.ts';
import { judgeDeletedTopics } from './judge-deleted-topics.ts';
import { judgeExpiry } from './judge-expiry.ts';
import { judgeListeners, judgeSecret } from './judge-listeners.ts';
import { judgeLoad } from './judge-load.ts';
import { judgeMirrors } from './judge-mirrors.ts';
import { judgeMoves } from './judge-moves.ts';
import { judgeBrokers, judgeClocks, judgeRoundTrips, judgeVersions } from './judge-nodes.ts';
import { judgeReaders } from './judge-readers.ts';
import { judgeSchedules } from './judge-schedules.ts';
import { judgeCertificates, judgeDeadLetters, judgeRights } from './judge-security.ts';
import { judgeAdvertised, judgeGiven, judgeNames } from './judge-addresses.ts';
import { judgeZones } from './judge-zones.ts';

export const judge = (facts: Facts): readonly Finding[] => [
  ...judgeGiven(facts),
  ...judgeClusterId(facts),
  ...judgeAdvertised(facts),
  ...judgeNames(facts),
  ...judgeBrokers(facts),
  ...judgeVersions(facts),
  ...judgeClocks(facts),
  ...judgeQuorum(facts),
  ...judgeController(facts),
  ...judgePartitions(facts),
  ...judgeLoad(facts),
  ...judgeZones(facts),
  ...judgeMoves(facts),
  ...judgeDeletedTopics(facts),
  ...judgeExpiry(facts),
  ...judgeSchedules(facts),
  ...judgeReaders(facts),
  ...judgeArchive(facts),
  ...judgeMirrors(facts),
  ...judgeListeners(facts),
  ...judgeSecret(facts),
  ...judgeCertificates(facts),
  ...judgeRights(facts),
  ...judgeDeadLetters(facts),
  ...judgeRoundTrips(facts),
];
