/**
 * The applications of the scenario `progress`. Each has processes of its own, and a lane for each
 * partition that it writes or reads.
 *
 *   writer ─► events ─► reader, group (two members), processor ─► copies
 *          ─► jobs   ─► workers (two, by key)
 *          ─► mails  ─► mailer (a worker alone)
 *          ─► audit     (needs all three replicas in sync)
 */
import { defined } from '@relevo/base/assert';
import { serializers } from '@relevo/client';
import type { Consumer, Job, Producer, ProducerRecord, Relevo } from '@relevo/client';
import type { OrderedWorkProgress } from '../../checkers/progress-checker.ts';
import { SIMULATION_START_WALL_CLOCK_MS } from '../../world/simulated-process.ts';
import { ApplicationProcess } from './service.ts';
import type { HandledRecordOrJob, ApplicationProcessDeps } from './service.ts';

export const LIVENESS_TEST_PARTITION_COUNTS = {
  events: 2,
  jobs: 1,
  mails: 1,
  audit: 1,
  copies: 1,
} as const;
type Topic = keyof typeof LIVENESS_TEST_PARTITION_COUNTS;

export const LIVENESS_TEST_READER_NAMES = [
  'reader',
  'group',
  'processor',
  'workers',
  'mailer',
] as const;
export type LivenessTestReaderName = (typeof LIVENESS_TEST_READER_NAMES)[number];

const INPUTS = {
  reader: 'events',
  group: 'events',
  processor: 'events',
  workers: 'jobs',
  mailer: 'mails',
} as const;
const WRITTEN = ['events', 'jobs', 'mails', 'audit'] as const;
const KEYS = ['anna', 'ben', 'cleo'];
const WRITE_EVERY_MS = 700;
/** No record runs out of attempts, and one that can succeed again does so within a second. */
const RETRY = { attempts: 1_000, initialMs: 300, maxMs: 1_000 };
/** The jobs of a worker that is cut off come again when their locks expire, which must be within a fault. */
const LOCK_MS = 9_000;

export interface LivenessTestClientAppsOptions {
  readonly readers: readonly LivenessTestReaderName[];
  /** The topic to which the processor writes. */
  readonly output: Topic;
  /** The size of the buffer of one producer for all topics. Default: a default producer for each topic. */
  readonly bufferBytes?: number | undefined;
}

type Outgoing = ProducerRecord<string, string> & { readonly topic: Topic };

export class LivenessTestClientApps {
  readonly readers: readonly LivenessTestReaderName[];
  readonly writer: ApplicationProcess;
  /** Whether the writer sends a record to each topic every `WRITE_EVERY_MS`. */
  isWriting = true;
  /** The consumer of the application `reader`. */
  consumer: Pick<Consumer, 'pause' | 'resume'> | undefined;
  readonly #deps: ApplicationProcessDeps;
  readonly #options: LivenessTestClientAppsOptions;
  readonly #services = new Map<string, readonly ApplicationProcess[]>();
  #producerOf: ((topic: Topic) => Producer<string, string>) | undefined;
  #sends = 0;

  constructor(deps: ApplicationProcessDeps, options: LivenessTestClientAppsOptions) {
    this.#deps = deps;
    this.#options = options;
    this.readers = options.readers;
    this.writer = new ApplicationProcess('writer', deps, (client) => this.#write(client));
    this.#services.set('writer', [this.writer]);
    for (const topic of WRITTEN) this.#addLanes('writer', ['writer'], topic);
    this.#addLanes('writer of ids', ['writer'], 'events');
    for (const name of options.readers) {
      const hosts = name === 'group' || name === 'workers' ? [`${name}-1`, `${name}-2`] : [name];
      const main = this.#mainOf(name);
      this.#services.set(
        name,
        hosts.map((host) => new ApplicationProcess(host, deps, main)),
      );
      this.#addLanes(name, hosts, INPUTS[name], name === 'processor' ? options.output : undefined);
    }
  }

  get services(): readonly ApplicationProcess[] {
    return [...this.#services.values()].flat();
  }

  servicesOf(name: LivenessTestReaderName): readonly ApplicationProcess[] {
    return this.#services.get(name) ?? [];
  }

  /** Starts all processes. `observer` reads the processor's outputs, because only a commit finishes its work. */
  async start(observer: Relevo): Promise<void> {
    await Promise.all(this.services.map((service) => service.start()));
    if (!this.readers.includes('processor')) return;
    const outputs = observer.consumer({
      topics: [this.#options.output],
      from: 'earliest',
      isolation: 'read_committed',
      value: serializers.string,
    });
    const observe = async (): Promise<void> => {
      for await (const { value } of outputs) {
        const [word, partition, offset] = (value ?? '').split(' ', 3);
        if (word === 'copy')
          this.#lane('processor', 'events', Number(partition)).finished(Number(offset));
      }
    };
    observe().catch((error: unknown) => this.#deps.world.fail(error));
  }

  /** Lets the writer send a record. Once it is written, and `delayMs` is over, it is due for its readers. */
  send(record: Outgoing, delayMs = 0): void {
    const { world, prng, progress } = this.#deps;
    const {
      topic,
      partition = prng.integer(0, LIVENESS_TEST_PARTITION_COUNTS[topic] - 1),
      id,
    } = record;
    const lane = this.#lane(id === undefined ? 'writer' : 'writer of ids', topic, partition);
    const number = this.#sends++;
    const delay = delayMs > 0 && {
      deliverAt: Math.round(SIMULATION_START_WALL_CLOCK_MS + world.nowMs + delayMs),
    };
    const send = async (): Promise<void> => {
      const producer = defined(this.#producerOf, 'the writer has started')(topic);
      const { offset } = await producer.send({
        key: prng.pick(KEYS),
        ...record,
        ...delay,
        partition,
      });
      world.tally.acknowledged++;
      lane.finished(number);
      if (delayMs > 0) await world.sleep(delayMs);
      for (const each of progress.lanes) {
        const { place } = each;
        if (place.hosts.includes('writer')) continue;
        if (place.topic === topic && place.partition === partition) each.due(offset);
      }
    };
    lane.due(number);
    send().catch((error: unknown) => world.fail(error));
  }

  async kill(service: ApplicationProcess): Promise<void> {
    await service.kill();
    if (service !== this.writer) return;
    for (const lane of this.#deps.progress.lanes)
      if (lane.place.hosts.includes('writer')) lane.clear();
  }

  async #write(client: Relevo): Promise<void> {
    const { bufferBytes } = this.#options;
    const small =
      bufferBytes === undefined
        ? undefined
        : client.producer<string, string>({ bufferBytes, batchBytes: 1024 });
    this.#producerOf = () => small ?? client.producer();
    while (this.#deps.world.process('writer').alive) {
      if (this.isWriting) for (const topic of WRITTEN) this.send({ topic, value: 'work' });
      await this.writer.sleep(WRITE_EVERY_MS);
    }
  }

  #mainOf(
    name: LivenessTestReaderName,
  ): (client: Relevo, service: ApplicationProcess) => Promise<void> {
    const { prng, keys } = this.#deps;
    const input = { topics: [INPUTS[name]], from: 'earliest' } as const;
    const handling = { concurrency: 4, retry: RETRY };
    const finish = (
      { topic, partition, offset }: HandledRecordOrJob,
      signal?: AbortSignal,
    ): void => {
      if (signal?.aborted !== true) this.#lane(name, topic, partition).finished(offset);
    };
    if (name === 'reader') {
      return async (client, service) => {
        const consumer = (this.consumer = client.consumer(input));
        for await (const record of consumer) {
          await service.handle(record);
          finish(record);
        }
      };
    }
    if (name === 'group' || name === 'processor') {
      const options = { ...handling, by: prng.pick(['partition', 'key'] as const) };
      if (name === 'group') {
        return (client, service) =>
          client.consumer({ ...input, group: name }).run({
            ...options,
            handler: (record, { signal }) =>
              service.handle(record, signal).then(() => finish(record, signal)),
          });
      }
      return (client, service) =>
        client.processor({ ...input, group: name }).run({
          ...options,
          handler: async (record, { send, signal }) => {
            await service.handle(record, signal);
            const value = `copy ${record.partition} ${record.offset}`;
            send({ topic: this.#options.output, value });
          },
        });
    }
    const by = name === 'workers' ? 'key' : prng.pick(['key', 'none'] as const);
    return (client, service) => {
      const handler = async (job: Job): Promise<void> => {
        const { offset, signal } = job;
        const run = { host: service.host, key: String(job.key), offset, signal };
        const end = name === 'workers' ? keys.started(run) : undefined;
        await service.handle(job, signal).finally(end);
        finish(job, signal);
      };
      const queue = client.queue({ ...input, group: name, lockMs: LOCK_MS });
      return queue.run({ ...handling, by, handler });
    };
  }

  #addLanes(application: string, hosts: readonly string[], topic: Topic, output?: Topic): void {
    for (let partition = 0; partition < LIVENESS_TEST_PARTITION_COUNTS[topic]; partition++)
      this.#deps.progress.addPartitionProgress({ application, hosts, topic, partition, output });
  }

  #lane(application: string, topic: string, partition: number): OrderedWorkProgress {
    const lane = this.#deps.progress.lanes.find(
      ({ place }) =>
        place.application === application && place.topic === topic && place.partition === partition,
    );
    return defined(lane, 'the application has a lane for the partition');
  }
}
