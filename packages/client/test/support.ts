import { RelevoError } from '@relevo/client';
import type { Consumer } from '@relevo/client';
import { SimulationWorld } from '@relevo/simulation/world';
import { ModelCluster } from './model-cluster.ts';

/** Runs a scenario on a cluster with the topic "orders". */
export function onOrders(
  run: (cluster: ModelCluster, world: SimulationWorld) => Promise<void>,
  partitions = 1,
  seed = 1,
): () => Promise<void> {
  return async () => {
    const world = new SimulationWorld({ seed, limitMs: 600_000 });
    await world.run(async () => {
      const cluster = new ModelCluster(world);
      cluster.createTopic('orders', partitions);
      await run(cluster, world);
    });
  };
}

export async function take(consumer: Consumer, count: number): Promise<string[]> {
  const values: string[] = [];
  const iterator = consumer[Symbol.asyncIterator]();
  while (values.length < count) {
    const { value, done } = await iterator.next();
    if (done === true) break;
    values.push(String(value.value));
  }
  return values;
}

/** The error that the promise rejects with. */
export async function failure(promise: Promise<unknown>): Promise<RelevoError> {
  try {
    await promise;
  } catch (error) {
    if (error instanceof RelevoError) return error;
    throw error;
  }
  throw new Error('it did not reject');
}
