/** What the clients of the scenarios `transactions` and `queues` have in common. */
import type { Ports } from '@relevo/base/ports';
import { Relevo } from '@relevo/client/relevo';
import type { KafkaClient, VersionLimits } from './kafka/kafka-client.ts';
import { KafkaClients } from './kafka/kafka-clients.ts';
import type { Prng } from '../world/prng.ts';
import { simulatedCodecs } from '../world/simulated-codecs.ts';
import type { World } from '../world/world.ts';

export const HAND_BACK_MS = 200;
export const SESSION_TIMEOUT_MS = 2_000;
/** Of producers and transactional ids, in the runs in which they expire. */
export const EXPIRATION_MS = 1_200;

export interface Stage {
  readonly world: World;
  readonly brokers: readonly string[];
  /** `calm`: there was no fault yet. `ending`: the faults are over. */
  phase: 'calm' | 'faults' | 'ending';
  /** Adds to the coverage table. */
  readonly count: (what: string) => void;
}

/** One incarnation of a client's process. */
export interface Actor<On extends Stage = Stage> {
  readonly stage: On;
  /** The same in all incarnations. */
  readonly name: string;
  readonly ports: Ports;
  readonly prng: Prng;
}

/** Starts the next incarnation of a client. If `main` rejects, the run has failed. */
export function bootActor<On extends Stage>(
  { stage, name, prng }: Omit<Actor<On>, 'ports'>,
  main: (actor: Actor<On>) => Promise<void>,
): void {
  const process = stage.world.process(name);
  process.boot((ports) => {
    const actor = { stage, name, ports, prng: prng.split(`${name}/${process.incarnation}`) };
    main(actor).catch((error: unknown) => stage.world.fail(error));
  });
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
