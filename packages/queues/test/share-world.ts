/** A simulated cluster whose `BrokerShareGroupApi` is called directly. The topic `jobs` has one partition. */
import { defined } from '@relevo/base/assert';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { uuidFromBytes } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { offsetsInRange, singleOffsetRange } from '@relevo/coordination/shares/offset-ranges';
import type { AcknowledgeAction } from '@relevo/coordination/shares/share-types';
import { SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import type { ShareAcquireOutcome, ShareAcquireRequest } from '@relevo/node/peers/calls/queues';
import { BatchBuilder } from '@relevo/record/batch-builder';
import type { BatchBuilderOptions } from '@relevo/record/batch-builder';
import { readBatchHeader } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import { decompressRecords } from '@relevo/record/records';
import type { AppendOutcome, PartitionAddress } from '@relevo/replicas/partition-io';
import type { BrokerParts } from '@relevo/server/node-types';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import { SimulationWorld } from '@relevo/simulation/world';
import type { BrokerShareGroupApi } from '#compiled/shares/share-io';

export const GROUP = 'workers';
/** A broker that was killed never answers. */
const ANSWER_MS = 12_000;

type Texts = Readonly<Record<string, string>>;

interface Options {
  readonly seed?: number;
  readonly brokers?: number;
  readonly broker?: Texts;
  readonly topic?: Texts;
  readonly group?: Texts;
}

export interface Content {
  readonly key?: string;
  readonly value: string;
  readonly headers?: Texts;
}

interface Stored extends Required<Content> {
  readonly offset: number;
}

export interface Job extends Stored {
  readonly member: string;
  readonly attempt: number;
  readonly from: BrokerShareGroupApi;
}

export const numbered = (count: number): Content[] =>
  Array.from({ length: count }, (_, index) => ({ value: `job ${index}` }));

export class ShareWorld {
  readonly world: SimulationWorld;
  readonly cluster: SimulatedCluster;
  /** Of the last `take`. */
  outcome: ShareAcquireOutcome | undefined;
  readonly #brokers = new Map<number, BrokerParts & { ports: InjectableIoPorts }>();

  private constructor({ seed = 1, brokers = 1, broker }: Options) {
    this.world = new SimulationWorld({ seed, limitMs: 1_000_000 });
    this.cluster = new SimulatedCluster(this.world, {
      brokers,
      settings: () => ({
        'share.coordinator.state.topic.num.partitions': '1',
        'default.replication.factor': String(brokers),
        ...broker,
      }),
      components: (id, ports, parts) => {
        this.#brokers.set(id, { ...parts, ports });
        return [];
      },
    });
  }

  static run(options: Options, scenario: (it: ShareWorld) => Promise<void>): Promise<void> {
    const it = new ShareWorld(options);
    return it.world.run(async () => {
      it.cluster.bootAll();
      await it.untilAllServe();
      await it.createTopic('jobs', options.topic);
      await it.configure({ 'share.auto.offset.reset': 'earliest', ...options.group });
      await scenario(it);
    });
  }

  /** The broker with the newest metadata. */
  get any(): BrokerParts & { ports: InjectableIoPorts } {
    const all = [...this.#brokers.values()].sort((a, b) => b.image().index - a.image().index);
    return defined(all[0], 'a broker has started');
  }

  get coordinator(): number {
    return this.leaderId(SHARE_STATE_TOPIC);
  }

  get wallMs(): number {
    return this.any.ports.clock.wallMs();
  }

  at(topic = 'jobs'): PartitionAddress {
    return { topicId: this.any.image().topicsByName.get(topic)?.id ?? '', partition: 0 };
  }

  leaderId(topic = 'jobs'): number {
    return this.any.image().topicsByName.get(topic)?.partitions[0]?.leader ?? -1;
  }

  leader(topic = 'jobs'): BrokerParts {
    return this.#brokers.get(this.leaderId(topic)) ?? this.any;
  }

  broker(id: number): BrokerParts {
    return defined(this.#brokers.get(id), 'the broker has started');
  }

  async untilAllServe(): Promise<void> {
    const { cluster, world } = this;
    const serves = (id: number): boolean =>
      cluster.node(id) !== undefined && cluster.node(id)?.unready() === undefined;
    await world.until('all brokers serve', () => cluster.ids.every(serves), 60_000);
    await world.sleep(500);
  }

  async restart(id = 0): Promise<void> {
    await this.cluster.process(id).kill({ unsynced: 'lose' });
    await this.world.sleep(1_000);
    this.cluster.boot(id);
    await this.world.sleep(100);
    await this.untilAllServe();
  }

  async createTopic(name: string, config: Texts = {}): Promise<void> {
    const { controller, ports } = this.any;
    await controller.createTopic({
      name,
      topicId: uuidFromBytes(ports.random.bytes(16)),
      partitions: 1,
      replicationFactor: this.cluster.ids.length,
      config: new Map(Object.entries(config)),
      assignment: [],
      validateOnly: false,
      internal: false,
    });
    await this.world.sleep(500);
  }

  async configure(settings: Texts): Promise<void> {
    const set = new Map(Object.entries(settings));
    await this.any.controller.alterGroupConfig({
      group: GROUP,
      set,
      unset: [],
      onlyIfUnset: false,
    });
    await this.world.sleep(200);
  }

  /** Appends one batch. */
  async produce(
    contents: readonly Content[],
    options: BatchBuilderOptions & { topic?: string; isCompressed?: boolean } = {},
  ): Promise<void> {
    const builder = new BatchBuilder();
    for (const { key = null, value, headers = {} } of contents) {
      const encoded = Object.entries(headers).map(
        ([name, text]) => [name, utf8Encode(text)] as const,
      );
      builder.append(key, value, encoded, this.wallMs);
    }
    const records = options.isCompressed
      ? await simulatedCodecs.compress('gzip', builder.records())
      : undefined;
    const batch = builder.build(
      { ...options, ...(records && { compressed: { type: 'gzip', records } }) },
      this.any.ports.crc32c,
    );
    const how = { origin: 'service', acks: -1, leaderEpoch: -1, timeoutMs: 5_000 } as const;
    const outcome = await new Promise<AppendOutcome>((done) =>
      this.leader(options.topic).partitions.append(this.at(options.topic), batch, how, done),
    );
    if (outcome.kind === 'refused') throw new Error(outcome.message);
  }

  async take(
    member: string,
    maxRecords = 100,
    more: Partial<ShareAcquireRequest> = {},
  ): Promise<Job[]> {
    const from = this.leader().shares;
    const usual = { partitions: [[this.at()]], maxBytes: 1 << 20, isStrict: true, maxWaitMs: 500 };
    const request = { group: GROUP, member, maxRecords, ...usual, ...more };
    const outcome = await this.#answer<ShareAcquireOutcome>((done) => from.acquire(request, done));
    this.outcome = outcome;
    const jobs: Job[] = [];
    for (const part of outcome?.partitions ?? []) {
      if (part.kind === 'refused') continue;
      const records = new Map((await recordsIn(part.batches)).map((each) => [each.offset, each]));
      for (const range of part.ranges) {
        for (const offset of offsetsInRange(range)) {
          const record = defined(records.get(offset), 'an acquired offset has a record');
          jobs.push({ ...record, member, attempt: range.deliveryCount, from });
        }
      }
    }
    return jobs;
  }

  /** `ok`, or the code and message of the refusal. */
  async acknowledge(
    jobs: readonly Job[],
    action: AcknowledgeAction = { type: 'accept' },
  ): Promise<string> {
    const { member, from } = defined(jobs[0], 'there is a job to acknowledge');
    const acknowledgements = jobs.map(({ offset }) => ({
      ...singleOffsetRange(offset),
      ...action,
    }));
    const request = { group: GROUP, member, at: this.at(), acknowledgements };
    const answer = await this.#answer<string>((done) =>
      from.acknowledge(request, (refusal) =>
        done(refusal ? `${refusal.code}: ${refusal.message}` : 'ok'),
      ),
    );
    return answer ?? 'REQUEST_TIMED_OUT: no answer';
  }

  async read(topic: string): Promise<Stored[]> {
    const options = { offset: 0, leaderEpoch: -1, maxBytes: 1 << 20, atLeastOne: true };
    const read = await this.leader(topic).partitions.read(this.at(topic), options);
    return read.kind === 'records' ? recordsIn(read.batches) : [];
  }

  #answer<Answer>(ask: (done: (answer: Answer) => void) => void): Promise<Answer | undefined> {
    return Promise.race([
      new Promise<Answer>(ask),
      this.world.sleep(ANSWER_MS).then(() => undefined),
    ]);
  }
}

const textOf = (bytes: Uint8Array | null): string => (bytes === null ? '' : utf8Decode(bytes));

async function recordsIn(batches: Uint8Array): Promise<Stored[]> {
  const found: Stored[] = [];
  for (let at = 0; at < batches.length; at += readBatchHeader(batches, at).sizeInBytes) {
    for (const record of await decompressRecords(
      batches,
      at,
      simulatedCodecs,
      DECOMPRESSED_BYTES_MAX,
    )) {
      const headers = Object.fromEntries(
        record.headers.map(([name, value]) => [name, textOf(value)]),
      );
      found.push({
        offset: record.offset,
        key: textOf(record.key),
        value: textOf(record.value),
        headers,
      });
    }
  }
  return found;
}
