/** The scenarios for `npm run simulate -- --scenario NAME`. Each runs with any seed. */
import type { SimulationRunStats, Scenario } from './cluster/run.ts';
import { FAILURE_DRILLS_BY_NAME, drillsScenario } from './drills/drills.ts';
import { compactionScenario } from './scenarios/compaction.ts';
import { controllerLinearizableReadsScenario } from './scenarios/controller-answers.ts';
import { damagedRestartScenario } from './scenarios/damaged-restart.ts';
import { damagedVotersScenario } from './scenarios/damaged-voters.ts';
import {
  BROKER_DEGRADATION_SCRIPTS,
  degradedBrokersScenario,
} from './scenarios/degraded-brokers.ts';
import { leaderFailoverScenario } from './scenarios/failover.ts';
import type { LeaderFailoverScenarioOptions } from './scenarios/failover.ts';
import { flippedBitsScenario } from './scenarios/flipped-bits.ts';
import { forgingIntruderScenario } from './scenarios/forging-outsider.ts';
import { FORK_PROFILES, forksScenario } from './scenarios/forks.ts';
import { consumerGroupsScenario } from './scenarios/groups.ts';
import { jobNamesScenario } from './scenarios/job-names.ts';
import { jobRetriesScenario } from './scenarios/job-retries.ts';
import { writeAheadJournalScenario } from './scenarios/journal.ts';
import { largeLogsScenario } from './scenarios/large-logs.ts';
import { largeTopicsScenario } from './scenarios/large-topics.ts';
import { coordinatorFrameworkScenario } from './scenarios/ledger.ts';
import { UNSYNCED_TAILS_PROFILE, logDamageScenario } from './scenarios/log-injuries.ts';
import { longJobsScenario } from './scenarios/long-jobs.ts';
import { lostQuorumScenario } from './scenarios/lost-quorum.ts';
import { lostDiskSectorsScenario } from './scenarios/lost-sectors.ts';
import { unusualTopicNamesScenario } from './scenarios/names.ts';
import { newVotersScenario } from './scenarios/new-voters.ts';
import { sequencedSendsScenario } from './scenarios/numbered-sends.ts';
import { olderDiskCopyScenario } from './scenarios/older-disk.ts';
import { openFileLimitScenario } from './scenarios/open-files.ts';
import { overloadScenario } from './scenarios/overload.ts';
import { plannedRestartsScenario } from './scenarios/planned-restarts.ts';
import { producerStateEvictionScenario } from './scenarios/producer-budget.ts';
import { PROGRESS_SCENARIO_PROFILES, clientProgressScenario } from './scenarios/progress.ts';
import { jobQueuesScenario } from './scenarios/queues.ts';
import { idleReplicaDamageScenario } from './scenarios/quiet-damage.ts';
import { recordIdsScenario } from './scenarios/record-ids.ts';
import { rateLimitScenario } from './scenarios/rate-limit.ts';
import {
  LEADER_REPLACEMENT_SCRIPTS,
  replacedLeadersScenario,
} from './scenarios/replaced-leaders.ts';
import { schedulesScenario } from './scenarios/schedules.ts';
import { groupProtectedRetentionScenario } from './scenarios/slow-groups.ts';
import { staleReadsScenario } from './scenarios/stale-reads.ts';
import { transactionsScenario } from './scenarios/transactions.ts';
import { logTruncationsScenario } from './scenarios/truncations.ts';
import { queueFairnessScenario } from './scenarios/turns.ts';
import { weeksScenario } from './scenarios/weeks.ts';
import { WRONG_CLOCK_PROFILES, wrongClocksScenario } from './scenarios/wrong-clocks.ts';
import { SWARM_PROFILES } from './swarm/profiles.ts';
import { swarmScenario } from './swarm/swarm-run.ts';
import type { SwarmOptions } from './swarm/swarm-run.ts';

export type ScenarioOptions = LeaderFailoverScenarioOptions & SwarmOptions;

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
  | 'forks'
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
  | 'weeks'
  | 'wrong-clocks';

export const SCENARIOS: Readonly<Record<ScenarioName, Scenario<ScenarioOptions>>> = {
  compaction: compactionScenario,
  'controller-answers': controllerLinearizableReadsScenario,
  'damaged-restart': damagedRestartScenario,
  'damaged-voters': damagedVotersScenario,
  'degraded-brokers': degradedBrokersScenario,
  drills: drillsScenario,
  failover: leaderFailoverScenario,
  'flipped-bits': flippedBitsScenario,
  'forging-outsider': forgingIntruderScenario,
  forks: forksScenario,
  groups: consumerGroupsScenario({ speaksKafka: false }),
  hostile: (seed, options) => swarmScenario(seed, { ...options, profile: 'hostile' }),
  'job-retries': jobRetriesScenario,
  journal: writeAheadJournalScenario,
  kafka: (seed, options) => leaderFailoverScenario(seed, { ...options, speaksKafka: true }),
  'kafka-proxy': (seed, options) =>
    leaderFailoverScenario(seed, { ...options, speaksKafka: true, hasProxies: true }),
  'kafka-groups': consumerGroupsScenario({ speaksKafka: true }),
  'large-logs': largeLogsScenario,
  'large-topics': largeTopicsScenario,
  ledger: coordinatorFrameworkScenario,
  'log-injuries': logDamageScenario,
  'long-jobs': longJobsScenario,
  'lost-quorum': lostQuorumScenario,
  'lost-sectors': lostDiskSectorsScenario,
  names: unusualTopicNamesScenario,
  'new-voters': newVotersScenario,
  'numbered-sends': sequencedSendsScenario,
  'older-disk': olderDiskCopyScenario,
  'open-files': openFileLimitScenario,
  overload: overloadScenario,
  'planned-restarts': plannedRestartsScenario,
  'producer-budget': producerStateEvictionScenario,
  progress: clientProgressScenario,
  queues: jobQueuesScenario,
  'quiet-damage': idleReplicaDamageScenario,
  'record-ids': recordIdsScenario,
  'job-names': jobNamesScenario,
  'rate-limit': rateLimitScenario,
  'replaced-leaders': replacedLeadersScenario,
  schedules: schedulesScenario,
  'slow-groups': groupProtectedRetentionScenario,
  'stale-reads': staleReadsScenario,
  swarm: swarmScenario,
  transactions: transactionsScenario,
  truncations: logTruncationsScenario,
  turns: queueFairnessScenario,
  weeks: weeksScenario,
  'wrong-clocks': wrongClocksScenario,
};

/** The names that `--profile` accepts. */
export const PROFILES_BY_SCENARIO: Readonly<Partial<Record<ScenarioName, readonly string[]>>> = {
  'degraded-brokers': Object.keys(BROKER_DEGRADATION_SCRIPTS),
  drills: Object.keys(FAILURE_DRILLS_BY_NAME),
  forks: Object.keys(FORK_PROFILES),
  'log-injuries': [UNSYNCED_TAILS_PROFILE],
  progress: Object.keys(PROGRESS_SCENARIO_PROFILES),
  'replaced-leaders': Object.keys(LEADER_REPLACEMENT_SCRIPTS),
  swarm: Object.keys(SWARM_PROFILES),
  'wrong-clocks': Object.keys(WRONG_CLOCK_PROFILES),
};

export const isScenarioName = (name: string): name is ScenarioName =>
  Object.hasOwn(SCENARIOS, name);

/** Rejects with a SimulationFailure that says what went wrong. */
export const runScenario = (
  name: ScenarioName,
  seed: number | string,
  options: ScenarioOptions = {},
): Promise<SimulationRunStats> => SCENARIOS[name](seed, options);
