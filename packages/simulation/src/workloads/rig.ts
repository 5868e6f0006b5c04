/** The shared setup of scripted scenarios: a simulated world, a cluster and a connected client. */
import type { ConsumedRecord, ConsumerOptions, DefaultData, Relevo } from '@relevo/client';
import { InvariantCheckedCluster } from '../cluster/checked-cluster.ts';
import type { InvariantCheckedClusterOptions } from '../cluster/checked-cluster.ts';
import { simulate } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import type { Prng } from '../world/prng.ts';
import type { SimulationWorld, SimulationWorldOptions } from '../world/simulation-world.ts';
import { bootSimulatedClient } from './workload.ts';

export interface SimulatedClusterFixture {
  readonly world: SimulationWorld;
  readonly cluster: InvariantCheckedCluster;
  readonly client: Relevo;
}

interface Script {
  readonly world: SimulationWorld;
  readonly prng: Prng;
  /** Starts a cluster and connects a client, which is closed automatically when the scenario ends. */
  readonly start: (options?: InvariantCheckedClusterOptions) => Promise<SimulatedClusterFixture>;
}

/** Makes a scenario from a script. `name` selects the script's stream of random numbers. */
export const scriptedScenario =
  (
    name: string,
    run: (script: Script) => Promise<void>,
    options: Omit<SimulationWorldOptions, 'seed'> = {},
  ): Scenario =>
  (seed, { onLog } = {}) =>
    simulate({ ...options, seed, onLog }, async (world) => {
      let client: Relevo | undefined;
      const start: Script['start'] = async (clusterOptions) => {
        const cluster = new InvariantCheckedCluster(world, clusterOptions);
        await cluster.start();
        client = await bootSimulatedClient(world, 'client', cluster.addresses);
        return { world, cluster, client };
      };
      await run({ world, prng: world.prng.split(name), start });
      if (client !== undefined)
        await world.within('the client is closed', LIVENESS_TIMEOUT_MS, client.close());
    });

/** Repeats `work` until the returned function is called. */
export function repeatUntilStopped(work: () => Promise<void>): () => Promise<void> {
  let isStopped = false;
  const loop = async (): Promise<void> => {
    while (!isStopped) await work();
  };
  const done = loop();
  return () => {
    isStopped = true;
    return done;
  };
}

/** Calls `ask` at random intervals without awaiting it. The returned function stops that, and awaits all calls. */
export function callAtRandomIntervals(
  world: SimulationWorld,
  prng: Prng,
  ask: () => Promise<void>,
): () => Promise<void> {
  const questions: Promise<void>[] = [];
  const stop = repeatUntilStopped(() => {
    questions.push(ask());
    return world.sleep(prng.between(5, 40));
  });
  return async () => {
    await stop();
    await world.within('every question is answered', LIVENESS_TIMEOUT_MS, Promise.all(questions));
  };
}

/** Calls `visit` for each record of a consumer until it returns true. */
export async function visitRecordsUntil(
  { world, client }: SimulatedClusterFixture,
  options: ConsumerOptions<DefaultData, DefaultData>,
  visit: (record: ConsumedRecord<DefaultData, DefaultData>) => boolean,
): Promise<void> {
  const read = async (): Promise<void> => {
    for await (const record of client.consumer({ ...world.drawRack(), ...options }))
      if (visit(record)) return;
  };
  await world.within('everything that was acknowledged is read (P6)', LIVENESS_TIMEOUT_MS, read());
}
