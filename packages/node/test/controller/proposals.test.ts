import { ApiError } from '@relevo/base/errors';
import { brokerId, logIndex, term } from '@relevo/base/ids';
import type { LogIndex, Uuid } from '@relevo/base/ids';
import { SUPPORTED_FEATURES } from '@relevo/controller/cluster/features';
import { decideControllerCommand } from '@relevo/controller/decide';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import type { ClusterImage } from '@relevo/controller/image';
import { imageHash } from '@relevo/controller/metadata/image-hash';
import { metadataViolationsOf } from '@relevo/controller/metadata/invariants';
import { replayMetadataRecords } from '@relevo/controller/replay';
import { TOPIC_DEFAULTS } from '@relevo/controller/settings/topic-config';
import {
  METADATA_ENTRY_BYTES_MAX,
  MetadataProposals,
} from '#compiled/controller/metadata-proposals';
import { decodeMetadataRecords } from '#compiled/metadata/record-codec';
import { describe, expect, test } from 'vitest';

/** All partitions of a topic get their first leaders at once, which makes the largest entries. */
const DEFAULTS = {
  partitions: 1,
  replicationFactor: 3,
  firstElectionsPerEntry: 10_000,
  topic: TOPIC_DEFAULTS,
};

interface Proposed {
  readonly data: Uint8Array;
  readonly resolve: (index: LogIndex) => void;
  readonly reject: (error: Error) => void;
}

/** A quorum that is controlled by the test. */
class Bench {
  committed: ClusterImage = EMPTY_IMAGE;
  readonly underWay: Proposed[] = [];
  /** Unanswered requests for a confirmation. */
  readonly confirming: { readonly resolve: () => void; readonly reject: (e: Error) => void }[] = [];
  readonly #soon: (() => void)[] = [];
  lost: string | undefined;
  readonly proposals: MetadataProposals;

  constructor() {
    this.proposals = new MetadataProposals({
      timers: {
        after: () => {
          throw new Error('no timer is needed');
        },
        soon: (run) => this.#soon.push(run),
      },
      defaults: DEFAULTS,
      propose: (data) =>
        new Promise((resolve, reject) => this.underWay.push({ data, resolve, reject })),
      confirm: () =>
        new Promise<void>((resolve, reject) => this.confirming.push({ resolve, reject })),
      committed: () => this.committed,
      lost: (reason) => (this.lost = reason),
    });
    this.proposals.begin(EMPTY_IMAGE);
  }

  /** One turn of the event loop. */
  async turn(): Promise<void> {
    for (let round = 0; round < 2; round++) {
      for (const run of this.#soon.splice(0)) run();
      for (let i = 0; i < 10; i++) await Promise.resolve();
    }
  }

  /** Commits the oldest proposal; returns how many records it contained. */
  async commit(): Promise<number> {
    const next = this.underWay.shift();
    if (next === undefined) throw new Error('nothing was proposed');
    const records = decodeMetadataRecords(next.data);
    const index = logIndex(this.committed.index + 1);
    this.committed = replayMetadataRecords(this.committed, records, { index, term: term(1) }).image;
    expect(metadataViolationsOf(this.committed)).toEqual([]);
    next.resolve(index);
    await this.turn();
    return records.length;
  }

  async settle(): Promise<void> {
    await this.turn();
    while (this.underWay.length > 0) {
      await this.commit();
      await this.turn();
    }
  }

  /** Confirms leadership to all that wait; returns how many did. */
  async confirm(): Promise<number> {
    const asked = this.confirming.splice(0);
    for (const { resolve } of asked) resolve();
    await this.turn();
    return asked.length;
  }

  start(): Promise<unknown> {
    return this.proposals.execute({ kind: 'activate', clusterId: 'test' });
  }

  register(id: number): Promise<{ brokerEpoch: number }> {
    return this.proposals.execute({
      kind: 'registerBroker',
      clusterId: 'test',
      brokerId: brokerId(id),
      incarnationId: `${id}`,
      incarnations: [],
      directoryId: `${id}`,
      clientAddress: `${id}:1`,
      peerAddress: `${id}:1`,
      listeners: [],
      rack: '',
      predecessorGone: false,
      wasCleanShutdown: true,
      supportedFeatures: SUPPORTED_FEATURES,
    });
  }

  async serve(...brokers: number[]): Promise<void> {
    const all = brokers.map(async (id) => {
      const { brokerEpoch } = await this.register(id);
      const named = { brokerId: brokerId(id), brokerEpoch: brokerEpoch as never };
      await this.proposals.execute({ kind: 'unfenceBroker', ...named });
    });
    await this.settle();
    await this.settle();
    await Promise.all(all);
  }

  create(name: string, partitions = 1, replicationFactor = -1): Promise<unknown> {
    return this.proposals.execute({
      kind: 'createTopic',
      internal: false,
      topicId: name.padEnd(22, 'A') as Uuid,
      name,
      partitions,
      replicationFactor,
      config: new Map(),
      assignment: [],
      validateOnly: false,
      seed: 1,
    });
  }
}

const outcome = (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    () => 'done',
    (error: unknown) => (error instanceof ApiError ? error.code : String(error)),
  );

describe('proposals', () => {
  test('decisions of one turn share an entry; decisions made meanwhile go into the next', async () => {
    const bench = new Bench();
    void bench.start();
    await bench.settle();
    const epochs = [bench.register(1), bench.register(2)];
    await bench.turn();
    epochs.push(bench.register(3));
    await bench.turn();
    epochs.push(bench.register(4), bench.register(5));
    await bench.turn();
    expect(bench.underWay.length).toBe(2);
    expect(await bench.commit()).toBe(2);
    expect(bench.underWay.length).toBe(2);
    expect(await bench.commit()).toBe(1);
    expect(await bench.commit()).toBe(2);
    expect((await Promise.all(epochs)).map(({ brokerEpoch }) => brokerEpoch)).toEqual([
      1, 2, 3, 4, 5,
    ]);
    expect(bench.proposals.speculative()).toBe(bench.committed);
  });

  test('a refusal waits until the decisions that it is based on are committed', async () => {
    const bench = new Bench();
    void bench.start();
    await bench.settle();
    await bench.serve(1, 2, 3);
    const seen: string[] = [];
    void outcome(bench.create('t')).then((what) => seen.push(what));
    void outcome(bench.create('t')).then((what) => seen.push(`again: ${what}`));
    await bench.turn();
    expect(seen).toEqual([]);
    await bench.commit();
    expect(seen).toEqual(['done', 'again: done']);
  });

  test('a refusal waits until a majority has confirmed the controller', async () => {
    const bench = new Bench();
    void bench.start();
    await bench.settle();
    const missing = { kind: 'deleteTopic', name: 'nowhere' } as const;
    const refused = outcome(bench.proposals.execute(missing));
    const seen: string[] = [];
    void refused.then((what) => seen.push(what));
    await bench.turn();
    expect(seen).toEqual([]);
    expect(await bench.confirm()).toBe(1);
    expect(seen).toEqual(['UNKNOWN_TOPIC_OR_PARTITION']);
  });

  test('an entry that was proposed before the request does not confirm leadership for it', async () => {
    const bench = new Bench();
    void bench.start();
    await bench.settle();
    await bench.serve(1, 2, 3);
    void bench.create('t');
    await bench.turn();
    const seen: string[] = [];
    const missing = { kind: 'deleteTopic', name: 'nowhere' } as const;
    void outcome(bench.proposals.execute(missing)).then((what) => seen.push(what));
    await bench.turn();
    await bench.commit();
    expect(seen).toEqual([]);
    await bench.confirm();
    expect(seen).toEqual(['UNKNOWN_TOPIC_OR_PARTITION']);
  });

  test('a deposed controller sends no refusal', async () => {
    const bench = new Bench();
    void bench.start();
    await bench.settle();
    const ask = (): Promise<string> =>
      outcome(bench.proposals.execute({ kind: 'deleteTopic', name: 'nowhere' }));
    const waiting = [ask(), ask()];
    await bench.turn();
    const [first, second] = bench.confirming.splice(0);
    first?.reject(new ApiError('NOT_CONTROLLER', 'another leads'));
    bench.proposals.end('another leads');
    // The round was confirmed before the new leader was elected, but answered after it.
    second?.resolve();
    expect(await Promise.all(waiting)).toEqual(['NOT_CONTROLLER', 'NOT_CONTROLLER']);
  });

  test('when a proposal is lost, all waiting callers are rejected and the speculative image is dropped', async () => {
    const bench = new Bench();
    void bench.start();
    await bench.settle();
    const waiting = [outcome(bench.register(1))];
    await bench.turn();
    waiting.push(outcome(bench.register(2)));
    await bench.turn();
    waiting.push(outcome(bench.register(3)));
    for (const { reject } of bench.underWay.splice(0)) reject(new Error('the leader moved'));
    await bench.turn();
    expect(await Promise.all(waiting)).toEqual(Array(3).fill('NOT_CONTROLLER'));
    expect(bench.lost).toBe('the leader moved');
    expect(bench.proposals.active).toBe(false);
    expect(await outcome(bench.register(3))).toBe('NOT_CONTROLLER');
    bench.proposals.begin(bench.committed);
    const again = bench.register(9);
    await bench.settle();
    expect((await again).brokerEpoch).toBe(1);
  });

  test.each(['a commit', 'a pause'])(
    'a successor completes the elections of a controller that was deposed during %s',
    async (when) => {
      const bench = new Bench();
      const { proposals } = bench;
      void bench.start();
      await bench.serve(1);
      void bench.create('t', 9_000, 1);
      const broker = { brokerId: brokerId(1), brokerEpoch: 1 as never };
      void proposals.execute({ kind: 'fenceBrokers', brokers: [broker] });
      await bench.settle();
      const led = () =>
        bench.committed.topicsByName.get('t')?.partitions.filter(({ leader }) => leader === 1)
          .length;
      const waiting = [
        proposals.execute({ kind: 'unfenceBroker', ...broker }),
        bench.register(2),
      ].map(outcome);
      await bench.turn();
      const committed = bench.commit();
      await (when === 'a commit' ? committed : Promise.resolve());
      proposals.end('another leads');
      bench.underWay.length = 0;
      expect(led()).toBeLessThan(9_000);
      proposals.begin(bench.committed);
      void bench.start();
      await bench.turn();
      await bench.settle();
      expect(await Promise.all(waiting)).toEqual(['NOT_CONTROLLER', 'NOT_CONTROLLER']);
      expect([led(), bench.committed.brokers.size]).toEqual([9_000, 1]);
    },
  );

  test('decisions above the size limit are split, but the creation of a topic is not', async () => {
    const bench = new Bench();
    void bench.start();
    await bench.settle();
    await bench.serve(1, 2, 3);
    const created = [1, 2, 3].map((number) => bench.create(`t${number}`, 10_000));
    await bench.turn();
    expect(bench.underWay.length).toBeGreaterThan(1);
    for (const { data } of bench.underWay) {
      expect(data.length).toBeLessThanOrEqual(METADATA_ENTRY_BYTES_MAX);
      const records = decodeMetadataRecords(data);
      const partitions = records.filter(({ kind }) => kind === 'partitionCreation').length;
      expect(partitions % 10_000).toBe(0);
    }
    await bench.settle();
    await Promise.all(created);
    const epoch = bench.committed.brokers.get(brokerId(1))?.epoch ?? (0 as never);
    const command = {
      kind: 'fenceBrokers',
      brokers: [{ brokerId: brokerId(1), brokerEpoch: epoch }],
    } as const;
    const { records } = decideControllerCommand(bench.committed, command, DEFAULTS);
    expect(records.length).toBe(30_001);
    const expected = replayMetadataRecords(bench.committed, records, bench.committed).image
      .topicsById;
    const fenced = bench.proposals.execute(command);
    // With two brokers left, this is refused. So it must not be decided between two slices.
    const late = outcome(bench.create('late', 1, 3));
    await bench.turn();
    while (bench.underWay.length > 0) {
      expect(bench.underWay).toHaveLength(1);
      // `commit` checks the invariants after each part.
      expect(await bench.commit()).toBeLessThanOrEqual(4_000);
      await bench.turn();
    }
    expect(await late).toBe('INVALID_REPLICATION_FACTOR');
    expect(JSON.stringify([...bench.committed.topicsById])).toBe(JSON.stringify([...expected]));
    await fenced;
    expect(imageHash(bench.proposals.speculative())).toBe(imageHash(bench.committed));
    expect(bench.committed.brokers.get(brokerId(1))?.fenced).toBe(true);
  });
});
