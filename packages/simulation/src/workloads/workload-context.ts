/** Shared state and helpers for the simulated client processes of workloads such as `transactions` and `queues`. */
import type { InjectableIoPorts } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import { Relevo } from '@relevo/client';
import { failOnAnomalies } from '../cluster/run.ts';
import type { Prng } from '../world/prng.ts';
import { simulatedCodecs } from '../world/simulated-codecs.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';
import type {
  SimulatedKafkaClient,
  KafkaApiVersionLimits,
} from './kafka/simulated-kafka-client.ts';
import {
  SIMULATED_KAFKA_LISTENER_SETTINGS,
  SimulatedKafkaClientFactory,
} from './kafka/simulated-kafka-client-factory.ts';

const DAY_MS = 86_400_000;
export const SESSION_TIMEOUT_MS = 2_000;
/** The time after which idle producer ids and transactional ids expire, in the runs that test expiry. */
export const PRODUCER_EXPIRATION_MS = 1_200;

export interface WorkloadContext {
  readonly world: SimulationWorld;
  readonly brokers: readonly string[];
  /** `calm`: there was no fault yet. `ending`: the faults are over. */
  phase: 'calm' | 'faults' | 'ending';
  /** Counts one occurrence of the situation `what`, for the coverage report. */
  readonly count: (what: string) => void;
}

export const createWorkloadContext = (
  world: SimulationWorld,
  brokers: readonly string[],
): WorkloadContext => ({
  world,
  brokers,
  phase: 'calm',
  count: (what) => {
    world.count(what);
    world.note('count', 'scenario', what);
  },
});

/** Short timeouts and tiny segments, so that much happens in a few seconds. */
export function drawFastBrokerSettings(world: SimulationWorld): Record<string, string> {
  const prng = world.prng.split('settings');
  const producerExpirationMs = prng.pick([PRODUCER_EXPIRATION_MS, PRODUCER_EXPIRATION_MS, DAY_MS]);
  const numbers = {
    'broker.session.timeout.ms': world.withDistanceAllowance(1_000),
    'replica.lag.time.max.ms': world.withDistanceAllowance(1_500),
    'leader.handback.delay.ms': 200,
    'log.roll.ms': prng.pick([1_000, 1_000, 1_000, DAY_MS]),
    'log.cleaner.backoff.ms': 500,
    'log.cleaner.dedupe.buffer.size': 65_536,
    'offsets.topic.num.partitions': 1,
    'group.consumer.session.timeout.ms': SESSION_TIMEOUT_MS,
    'group.consumer.heartbeat.interval.ms': 400,
    'group.consumer.disconnect.grace.ms': 1_200,
    'group.min.session.timeout.ms': SESSION_TIMEOUT_MS,
    'group.initial.rebalance.delay.ms': 0,
    'transaction.state.log.num.partitions': prng.integer(1, 2),
    'transactional.id.expiration.ms': prng.pick([PRODUCER_EXPIRATION_MS, DAY_MS, DAY_MS]),
    'producer.id.expiration.ms': producerExpirationMs,
  };
  const settings = Object.entries(numbers).map(([name, value]) => [name, String(value)] as const);
  return { ...SIMULATED_KAFKA_LISTENER_SETTINGS, ...Object.fromEntries(settings) };
}

/** Polls until `missing` returns nothing. After 40 s it throws, and adds the anomalies from `check` to the error. */
export async function pollUntilNothingMissing(
  { world }: WorkloadContext,
  lookMs: number,
  missing: () => readonly string[],
  check: () => Iterable<string>,
): Promise<void> {
  const deadlineMs = world.nowMs + 40_000;
  do {
    if (world.nowMs > deadlineMs)
      failOnAnomalies([`liveness: ${missing().join('; ')}`, ...check()]);
    await world.sleep(lookMs);
  } while (missing().length > 0);
}

/** One incarnation of a client's process. */
export interface SimulatedClientActor<On extends WorkloadContext = WorkloadContext> {
  readonly stage: On;
  /** The name of the client's process, which stays the same across restarts. */
  readonly name: string;
  readonly ports: InjectableIoPorts;
  readonly prng: Prng;
}

/** Starts or restarts a client's simulated process with `main`. If that rejects, the run fails. */
export function bootActor<On extends WorkloadContext>(
  { stage, name, prng }: Omit<SimulatedClientActor<On>, 'ports'>,
  main: (actor: SimulatedClientActor<On>) => Promise<void>,
): void {
  const process = stage.world.process(name);
  process.boot((ports) => {
    const actor = { stage, name, ports, prng: prng.split(`${name}/${process.incarnation}`) };
    main(actor).catch((error: unknown) => stage.world.fail(error));
  });
}

export const sleepAsActor = ({ ports }: SimulatedClientActor, ms: number): Promise<void> =>
  sleep(ports.timers, ms);

export const connectSdk = ({ ports, stage: { brokers } }: SimulatedClientActor): Promise<Relevo> =>
  Relevo.over(
    { ...ports, codecs: simulatedCodecs },
    { brokers, connectTimeoutMs: 600_000, waitForBrokers: true },
  );

/** Creates a Kafka client with its own connections and randomly chosen API versions. */
export function connectKafka(
  { stage, ports, name, prng }: SimulatedClientActor,
  versions?: KafkaApiVersionLimits,
): SimulatedKafkaClient {
  const options = { versions, requestTimeoutsMs: [1_000, 2_000] };
  return new SimulatedKafkaClientFactory(stage.world, ports).connect(
    `${name}/${prng.uint32()}`,
    options,
  );
}
