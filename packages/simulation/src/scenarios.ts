/** The scenarios for `npm run simulate -- --scenario NAME`. Each runs with any seed. */
import type { RunStats, Scenario } from './cluster/run.ts';
import { DRILLS, drillsScenario } from './drills/drills.ts';
import { compactionRun } from './scenarios/compaction.ts';
import { controllerAnswersRun } from './scenarios/controller-answers.ts';
import { damagedRestartRun } from './scenarios/damaged-restart.ts';
import { damagedVotersRun } from './scenarios/damaged-voters.ts';
import { DEGRADATIONS, degradedBrokersRun } from './scenarios/degraded-brokers.ts';
import { failoverRun } from './scenarios/failover.ts';
import type { FailoverOptions } from './scenarios/failover.ts';
import { flippedBitsRun } from './scenarios/flipped-bits.ts';
import { forgingOutsiderRun } from './scenarios/forging-outsider.ts';
import { groupsRun } from './scenarios/groups.ts';
import { jobNamesRun } from './scenarios/job-names.ts';
import { jobRetriesRun } from './scenarios/job-retries.ts';
import { journalRun } from './scenarios/journal.ts';
import { largeLogsRun } from './scenarios/large-logs.ts';
import { largeTopicsRun } from './scenarios/large-topics.ts';
import { ledgerRun } from './scenarios/ledger.ts';
import { UNSYNCED_TAILS, logInjuriesRun } from './scenarios/log-injuries.ts';
import { longJobsRun } from './scenarios/long-jobs.ts';
import { lostQuorumRun } from './scenarios/lost-quorum.ts';
import { lostSectorsRun } from './scenarios/lost-sectors.ts';
import { namesRun } from './scenarios/names.ts';
import { newVotersRun } from './scenarios/new-voters.ts';
import { numberedSendsRun } from './scenarios/numbered-sends.ts';
import { olderDiskRun } from './scenarios/older-disk.ts';
import { openFilesRun } from './scenarios/open-files.ts';
import { overloadRun } from './scenarios/overload.ts';
import { plannedRestartsRun } from './scenarios/planned-restarts.ts';
import { producerBudgetRun } from './scenarios/producer-budget.ts';
import { PROGRESS_PROFILES, progressRun } from './scenarios/progress.ts';
import { queuesRun } from './scenarios/queues.ts';
import { quietDamageRun } from './scenarios/quiet-damage.ts';
import { recordIdsRun } from './scenarios/record-ids.ts';
import { rateLimitRun } from './scenarios/rate-limit.ts';
import { REPLACEMENTS, replacedLeadersRun } from './scenarios/replaced-leaders.ts';
import { schedulesRun } from './scenarios/schedules.ts';
import { slowGroupsRun } from './scenarios/slow-groups.ts';
import { staleReadsRun } from './scenarios/stale-reads.ts';
import { transactionsRun } from './scenarios/transactions.ts';
import { truncationsRun } from './scenarios/truncations.ts';
import { turnsRun } from './scenarios/turns.ts';
import { CLOCK_PROFILES, wrongClocksRun } from './scenarios/wrong-clocks.ts';
import { PROFILES } from './swarm/profiles.ts';
import { swarmRun } from './swarm/swarm-run.ts';
import type { SwarmOptions } from './swarm/swarm-run.ts';

export type ScenarioOptions = FailoverOptions & SwarmOptions;

/**
 * `failover` mixes all kinds of faults under load; `kafka` is the same with clients of the Kafka protocol beside the
 * SDK. The others concentrate on one kind.
 */
export type ScenarioName =
  | 'compaction'
  | 'controller-answers'
  | 'damaged-restart'
  | 'damaged-voters'
  | 'degraded-brokers'
  | 'drills'
  | 'failover'
  | 'flipped-bits'
  | 'forging-outsider'
  | 'groups'
  | 'hostile'
  | 'job-retries'
  | 'journal'
  | 'kafka'
  | 'kafka-groups'
  | 'kafka-proxy'
  | 'large-logs'
  | 'large-topics'
  | 'ledger'
  | 'log-injuries'
  | 'long-jobs'
  | 'lost-quorum'
  | 'lost-sectors'
  | 'names'
  | 'new-voters'
  | 'numbered-sends'
  | 'older-disk'
  | 'open-files'
  | 'overload'
  | 'planned-restarts'
  | 'producer-budget'
  | 'progress'
  | 'queues'
  | 'quiet-damage'
  | 'record-ids'
  | 'job-names'
  | 'rate-limit'
  | 'replaced-leaders'
  | 'schedules'
  | 'slow-groups'
  | 'stale-reads'
  | 'swarm'
  | 'transactions'
  | 'truncations'
  | 'turns'
  | 'wrong-clocks';

export const SCENARIOS: Readonly<Record<ScenarioName, Scenario<ScenarioOptions>>> = {
  compaction: compactionRun,
  'controller-answers': controllerAnswersRun,
  'damaged-restart': damagedRestartRun,
  'damaged-voters': damagedVotersRun,
  'degraded-brokers': degradedBrokersRun,
  drills: drillsScenario,
  failover: failoverRun,
  'flipped-bits': flippedBitsRun,
  'forging-outsider': forgingOutsiderRun,
  groups: groupsRun({ speaksKafka: false }),
  hostile: (seed, options) => swarmRun(seed, { ...options, profile: 'hostile' }),
  'job-retries': jobRetriesRun,
  journal: journalRun,
  kafka: (seed, options) => failoverRun(seed, { ...options, speaksKafka: true }),
  'kafka-proxy': (seed, options) =>
    failoverRun(seed, { ...options, speaksKafka: true, hasProxies: true }),
  'kafka-groups': groupsRun({ speaksKafka: true }),
  'large-logs': largeLogsRun,
  'large-topics': largeTopicsRun,
  ledger: ledgerRun,
  'log-injuries': logInjuriesRun,
  'long-jobs': longJobsRun,
  'lost-quorum': lostQuorumRun,
  'lost-sectors': lostSectorsRun,
  names: namesRun,
  'new-voters': newVotersRun,
  'numbered-sends': numberedSendsRun,
  'older-disk': olderDiskRun,
  'open-files': openFilesRun,
  overload: overloadRun,
  'planned-restarts': plannedRestartsRun,
  'producer-budget': producerBudgetRun,
  progress: progressRun,
  queues: queuesRun,
  'quiet-damage': quietDamageRun,
  'record-ids': recordIdsRun,
  'job-names': jobNamesRun,
  'rate-limit': rateLimitRun,
  'replaced-leaders': replacedLeadersRun,
  schedules: schedulesRun,
  'slow-groups': slowGroupsRun,
  'stale-reads': staleReadsRun,
  swarm: swarmRun,
  transactions: transactionsRun,
  truncations: truncationsRun,
  turns: turnsRun,
  'wrong-clocks': wrongClocksRun,
};

/** The names that `--profile` accepts. */
export const PROFILES_BY_SCENARIO: Readonly<Partial<Record<ScenarioName, readonly string[]>>> = {
  'degraded-brokers': Object.keys(DEGRADATIONS),
  drills: Object.keys(DRILLS),
  'log-injuries': [UNSYNCED_TAILS],
  progress: Object.keys(PROGRESS_PROFILES),
  'replaced-leaders': Object.keys(REPLACEMENTS),
  swarm: Object.keys(PROFILES),
  'wrong-clocks': Object.keys(CLOCK_PROFILES),
};

export const isScenario = (name: string): name is ScenarioName => Object.hasOwn(SCENARIOS, name);

/** Rejects with a SimulationFailure that says what went wrong. */
export const runScenario = (
  name: ScenarioName,
  seed: number | string,
  options: ScenarioOptions = {},
): Promise<RunStats> => SCENARIOS[name](seed, options);
