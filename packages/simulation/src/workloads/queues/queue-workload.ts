/** Runs and checks a queue with one producer and several workers, which use the SDK or the Kafka protocol. */
import type { Relevo } from '@relevo/client';
import { SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { MIN_COMMITTED_OFFSET_REPORT_EVERY_MS } from '@relevo/node/coordinators/min-offset-sender';
import { storedReplicaBatches } from '../../checkers/log-recorder.ts';
import type { InvariantCheckedCluster } from '../../cluster/checked-cluster.ts';
import { failOnAnomalies } from '../../cluster/run.ts';
import { TargetedFaults } from '../../faults/aimed-faults.ts';
import type { Prng } from '../../world/prng.ts';
import type { SimulationWorld } from '../../world/simulation-world.ts';
import {
  SESSION_TIMEOUT_MS,
  bootActor,
  createWorkloadContext,
  pollUntilNothingMissing,
} from '../workload-context.ts';
import { bootSimulatedClient } from '../workload.ts';
import { checkJobDeliveries } from './check-deliveries.ts';
import { checkJobLocks } from './check-locks.ts';
import { checkWorkerRepliesFromLeader, checkJobsFinished } from './check-outcomes.ts';
import { checkShareStates, describeFirstUnfinishedJobs } from './check-states.ts';
import { produceJobs } from './job-producer.ts';
import { runKafkaQueueWorker } from './kafka-worker.ts';
import { recordQueueLeaderEvents } from './leader-recorder.ts';
import type {
  QueueCheckerInput,
  AcknowledgementOutcome,
  QueueDeliverySettings,
} from './queue-history.ts';
import { parseQueueHistoryFromLogs } from './queue-logs.ts';
import {
  DEAD_LETTER_TOPIC,
  JOBS_TOPIC,
  QUEUE_NAME,
  URGENT_JOBS_TOPIC,
  parseJobPosition,
} from './queue-context.ts';
import type { QueueActor, QueueWorkloadContext } from './queue-context.ts';
import { runRawGrpcQueueWorker } from './relay-worker.ts';
import { checkQueueReplayAfterReset } from './replay.ts';
import { runSdkLoopWorker, runSdkHandlerWorker } from './sdk-workers.ts';

const WORKERS = {
  'sdk-loop': runSdkLoopWorker,
  'sdk-run': runSdkHandlerWorker,
  relay: runRawGrpcQueueWorker,
  'kafka-a': runKafkaQueueWorker,
  'kafka-b': runKafkaQueueWorker,
};
export const QUEUE_WORKLOAD_BROKER_SETTINGS: Readonly<Record<string, string>> = {
  'share.coordinator.state.topic.num.partitions': '1',
  'transaction.state.log.num.partitions': '1',
  'group.share.session.timeout.ms': String(SESSION_TIMEOUT_MS),
  // Producer ids must not expire, because brokers use them to avoid writing a dead letter twice.
  'producer.id.expiration.ms': '86400000',
  'log.retention.check.interval.ms': '1000',
};
const SHORT_RETENTION = {
  'segment.ms': 1_000,
  'retention.ms': 1_000,
  'group.protects.retention': true,
};
const WITHIN_MS = 40_000;
const LOOK_MS = 400;

interface QueueOptions {
  readonly prng: Prng;
  readonly brokers: readonly string[];
  readonly hasRetention: boolean;
  /** How far a fault moves a broker's wall clock. Default: a random choice. */
  readonly clockJumpMs?: number;
  /** Settings that replace the random ones. */
  readonly rules?: Partial<QueueDeliverySettings>;
  /** A producer in place of the usual one. It must end in the phase `ending`. */
  readonly producer?: (actor: QueueActor) => Promise<void>;
  /** Workers in place of the usual ones, by name. */
  readonly workers?: QueueOptions['moreWorkers'];
  /** Workers besides the usual ones, by name. */
  readonly moreWorkers?: Readonly<Record<string, (actor: QueueActor) => Promise<void>>>;
}

export class QueueWorkload {
  /** The workers, each with the function that boots it. */
  readonly clients: ReadonlyMap<string, () => void>;
  readonly faults: TargetedFaults;
  readonly #world: SimulationWorld;
  readonly #prng: Prng;
  readonly #cluster: InvariantCheckedCluster;
  readonly stage: QueueWorkloadContext;
  /** The names of the topics, by topic id. */
  readonly #topics = new Map<string, string>();
  readonly #hasRetention: boolean;
  readonly #produce: (actor: QueueActor) => Promise<void>;
  #isProducing = true;

  constructor(world: SimulationWorld, cluster: InvariantCheckedCluster, options: QueueOptions) {
    const { prng, brokers } = options;
    const workers = Object.entries({ ...(options.workers ?? WORKERS), ...options.moreWorkers });
    this.clients = new Map(workers.map(([name, main]) => [name, () => this.#boot(name, main)]));
    this.#hasRetention = options.hasRetention;
    this.#produce = options.producer ?? produceJobs;
    this.#world = world;
    this.#prng = prng;
    this.#cluster = cluster;
    this.stage = {
      ...createWorkloadContext(world, brokers),
      topics: prng.chance(0.25) ? [URGENT_JOBS_TOPIC, JOBS_TOPIC] : [JOBS_TOPIC],
      rules: {
        attempts: prng.pick([1, 2, 3, 3, 5]),
        lockMs: prng.pick([400, 400, 1_000]),
        locksMax: prng.pick([3, 10, 2_000]),
        backoffMs: prng.pick([0, 200]),
        isOrdered: prng.chance(0.5),
        clockJumpMs: options.clockJumpMs ?? (prng.chance(0.25) ? prng.pick([300, 5_000]) : 0),
        ...options.rules,
      },
      history: {
        sent: [],
        received: [],
        acknowledgements: [],
        cancellations: [],
        atLeaders: [],
        results: new Map(),
      },
    };
    cluster.watchBrokers((parts) => recordQueueLeaderEvents(this.stage, parts));
    this.faults = new TargetedFaults(cluster);
  }

  untilHealthy(): Promise<void> {
    return this.#until(() => this.#cluster.healthProblems());
  }

  async start(): Promise<void> {
    await this.#asOperator('founder', (client) => this.#createQueue(client));
    // Retention deletes finished jobs only after the coordinator's periodic report to the leaders.
    // Wait for most of that period, so that the deletion happens during the first faults.
    if (this.#hasRetention) await this.#world.sleep(0.7 * MIN_COMMITTED_OFFSET_REPORT_EVERY_MS);
    this.#boot('producer', (actor) =>
      this.#produce(actor).finally(() => (this.#isProducing = false)),
    );
    for (const boot of this.clients.values()) boot();
  }

  /** Waits until all jobs are finished, and runs the final checks. Rejects if one fails. */
  async finish(): Promise<QueueCheckerInput> {
    const cluster = this.#cluster;
    this.stage.phase = 'ending';
    await this.#until(() => {
      if (this.#isProducing) return ['the producer still sends'];
      const reasons = [...cluster.healthProblems(), ...cluster.unstablePartitions()];
      return reasons.length > 0 ? reasons : describeFirstUnfinishedJobs(this.#evidence());
    });
    await this.#asOperator('auditor', (client) => this.#readResults(client));
    const evidence = this.#evidence();
    failOnAnomalies([...checkSafety(evidence), ...checkJobsFinished(evidence)]);
    this.#countCoverage(evidence);
    const count = (wanted: AcknowledgementOutcome): number =>
      evidence.acknowledgements.filter(({ outcome }) => outcome === wanted).length;
    const { tally } = this.#world;
    tally.acknowledged += count('confirmed');
    tally.unknown += count('unknown');
    tally.failed += count('refused');
    return evidence;
  }

  async #asOperator(name: string, work: (client: Relevo) => Promise<void>): Promise<void> {
    const client = await bootSimulatedClient(this.#world, name, this.stage.brokers);
    await work(client);
    await client.close();
  }

  async #createQueue({ admin }: Relevo): Promise<void> {
    const { attempts, lockMs, locksMax, backoffMs, isOrdered } = this.stage.rules;
    const config = { 'segment.ms': 5_000 };
    const { topics } = this.stage;
    for (const topic of topics) {
      const { topicId } = await admin.createTopic({
        topic,
        partitions: this.#prng.integer(1, 2),
        config: this.#hasRetention ? SHORT_RETENTION : config,
      });
      this.#topics.set(topicId, topic);
    }
    await admin.createTopic({ topic: DEAD_LETTER_TOPIC, partitions: 1, config });
    const set = {
      'share.auto.offset.reset': this.#prng.pick(['earliest', 'by_duration:PT1H']),
      'share.isolation.level': 'read_committed',
      'share.delivery.count.limit': attempts,
      'share.record.lock.duration.ms': lockMs,
      'share.partition.max.record.locks': locksMax,
      'share.retry.backoff.ms': backoffMs,
      'share.retry.backoff.max.ms': backoffMs,
      'share.ordering': isOrdered ? 'key' : 'none',
      'errors.deadletterqueue.topic.name': DEAD_LETTER_TOPIC,
    };
    // Retention waits only for a queue with start offsets. Without retention, the first worker can make them.
    if (this.#hasRetention) await admin.queues.create(QUEUE_NAME, { topics, set });
    else await admin.queues.alter({ group: QUEUE_NAME, set, mustExist: false });
  }

  async #readResults({ admin }: Relevo): Promise<void> {
    const { acknowledgements, results } = this.stage.history;
    const read = async ({ job }: { readonly job: string }): Promise<void> => {
      const { result } = await admin.queues.job(QUEUE_NAME, parseJobPosition(job));
      results.set(job, result?.toString());
    };
    await Promise.all(acknowledgements.filter(({ result }) => result !== undefined).map(read));
  }

  /** After `finish`: resets the queue, and checks that its jobs come again. */
  async replay(evidence: QueueCheckerInput): Promise<void> {
    for (const name of this.clients.keys())
      await this.#world.process(name).kill({ unsynced: 'keep' });
    const fault = async (): Promise<void> => {
      await this.faults.injectBrokerFault(this.#prng.pick(this.#cluster.ids));
      await this.untilHealthy();
    };
    const found = new Promise<string[]>((resolve) =>
      this.#boot('replayer', (actor) =>
        checkQueueReplayAfterReset(actor, evidence, fault).then(resolve),
      ),
    );
    failOnAnomalies(
      await this.#world.within('the jobs have come again after a reset', WITHIN_MS, found),
    );
  }

  #boot(name: string, main: (actor: QueueActor) => Promise<void>): void {
    bootActor({ stage: this.stage, name, prng: this.#prng }, main);
  }

  #until(missing: () => readonly string[]): Promise<void> {
    return pollUntilNothingMissing(this.stage, LOOK_MS, missing, () =>
      checkSafety(this.#evidence()),
    );
  }

  #evidence(): QueueCheckerInput {
    const { history, rules } = this.stage;
    return { ...history, ...parseQueueHistoryFromLogs(this.#cluster.logs(), this.#topics), rules };
  }

  #countCoverage({ deadLetters, states }: QueueCheckerInput): void {
    const { count, rules } = this.stage;
    const { recorder } = this.#cluster;
    const name = `${SHARE_STATE_TOPIC}-0`;
    const [replica] = this.#cluster.intactReplicas(name);
    if (
      replica &&
      storedReplicaBatches(replica, name).length < recorder.logOf(replica, name).length
    )
      count('the state was compacted');
    if (this.stage.topics.length > 1) count('priorities');
    if ((this.#cluster.leaderOf(`${JOBS_TOPIC}-0`)?.logStartOffset ?? 0) > 0)
      count('retention has deleted jobs');
    if (rules.isOrdered) count('order per key');
    if (states.some(({ stateEpoch = 0 }) => stateEpoch > 1)) count('the state was loaded again');
    for (const { stateEpoch } of states)
      count(stateEpoch === undefined ? 'ShareUpdate' : 'ShareSnapshot');
    for (const { reason } of deadLetters) count(`dead letter: ${reason}`);
  }
}

const checkSafety = (evidence: QueueCheckerInput): string[] =>
  [checkJobLocks, checkJobDeliveries, checkShareStates, checkWorkerRepliesFromLeader].flatMap(
    (check) => [...check(evidence)],
  );
