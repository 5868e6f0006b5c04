/**
 * Workers of both protocols share one queue, while brokers and workers fail. After the faults all jobs must finish.
 * `../queues/README.md` lists what is checked.
 */
import { SHARE_STATE_TOPIC } from '@relevo/base/groups-topic';
import type { Relevo } from '@relevo/client/relevo';
import { REPORT_INTERVAL_MS } from '@relevo/server/coordinators/floor-sender';
import type { RunFigures, RunOptions } from '../failover-run.ts';
import { proxySettings } from '../kafka/kafka-clients.ts';
import type { Prng } from '../prng.ts';
import { checkDeliveries } from '../queues/check-deliveries.ts';
import { checkLocks } from '../queues/check-locks.ts';
import { checkAnswers, checkEndings } from '../queues/check-outcomes.ts';
import { checkStates, unfinishedJobs } from '../queues/check-states.ts';
import { produceJobs } from '../queues/job-producer.ts';
import { workWithKafka } from '../queues/kafka-worker.ts';
import { recordLeader } from '../queues/leader-recorder.ts';
import type { Evidence, Outcome } from '../queues/queue-history.ts';
import { readQueueLogs } from '../queues/queue-logs.ts';
import { DEAD_LETTERS, JOBS, QUEUE, URGENT_JOBS, receiptOf } from '../queues/queue-stage.ts';
import type { QueueActor, QueueStage } from '../queues/queue-stage.ts';
import { workOnRelay } from '../queues/relay-worker.ts';
import { replay } from '../queues/replay.ts';
import { workInLoop, workWithHandler } from '../queues/sdk-workers.ts';
import { Faults } from '../stage/faults.ts';
import type { Triggers } from '../stage/faults.ts';
import { storedLog } from '../stage/log-recorder.ts';
import { ObservedCluster } from '../stage/observed-cluster.ts';
import { SESSION_TIMEOUT_MS, bootActor } from '../stage/stage.ts';
import { report, stagedRun } from '../stage/staged-run.ts';
import type { WorkloadFigures } from '../stage/staged-run.ts';
import { connectClient } from '../workload.ts';
import type { World } from '../world.ts';

const WORKERS = {
  'sdk-loop': workInLoop,
  'sdk-run': workWithHandler,
  relay: workOnRelay,
  'kafka-a': workWithKafka,
  'kafka-b': workWithKafka,
};
const TRIGGERS: Triggers = {
  'jobs are written': ({ partition }) => partition.startsWith(JOBS),
  'the state of the queue is written': ({ partition }) => partition.startsWith(SHARE_STATE_TOPIC),
  'a dead letter is written': ({ partition }) => partition.startsWith(DEAD_LETTERS),
};
const SETTINGS = {
  'share.coordinator.state.topic.num.partitions': '1',
  'transaction.state.log.num.partitions': '1',
  'group.share.session.timeout.ms': String(SESSION_TIMEOUT_MS),
  // A repeated dead letter is recognised by its producer id.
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

export function queuesRun(seed: number | string, options: RunOptions = {}): Promise<RunFigures> {
  return stagedRun(seed, options, (world) => new QueuesRun(world));
}

class QueuesRun {
  readonly faults: Faults;
  readonly #world: World;
  readonly #prng: Prng;
  readonly #observed: ObservedCluster;
  readonly #stage: QueueStage;
  /** Names by id. */
  readonly #topics = new Map<string, string>();
  readonly #hasRetention: boolean;
  readonly #coverage: Record<string, number> = {};

  constructor(world: World) {
    const prng = world.prng.split('queues');
    const hasProxies = prng.chance(0.2);
    this.#hasRetention = prng.chance(0.3);
    this.#world = world;
    this.#prng = prng;
    this.#observed = new ObservedCluster(world, {
      settings: (id) => ({ ...SETTINGS, ...(hasProxies && proxySettings(id)) }),
      onBoot: (parts) => recordLeader(this.#stage, parts),
    });
    this.#stage = {
      world,
      brokers: this.#observed.cluster.addresses,
      topics: prng.chance(0.25) ? [URGENT_JOBS, JOBS] : [JOBS],
      rules: {
        attempts: prng.pick([1, 2, 3, 3, 5]),
        lockMs: prng.pick([400, 400, 1_000]),
        locksMax: prng.pick([3, 10, 2_000]),
        backoffMs: prng.pick([0, 200]),
        isOrdered: prng.chance(0.5),
        clockJumpMs: prng.chance(0.25) ? prng.pick([300, 5_000]) : 0,
      },
      history: { sent: [], received: [], acknowledgements: [], atLeaders: [], results: new Map() },
      phase: 'calm',
      count: (what) => {
        this.#coverage[what] = (this.#coverage[what] ?? 0) + 1;
        world.note('count', 'scenario', what);
      },
    };
    if (hasProxies) this.#stage.count('kafka.proxy');
    this.faults = new Faults(this.#stage, this.#observed.cluster, this.#observed.recorder);
  }

  async run(): Promise<void> {
    const observed = this.#observed;
    observed.cluster.bootAll();
    await this.#until(() => observed.unhealthy());
    await this.#asOperator('founder', (client) => this.#createQueue(client));
    // Leaders delete jobs after a report of the coordinator. The next one should come when the faults start.
    if (this.#hasRetention) await this.#world.sleep(0.7 * REPORT_INTERVAL_MS);
    let isProducing = true;
    this.#boot('producer', (actor) => produceJobs(actor).finally(() => (isProducing = false)));
    for (const [name, main] of Object.entries(WORKERS)) this.#boot(name, main);
    await this.#world.sleep(this.#prng.between(500, 1_500));
    await this.#disturb();
    this.#stage.phase = 'ending';
    await this.#until(() => {
      if (isProducing) return ['the producer still sends'];
      const reasons = [...observed.unhealthy(), ...observed.unstable()];
      return reasons.length > 0 ? reasons : unfinishedJobs(this.#evidence());
    });
    await this.#asOperator('auditor', (client) => this.#readResults(client));
    const evidence = this.#evidence();
    report([...checkSafety(evidence), ...checkEndings(evidence)]);
    this.#countCoverage(evidence);
    if (!this.#hasRetention && this.#prng.chance(0.25)) await this.#replay(evidence);
  }

  figures(): WorkloadFigures {
    const count = (wanted: Outcome): number =>
      this.#stage.history.acknowledgements.filter(({ outcome }) => outcome === wanted).length;
    return {
      acknowledged: count('confirmed'),
      unknown: count('unknown'),
      failed: count('refused'),
      coverage: this.#coverage,
    };
  }

  async #asOperator(name: string, work: (client: Relevo) => Promise<void>): Promise<void> {
    const client = await connectClient(this.#world, name, this.#stage.brokers);
    await work(client);
    await client.close();
  }

  async #createQueue({ admin }: Relevo): Promise<void> {
    const { attempts, lockMs, locksMax, backoffMs, isOrdered } = this.#stage.rules;
    const config = { 'segment.ms': 5_000 };
    const { topics } = this.#stage;
    for (const topic of topics) {
      const { topicId } = await admin.createTopic({
        topic,
        partitions: this.#prng.integer(1, 2),
        config: this.#hasRetention ? SHORT_RETENTION : config,
      });
      this.#topics.set(topicId, topic);
    }
    await admin.createTopic({ topic: DEAD_LETTERS, partitions: 1, config });
    const set = {
      'share.auto.offset.reset': this.#prng.pick(['earliest', 'by_duration:PT1H']),
      'share.isolation.level': 'read_committed',
      'share.delivery.count.limit': attempts,
      'share.record.lock.duration.ms': lockMs,
      'share.partition.max.record.locks': locksMax,
      'share.retry.backoff.ms': backoffMs,
      'share.retry.backoff.max.ms': backoffMs,
      'share.ordering': isOrdered ? 'key' : 'none',
      'errors.deadletterqueue.topic.name': DEAD_LETTERS,
    };
    await admin.queues.alter({ group: QUEUE, set });
    // Retention waits only for a queue that has start offsets.
    if (this.#hasRetention)
      await admin.queues.reset({
        group: QUEUE,
        topics: topics.map((topic) => ({ topic })),
        to: 'earliest',
        execute: true,
      });
  }

  async #readResults({ admin }: Relevo): Promise<void> {
    const { acknowledgements, results } = this.#stage.history;
    const read = async ({ job }: { readonly job: string }): Promise<void> => {
      const { result } = await admin.queues.job(QUEUE, receiptOf(job));
      results.set(job, result?.toString());
    };
    await Promise.all(acknowledgements.filter(({ result }) => result !== undefined).map(read));
  }

  async #replay(evidence: Evidence): Promise<void> {
    for (const name of Object.keys(WORKERS))
      await this.#world.process(name).kill({ unsynced: 'keep' });
    const fault = async (): Promise<void> => {
      await this.faults.hurtBroker(this.#prng.pick(this.#observed.cluster.ids));
      await this.#until(() => this.#observed.unhealthy());
    };
    const found = new Promise<string[]>((resolve) =>
      this.#boot('replayer', (actor) => replay(actor, evidence, fault).then(resolve)),
    );
    report(await this.#world.within('the jobs have come again after a reset', WITHIN_MS, found));
  }

  #boot(name: string, main: (actor: QueueActor) => Promise<void>): void {
    bootActor({ stage: this.#stage, name, prng: this.#prng }, main);
  }

  async #disturb(): Promise<void> {
    const prng = this.#prng;
    this.#stage.phase = 'faults';
    for (let round = prng.integer(1, 2); round > 0; round--) {
      const writer = await this.faults.aim(TRIGGERS);
      // The leader of the jobs waits for that write.
      const leader = this.#healthyLeader() ?? writer;
      const running = Object.entries(WORKERS)
        .filter(() => prng.chance(0.25))
        .map(([name, main]) => this.faults.hurtClient(name, () => this.#boot(name, main)));
      const { clockJumpMs } = this.#stage.rules;
      if (clockJumpMs > 0)
        running.push(this.faults.jumpClock(prng.pick(this.#observed.cluster.ids), clockJumpMs));
      await Promise.all([...running, this.#hurtBroker(writer, leader)]);
      await this.#until(() => this.#observed.unhealthy());
    }
  }

  #hurtBroker(writer: number, leader: number): Promise<void> {
    const prng = this.#prng;
    if (prng.chance(0.15)) return this.faults.hideElection(leader, () => this.#healthyLeader());
    const coordinator = this.#observed.leaderOf(`${SHARE_STATE_TOPIC}-0`)?.broker ?? leader;
    if (coordinator !== leader && prng.chance(0.3))
      return this.faults.delayRequests(leader, coordinator);
    return this.faults.hurtBroker(prng.pick([writer, leader]));
  }

  /** The leader of the first partition of jobs, if all replicas are in sync. */
  #healthyLeader(): number | undefined {
    const observed = this.#observed;
    return observed.unhealthy().length > 0 ? undefined : observed.leaderOf(`${JOBS}-0`)?.broker;
  }

  /** Waits until nothing is `missing`. */
  async #until(missing: () => readonly string[]): Promise<void> {
    const deadlineMs = this.#world.nowMs + WITHIN_MS;
    do {
      if (this.#world.nowMs > deadlineMs)
        report([`liveness: ${missing().join('; ')}`, ...checkSafety(this.#evidence())]);
      await this.#world.sleep(LOOK_MS);
    } while (missing().length > 0);
  }

  #evidence(): Evidence {
    const { history, rules } = this.#stage;
    return { ...history, ...readQueueLogs(this.#observed.logs(), this.#topics), rules };
  }

  #countCoverage({ deadLetters, states }: Evidence): void {
    const { count, rules } = this.#stage;
    const { cluster, recorder } = this.#observed;
    const name = `${SHARE_STATE_TOPIC}-0`;
    const [replica] = cluster.replicas();
    if (replica && storedLog(replica, name).length < recorder.logOf(replica, name).length)
      count('the state was compacted');
    if (this.#stage.topics.length > 1) count('priorities');
    if ((this.#observed.leaderOf(`${JOBS}-0`)?.logStartOffset ?? 0) > 0)
      count('retention has deleted jobs');
    if (rules.isOrdered) count('order per key');
    if (states.some(({ stateEpoch = 0 }) => stateEpoch > 1)) count('the state was loaded again');
    for (const { stateEpoch } of states)
      count(stateEpoch === undefined ? 'ShareUpdate' : 'ShareSnapshot');
    for (const { reason } of deadLetters) count(`dead letter: ${reason}`);
  }
}

const checkSafety = (evidence: Evidence): string[] =>
  [checkLocks, checkDeliveries, checkStates, checkAnswers].flatMap((check) => [...check(evidence)]);
