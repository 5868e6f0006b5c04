/**
 * Simulates a client without the SDK, which reads with raw `Consume` calls at random brokers and
 * offsets. Each call is checked as a separate consumer: it must get the records as sent, without
 * gaps. After the faults, a call from the earliest offset must get all records.
 */
import { Buffer } from 'node:buffer';
import type { Offset } from '@relevo/base/ids';
import type { RpcChannel, InjectableIoPorts, RpcError } from '@relevo/base/ports';
import { FetchService, consumeRequest } from '@relevo/rpc/gen/client/fetch';
import type { ConsumeRequest, ConsumedRecord } from '@relevo/rpc/gen/client/fetch';
import type { Prng } from '../world/prng.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';
import type { WorkloadTopicState } from './topics.ts';
import { idOfPaddedValue } from './workload.ts';

const HELD_MS = 2_000;
const PAUSE_MS = 200;
const CALL_WITHIN_MS = 60_000;
/** How often to try to read a whole topic. An attempt can fail if retention deletes records while it reads. */
const CALLS_MAX = 20;

export interface ConsumeRpcReaderOptions {
  readonly world: SimulationWorld;
  readonly addresses: readonly string[];
  readonly prng: Prng;
  readonly topics: () => readonly WorkloadTopicState[];
}

interface Call {
  readonly channel: RpcChannel;
  readonly ended: Promise<RpcError | undefined>;
}

/** Calls `Consume`. Resolves when the call ends, with its error if it has one. */
export const callConsumeRpc = (
  channel: RpcChannel,
  request: Partial<ConsumeRequest>,
  onRecord?: (record: ConsumedRecord) => unknown,
): Promise<RpcError | undefined> =>
  new Promise((onEnd) => {
    channel.subscribe(FetchService.consume, consumeRequest(request), {
      onMessage: ({ records }) => records.forEach((record) => onRecord?.(record)),
      onEnd,
    });
  });

export class ConsumeRpcReader {
  readonly #options: ConsumeRpcReaderOptions;
  readonly #ports: Promise<InjectableIoPorts>;
  readonly #loop: Promise<void>;
  #calls = 0;
  #stopped = false;

  constructor(options: ConsumeRpcReaderOptions) {
    this.#options = options;
    this.#ports = options.world.boot('plain');
    this.#loop = this.#run().catch((error: unknown) => options.world.fail(error));
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#loop;
  }

  /** Reads a whole topic. Returns the name of the reader in the history. */
  async readAll(topic: WorkloadTopicState): Promise<string> {
    const { world, prng, addresses } = this.#options;
    let last: RpcError | undefined;
    for (let tries = 0; tries < CALLS_MAX; tries++) {
      const name = `plain-${this.#calls}`;
      const from = { case: 'earliest', value: true } as const;
      const request = consumeRequest({ topic: topic.name, from, stopAtEnd: true });
      const { channel, ended } = await this.#call(topic, prng.pick(addresses), request);
      last = await world.within(`${name} has read ${topic.name}`, CALL_WITHIN_MS, ended);
      channel.close();
      if (last === undefined) return name;
      await world.sleep(PAUSE_MS);
    }
    throw new Error(`Consume of ${topic.name} failed with ${last?.code}: ${last?.message}`);
  }

  async #run(): Promise<void> {
    const { world, prng, topics, addresses } = this.#options;
    while (!this.#stopped) {
      await world.sleep(prng.exponential(PAUSE_MS));
      const known = topics();
      if (known.length === 0) continue;
      const topic = prng.pick(known);
      const call = await this.#call(topic, prng.pick(addresses), this.#draw(topic));
      const held = world.sleep(prng.exponential(HELD_MS)).then(() => 'held' as const);
      const end = await Promise.race([call.ended, held]);
      call.channel.close();
      world.count(
        `plain call: ${end === 'held' ? end : (end?.code ?? end?.status ?? 'succeeded')}`,
      );
    }
  }

  #draw(topic: WorkloadTopicState): ConsumeRequest {
    const { prng } = this.#options;
    const stopAtEnd = prng.chance(0.3);
    const known = topic.history.sent.filter(({ outcome }) => outcome === 'acknowledged');
    if (known.length > 0 && prng.chance(0.4)) {
      const { partition, offset } = prng.pick(known);
      const from = { case: 'offset', value: offset as Offset } as const;
      return consumeRequest({ topic: topic.name, partitions: [partition], from, stopAtEnd });
    }
    const from = { case: prng.pick(['earliest', 'latest'] as const), value: true } as const;
    return consumeRequest({ topic: topic.name, from, stopAtEnd });
  }

  async #call(topic: WorkloadTopicState, address: string, request: ConsumeRequest): Promise<Call> {
    const name = `plain-${this.#calls++}`;
    const channel = (await this.#ports).transport.dial(address);
    const ended = callConsumeRpc(channel, request, ({ partition, offset, value }) => {
      const bytes = value === undefined ? null : Buffer.from(value);
      topic.history.read(name, { partition, offset, value: idOfPaddedValue(bytes) });
      this.#options.world.count('plain record');
    });
    return { channel, ended };
  }
}
