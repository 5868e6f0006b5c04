/** A topic that is written so seldom that its replicas close their files. It reads `/proc`, so it needs Linux. */
import {
  readFileSync,
  readdirSync,
  readlinkSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import type { Producer, Relevo } from '@relevo/client';
import type { Prng } from '@relevo/simulation/prng';
import { nowMs, type BrokerProcess } from './cluster.ts';
import { DEADLINE_MS, until } from './wait.ts';

const PARTITIONS = [0, 1, 2];

interface ClosedReplica {
  readonly broker: BrokerProcess;
  readonly partition: number;
  /** The segment with the last record, relative to the data directory. */
  readonly file: string;
}

export class QuietTopic {
  readonly #relevo: Relevo;
  readonly #brokers: readonly BrokerProcess[];
  readonly #topic: string;
  readonly #producer: Producer;
  /** How many records were sent to each partition. */
  readonly #ends = PARTITIONS.map(() => 0);

  constructor(relevo: Relevo, brokers: readonly BrokerProcess[], topic: string) {
    this.#relevo = relevo;
    this.#brokers = brokers;
    this.#topic = topic;
    this.#producer = relevo.producer({ compression: 'none', lingerMs: 0 });
  }

  async create(replicationFactor: number): Promise<void> {
    const topic = this.#topic;
    await this.#relevo.admin.createTopic({
      topic,
      partitions: PARTITIONS.length,
      replicationFactor,
    });
    await this.wake();
  }

  /** Sends one record to each partition. Rejects if one does not get the next offset. */
  async wake(partitions: readonly number[] = PARTITIONS): Promise<void> {
    const topic = this.#topic;
    const send = async (partition: number): Promise<void> => {
      const end = this.#ends[partition] ?? 0;
      this.#ends[partition] = end + 1;
      const { offset } = await this.#producer.send({ topic, partition, value: valueAt(end) });
      if (offset !== end)
        throw new Error(`${topic}-${partition} gave offset ${offset}, not ${end}`);
    };
    await Promise.all(partitions.map(send));
  }

  /** Waits until some replica has closed its files, and picks one that has. */
  untilClosed(prng: Prng): Promise<ClosedReplica> {
    return until(`a replica of ${this.#topic} to close its files`, () => {
      const closed = this.#brokers.flatMap((broker) => this.#closedOn(broker));
      return closed.length > 0 ? prng.pick(closed) : undefined;
    });
  }

  /** Damages a closed file, wakes its partition, and waits until the replica is intact again. */
  async injure(prng: Prng) {
    const { broker, partition, file } = await this.untilClosed(prng);
    const path = join(broker.directory, file);
    const content = readFileSync(path);
    const logged = broker.logText().length;
    const hasSaid = (text: string): boolean => broker.logText().includes(text, logged);
    const kind = prng.pick(['removed', 'shortened', 'flipped bit'] as const);
    const at = content.length - prng.integer(1, kind === 'flipped bit' ? 40 : content.length);
    if (kind === 'removed') rmSync(path);
    else if (kind === 'shortened') truncateSync(path, at);
    else writeFileSync(path, content.with(at, content.readUInt8(at) ^ 1), { flag: 'r+' });
    const injuredMs = nowMs();
    await this.wake([partition]);
    const isCopied = (): boolean => hasSaid('a partition directory was set aside');
    await until(
      `broker ${broker.id} to heal ${file} (${kind} at ${at})`,
      () =>
        isCopied() || (hasSaid('repaired a damaged segment') && readFileSync(path).equals(content)),
    );
    return {
      broker: broker.id,
      file,
      kind,
      at,
      healedMs: nowMs() - injuredMs,
      isCopied: isCopied(),
    };
  }

  /** Rejects unless each record is read once, at its offset. */
  async verify(): Promise<void> {
    await this.wake();
    await this.#producer.close();
    const topic = this.#topic;
    for (const [partition, end] of this.#ends.entries()) {
      const partitions = [{ topic, partition, until: end }];
      const signal = AbortSignal.timeout(DEADLINE_MS);
      let next = 0;
      for await (const { value } of this.#relevo.consumer({
        partitions,
        from: 'earliest',
        signal,
      })) {
        if (String(value) !== valueAt(next)) break;
        next++;
      }
      if (next < end)
        throw new Error(`${topic}-${partition} has lost the record at offset ${next}`);
    }
  }

  #closedOn(broker: BrokerProcess): ClosedReplica[] {
    const descriptors = `/proc/${broker.pid}/fd`;
    const open = readdirSync(descriptors).map((fd) => readlinkSync(join(descriptors, fd)));
    const names = readdirSync(broker.directory);
    return this.#ends.flatMap((end, partition) => {
      const name = `${this.#topic}-${partition}`;
      if (!names.includes(name) || open.some((path) => path.includes(`/${name}/`))) return [];
      const files = readdirSync(join(broker.directory, name)).filter((one) => one.endsWith('.log'));
      const file = `${name}/${files.sort().at(-1)}`;
      const hasAll = readFileSync(join(broker.directory, file)).includes(valueAt(end - 1));
      return hasAll ? [{ broker, partition, file }] : [];
    });
  }
}

const valueAt = (offset: number): string => `record ${offset} `.padEnd(1000, 'x');
