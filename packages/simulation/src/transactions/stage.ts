/** What the clients of the scenario `transactions` share. */
import type { Ports } from '@relevo/base/ports';
import { Relevo } from '@relevo/client/relevo';
import type { KafkaClient, VersionLimits } from '../kafka/kafka-client.ts';
import { KafkaClients } from '../kafka/kafka-clients.ts';
import type { TopicPartition } from '../kafka/transaction-calls.ts';
import type { Prng } from '../prng.ts';
import { simulatedCodecs } from '../simulated-codecs.ts';
import type { World } from '../world.ts';
import type { Outcome, TransactionHistory } from './transaction-history.ts';

/** Writers fill INPUT and COMPACTED. The processors of GROUP copy INPUT to OUTPUT. */
export const INPUT = 'orders';
export const COMPACTED = 'balances';
export const OUTPUT = 'invoices';
export const GROUP = 'billing';

export const PARTITIONS: ReadonlyMap<string, number> = new Map([
  [INPUT, 2],
  [COMPACTED, 1],
  [OUTPUT, 2],
]);

export const partitionsOf = (...topics: readonly string[]): TopicPartition[] =>
  topics.flatMap((topic) =>
    Array.from({ length: PARTITIONS.get(topic) ?? 0 }, (_, partition) => ({ topic, partition })),
  );

export const TRANSACTION_TIMEOUT_MS = 1_000;
export const SESSION_TIMEOUT_MS = 2_000;
/** Of producers and transactional ids, in the runs in which they expire. */
export const EXPIRATION_MS = 1_200;

/** The SDK, or a client of the Kafka protocol with this `transaction.version`. */
export type ClientKind = 'sdk' | 1 | 2;

export interface Stage {
  readonly world: World;
  readonly brokers: readonly string[];
  readonly history: TransactionHistory;
  /** `calm`: there was no fault yet. `ending`: the faults are over. */
  phase: 'calm' | 'faults' | 'ending';
  /** Adds to the coverage table. */
  readonly count: (what: string) => void;
}

/** One incarnation of a client's process. */
export interface Actor {
  readonly stage: Stage;
  /** The same in all incarnations. */
  readonly name: string;
  readonly ports: Ports;
  readonly prng: Prng;
}

export interface NewRecord {
  readonly key: string;
  readonly value: string;
}

/** Resolves with the offset of each record; undefined: the write has failed. */
export type Write = (
  at: TopicPartition,
  records: readonly NewRecord[],
) => Promise<readonly number[] | undefined>;

/** A transactional producer of either protocol. */
export interface Transactor {
  readonly isFenced: boolean;
  /** Commits if `work` returns true. It may call `work` again after an abort, up to `attempts` times in all. */
  run(work: (write: Write) => Promise<boolean>, attempts: number): Promise<Outcome>;
}

export const pause = ({ ports }: Actor, ms: number): Promise<void> =>
  new Promise((resolve) => ports.timers.after(ms, resolve));

export const connectSdk = ({ ports, stage: { brokers } }: Actor): Promise<Relevo> =>
  Relevo.over(
    { ...ports, codecs: simulatedCodecs },
    { brokers, connectTimeoutMs: 600_000, waitForBrokers: true },
  );

/** Each call makes a client with its own connections and versions. */
export function connectKafka(
  { stage, ports, name, prng }: Actor,
  versions?: VersionLimits,
): KafkaClient {
  const options = { versions, requestTimeoutsMs: [1_000, 2_000] };
  return new KafkaClients(stage.world, ports).connect(`${name}/${prng.uint32()}`, options);
}
