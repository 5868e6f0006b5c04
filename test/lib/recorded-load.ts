/**
 * Several producers and consumers on a cluster. Every send and every read is recorded, and the
 * record is checked twice: by the simulator's checker, and by the independent one of test/history.
 */
import { RelevoError, Relevo } from '@relevo/client';
import type { Producer } from '@relevo/client';
import { ClientHistory } from '@relevo/simulation/history';
import { HistoryFile } from '../faults/history/history-file.ts';
import { pause, until } from './wait.ts';

export interface LoadOptions {
  readonly bootstrap: readonly string[];
  readonly topic: string;
  readonly partitions: number;
  readonly producers: number;
  readonly consumers: number;
  /** Records per second of each producer. */
  readonly ratePerSecond: number;
  /** The file that the history is written to. */
  readonly historyPath: string;
  /** Bytes that are added to each value. Default: 64. */
  readonly fillerBytes?: number;
  /** The pause between two requests for the ends of the partitions. Default: no such requests. */
  readonly endsEveryMs?: number;
  /** Of the clients. Default: info. */
  readonly logLevel?: 'info' | 'error';
}

const READER = 'reader';
const SETTLE_MS = 150_000;
const READ_MS = 60_000;
/** Limits the pending sends of a producer while the cluster accepts none. */
const PENDING_MAX = 5_000;

export class RecordedLoad {
  readonly history: ClientHistory = new ClientHistory();
  readonly consumerErrors: string[] = [];
  readonly #options: LoadOptions;
  readonly #file: HistoryFile;
  readonly #clients: Relevo[] = [];
  /** The times at which each partition acknowledged something, ms. */
  readonly #ackedAtMs: number[][];
  /** When the last acknowledged record of each partition was sent, ms. */
  readonly #ackedSendMs: number[];
  readonly #loops: Promise<void>[] = [];
  readonly #readTo = new Map<string, number[]>();
  readonly #stopConsumers = new AbortController();
  #running = true;

  constructor(options: LoadOptions) {
    this.#options = options;
    this.#file = new HistoryFile(options.historyPath);
    this.#ackedAtMs = Array.from({ length: options.partitions }, () => []);
    this.#ackedSendMs = this.#ackedAtMs.map(() => 0);
  }

  /** Resolves when every partition has acknowledged something. */
  async start(): Promise<void> {
    const { producers, consumers } = this.#options;
    for (let index = 0; index < Math.max(producers, consumers); index++) {
      const client = await this.#connect();
      if (index < producers) this.#loops.push(this.#produce(`p${index}`, client));
      if (index < consumers) this.#loops.push(this.#consume(`c${index}`, client));
      if (index === 0) this.#loops.push(this.#watchEnds(client));
    }
    const acked = (): boolean => this.#ackedAtMs.every((times) => times.length > 0);
    await until('every partition to acknowledge', acked, { deadlineMs: 30_000 });
  }

  /** The longest time within the window that any partition had no acknowledgement, ms. */
  longestStallMs(fromMs: number, toMs: number): number {
    let longest = 0;
    for (const times of this.#ackedAtMs) {
      let last = times.findLast((time) => time <= fromMs) ?? fromMs;
      for (const time of times) {
        if (time <= fromMs || time > toMs) continue;
        longest = Math.max(longest, time - last);
        last = time;
      }
      longest = Math.max(longest, toMs - Math.max(last, fromMs));
    }
    return longest;
  }

  /** Whether every partition has acknowledged something since then. */
  ackedSince(sinceMs: number): boolean {
    return this.#ackedAtMs.every((times) => (times.at(-1) ?? 0) > sinceMs);
  }

  /** Whether every partition has acknowledged a record that was sent since then. */
  sentAndAckedSince(sinceMs: number): boolean {
    return this.#ackedSendMs.every((sentMs) => sentMs > sinceMs);
  }

  /** Stops the producers, and waits for every outcome. */
  async stopSending(): Promise<void> {
    this.#running = false;
    await until('every send to have an outcome', () => this.history.count('pending') === 0, {
      deadlineMs: SETTLE_MS,
      everyMs: 100,
      state: () => ({ pending: this.history.count('pending') }),
    });
  }

  /** Stops the load, and reads the whole topic again. Returns the anomalies as `kind: text`. */
  async finish(): Promise<readonly string[]> {
    await this.stopSending();
    this.#file.add({ type: 'final', client: READER });
    const client = await this.#connect();
    const ends = await this.#file.askForEnds(READER, client, this.#options.topic);
    this.#loops.push(this.#consume(READER, client));
    const followers = Array.from({ length: this.#options.consumers }, (_, index) => `c${index}`);
    for (const name of [READER, ...followers]) {
      const place = (): number[] => this.#readTo.get(name) ?? [];
      await until(
        `${name} to read to the end`,
        () => ends.every(({ partition, offset }) => (place()[partition] ?? 0) >= offset),
        { deadlineMs: READ_MS, everyMs: 50, state: () => ({ at: place(), ends }) },
      );
    }
    this.#stopConsumers.abort();
    await Promise.all(this.#loops);
    for (const each of this.#clients) await each.close();
    const anomalies = this.history.check([READER], followers);
    return [
      ...(await this.#file.check()),
      ...anomalies.map(({ kind, text }) => `${kind}: ${text}`),
    ];
  }

  async #connect(): Promise<Relevo> {
    const { bootstrap, logLevel = 'info' } = this.#options;
    const client = await Relevo.connect({ brokers: [...bootstrap], logLevel });
    this.#clients.push(client);
    return client;
  }

  async #watchEnds(client: Relevo): Promise<void> {
    const { topic, endsEveryMs } = this.#options;
    if (endsEveryMs === undefined) return;
    while (this.#running) {
      // The request may fail during a fault. The history then has a question without an answer.
      await this.#file.askForEnds('watcher', client, topic).catch(() => undefined);
      await pause(endsEveryMs);
    }
  }

  async #produce(name: string, client: Relevo): Promise<void> {
    const { topic, partitions, ratePerSecond, fillerBytes = 64 } = this.#options;
    const filler = 'x'.repeat(fillerBytes);
    const producer = client.producer({ lingerMs: 1 });
    const startMs = performance.now();
    let count = 0;
    let pending = 0;
    while (this.#running) {
      const due = Math.floor(((performance.now() - startMs) / 1000) * ratePerSecond);
      for (; count < due && pending < PENDING_MAX; count++) {
        const partition = count % partitions;
        const value = `${name}:${partition}:${count}:${filler}`;
        const sent = this.history.send(name, partition, value);
        this.#file.add({ type: 'send', client: name, partition, value });
        pending++;
        void this.#send(producer, { topic, partition, value }, sent).then(() => pending--);
      }
      await pause(2);
    }
    await producer.close();
  }

  async #send(
    producer: Producer,
    record: { readonly topic: string; readonly partition: number; readonly value: string },
    sent: ReturnType<ClientHistory['send']>,
  ): Promise<void> {
    const sentMs = performance.now();
    try {
      const { offset, leaderEpoch } = await producer.send(record);
      this.#file.add({ type: 'ack', value: record.value, offset });
      Object.assign(sent, { outcome: 'acknowledged', offset, leaderEpoch });
      this.#ackedAtMs[record.partition]?.push(performance.now());
      this.#ackedSendMs[record.partition] = sentMs;
    } catch (error) {
      const unknown = error instanceof RelevoError && error.outcomeUnknown;
      this.#file.add({ type: unknown ? 'unknown' : 'fail', value: record.value });
      const reason = error instanceof Error ? error.message : String(error);
      Object.assign(sent, { outcome: unknown ? 'unknown' : 'failed', reason });
    }
  }

  async #consume(name: string, client: Relevo): Promise<void> {
    const place: number[] = [];
    this.#readTo.set(name, place);
    const { signal } = this.#stopConsumers;
    try {
      const { topic } = this.#options;
      for await (const record of client.consumer({ topics: [topic], from: 'earliest', signal })) {
        const { partition, offset, value } = record;
        this.history.read(name, { partition, offset, value: String(value) });
        this.#file.addRead(name, record);
        place[partition] = offset + 1;
      }
    } catch (error) {
      if (signal.aborted) return;
      this.consumerErrors.push(
        `${name}: ${error instanceof Error ? error.message : String(error)}`,
      );
    }
  }
}
