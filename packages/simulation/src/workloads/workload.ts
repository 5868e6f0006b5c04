/** Helpers for all workloads: connecting an SDK client, and making and parsing padded record values. */
import type { Buffer } from 'node:buffer';
import { Relevo } from '@relevo/client';
import { simulatedCodecs } from '../world/simulated-codecs.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';

export const DEFAULT_WORKLOAD_TOPIC = 'orders';

/** Boots a process for a client and connects it. */
export async function bootSimulatedClient(
  world: SimulationWorld,
  name: string,
  brokers: readonly string[],
): Promise<Relevo> {
  const ports = await world.boot(name);
  const options = { brokers, connectTimeoutMs: 60_000, waitForBrokers: true };
  return Relevo.over({ ...ports, codecs: simulatedCodecs }, options);
}

/** `p0-17 7 xxxxxxx`: an id, the length of the padding, and the padding. */
export const paddedRecordValue = (id: string, length: number): string =>
  `${id} ${length} ${'x'.repeat(length)}`;

/** Extracts the id from a record's padded value. A damaged value yields a text that equals no sent id. */
export function idOfPaddedValue(value: Buffer | null): string {
  if (value === null) return 'null';
  const head = value.subarray(0, 40).toString('latin1');
  const [id = '', length = ''] = head.split(' ', 2);
  const bodyAt = id.length + length.length + 2;
  const isWhole =
    value.length === bodyAt + Number(length) &&
    value.indexOf(120, bodyAt) === (value.length > bodyAt ? bodyAt : -1) &&
    (value.length === bodyAt || value.at(-1) === 120);
  return isWhole ? id : `damaged: ${head}`;
}
