/** An application that reads one topic with the SDK's defaults, and notes what it has done and what it was told. */
import { errorMessageOf } from '@relevo/base/errors';
import { RelevoError, UnrecoverableError } from '@relevo/client';
import type { Relevo, TopicPartition } from '@relevo/client';
import { assertInSimulation } from '../../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../../cluster/simulated-cluster.ts';
import type { SimulatedClusterFixture } from '../rig.ts';
import { bootSimulatedClient } from '../workload.ts';

export type ReaderKind = 'group' | 'processor' | 'queue';

/** The value of a record that no handler can process. */
export const POISON = 'poison';

export interface Place extends TopicPartition {
  readonly offset: number;
}

export const idOf = ({ topic, partition, offset }: Place): string =>
  `${topic}:${partition}:${offset}`;

export interface ReaderPlan {
  /** The name of its group, and of its host. */
  readonly name: string;
  readonly kind: ReaderKind;
  readonly topic: string;
  readonly deadLetterTopic: string | undefined;
  /** Where a processor writes the id of each input. */
  readonly outputTopic: string;
}

export class Reader {
  readonly plan: ReaderPlan;
  /** The ids of the records that a handler has finished. For a processor, only its committed outputs count. */
  readonly processed: Set<string> = new Set();
  /** The ids of the poisoned records that a handler has refused. */
  readonly rejected: Set<string> = new Set();
  /** The ids of the records that the application was told it will never get. */
  readonly lost: Set<string> = new Set();
  /** While this is true, every handler throws. */
  isDatabaseAway = false;
  readonly #rig: SimulatedClusterFixture;
  #client: Relevo | undefined;
  #consumer: { pause(): void } | undefined;
  /** The error with which `run` has ended. */
  #failure: unknown;

  constructor(rig: SimulatedClusterFixture, plan: ReaderPlan) {
    this.#rig = rig;
    this.plan = plan;
  }

  get isStarted(): boolean {
    return this.#client !== undefined;
  }

  /** Starts the application, and waits until it has joined its group. */
  async start(): Promise<void> {
    const { world, cluster } = this.#rig;
    const client = await bootSimulatedClient(world, this.plan.name, cluster.addresses);
    this.#client = client;
    const { started, running } = this.#run(client);
    const ended = running.catch((error: unknown) => void (this.#failure = error));
    const joined = Promise.race([ended, started.catch(() => ended)]);
    await world.within(`${this.plan.name} has joined`, LIVENESS_TIMEOUT_MS, joined);
  }

  /** Pauses a group's consumer until it is stopped. */
  pause(): void {
    this.#consumer?.pause();
  }

  async stop(how: 'close' | 'kill'): Promise<void> {
    const { world } = this.#rig;
    const { name } = this.plan;
    if (this.#client === undefined) return;
    if (how === 'close')
      await world.within(`${name} is closed`, LIVENESS_TIMEOUT_MS, this.#client.close());
    await world.process(name).kill({ unsynced: 'keep' });
    this.#client = this.#consumer = this.#failure = undefined;
  }

  /** If the application has stopped at a gap, does what its error says, and starts it again. Any other failure is thrown. */
  async passGap(): Promise<void> {
    const failure = this.#failure;
    if (failure === undefined) return;
    const gap = failure instanceof RelevoError ? failure.gap : undefined;
    if (gap === undefined)
      throw new Error(`${this.plan.name} has failed: ${errorMessageOf(failure)}`);
    const { world, client } = this.#rig;
    const { topic, partition, from, to } = gap;
    world.count(`weeks: a ${this.plan.kind} stops at a gap`);
    await this.stop('close');
    // Only this gap is passed, so that each further one must be reported too.
    const reset = { group: this.plan.name, to: { offsets: [{ topic, partition, offset: to }] } };
    const isEmpty = async (): Promise<boolean> =>
      (await client.admin.describeGroup(reset.group)).members.length === 0;
    // A member that was killed stays in the group for a while.
    for (
      const endMs = world.nowMs + LIVENESS_TIMEOUT_MS;
      !(await isEmpty());
      await world.sleep(500)
    )
      assertInSimulation(world.nowMs < endMs, `${reset.group} keeps a member`);
    // The answer says if more has gone since the error.
    const [moved] = await client.admin.resetGroupOffsets({ ...reset, execute: true });
    for (let offset = from; offset < (moved?.after ?? to); offset++)
      this.lost.add(idOf({ topic, partition, offset }));
    await this.start();
  }

  #run(client: Relevo): { started: Promise<void>; running: Promise<void> } {
    const { name: group, kind, topic, deadLetterTopic, outputTopic } = this.plan;
    const reading = { group, topics: [topic], from: 'earliest' } as const;
    const handling = deadLetterTopic === undefined ? {} : { deadLetterTopic };
    const handler = (record: Input): void => void this.processed.add(this.#work(record));
    switch (kind) {
      case 'group': {
        const consumer = client.consumer(reading);
        this.#consumer = consumer;
        return { running: consumer.run({ ...handling, handler }), started: consumer.start() };
      }
      case 'queue': {
        const queue = client.queue({ group, topics: [topic] });
        return { running: queue.run({ ...handling, handler }), started: queue.start() };
      }
      case 'processor': {
        const processor = client.processor(reading);
        const running = processor.run({
          ...handling,
          handler: (record, { send }) => send({ topic: outputTopic, value: this.#work(record) }),
        });
        return { running, started: processor.start() };
      }
    }
  }

  #work(record: Input): string {
    if (this.isDatabaseAway) throw new Error('the database is away');
    if (String(record.value) !== POISON) return idOf(record);
    this.rejected.add(idOf(record));
    throw new UnrecoverableError('it can never work');
  }
}

type Input = Place & { readonly value: unknown };
