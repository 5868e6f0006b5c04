/** One of the programs in `programs/`: a process that does with its client what it is asked to do. */
import { LineProcess } from '../lib/line-process.ts';
import type { Command } from './install.ts';
import type { Exchange } from './registry/exchange.ts';

/** In strings, each character is one byte. */
export interface PlainRecord {
  readonly partition: number;
  readonly key: string | null;
  readonly value: string | null;
  /** Default: none. */
  readonly headers?: readonly (readonly [name: string, value: string | null])[];
  /** Ms since 1970. Default: now. */
  readonly timestamp?: number;
}

export interface ReadRecord extends Required<PlainRecord> {
  readonly offset: number;
}

export interface Polled {
  readonly records: readonly ReadRecord[];
  /** Those that the member has. */
  readonly partitions: readonly number[];
}

interface Partition {
  readonly partition: number;
  readonly leader: number;
  readonly replicas: readonly number[];
}

type Config = Readonly<Record<string, string>>;
interface OfTopic {
  readonly topic: string;
}
interface Place extends OfTopic {
  readonly partition: number;
}
interface OfGroup {
  readonly group: string;
}
interface OfTransaction {
  /** The transactional id. */
  readonly id: string;
}
interface Produce extends OfTopic {
  readonly records: readonly PlainRecord[];
  readonly compression?: string;
  readonly idempotent?: boolean;
}

export interface Join extends OfTopic, OfGroup {
  readonly protocol: Protocol;
  /** Only Java: `topic` is a regular expression. Default: false. */
  readonly isPattern?: boolean;
}

/** The longest time without an acknowledgement, or without a record. */
export interface Gaps {
  readonly longestMs: number;
  /** When the first and the last one arrived, in ms since 1970; 0: none did. */
  readonly firstMs: number;
  readonly lastMs: number;
  /** Sends that were given up. */
  readonly failed: number;
}

/** What the programs can be asked to do: the request and the answer. */
interface Actions {
  /** The offset of each record; null: the client does not tell. */
  readonly produce: [Produce, readonly number[] | null];
  /** Only franz-go: its producers forget the topic, and their sequence numbers for it. */
  readonly purgeTopic: [OfTopic, null];
  /** Only franz-go: the version of Kafka that it concludes from a broker's APIs. */
  readonly guessVersion: [object, string];
  /** Only KafkaJS: one idempotent `send` for all partitions, in the open transaction of `id` if that is given. */
  readonly sendTogether: [Pick<Produce, 'topic' | 'records'> & Partial<OfTransaction>, null];
  /** Reads from the beginning of the partition, seeks to the offset, and returns the next committed records. */
  readonly read: [Place & { offset: number; count: number }, readonly ReadRecord[]];
  /** The first offset with this timestamp or a later one. */
  readonly offsetAt: [Place & { timestamp: number }, number];
  readonly join: [Join, null];
  /** Waits up to `ms` for records. Those of the answer before are committed first. */
  readonly poll: [{ ms: number }, Polled];
  readonly leave: [object, null];
  /** Only librdkafka: a consumer without heartbeats commits this offset. */
  readonly commitAlone: [Place & OfGroup & { offset: number }, null];
  /** Only librdkafka: that consumer takes the partition. The offset of its first record. */
  readonly resumeAlone: [Place, number];
  /** Only Java: sends a record every 10 ms, with the client's default settings. */
  readonly sendFor: [OfTopic & { ms: number }, Gaps];
  readonly createTopic: [OfTopic & { partitions: number; replicas: number; config?: Config }, null];
  readonly describeTopic: [OfTopic, readonly Partition[]];
  readonly topics: [object, readonly string[]];
  /** Only Java: as a consumer lists them. */
  readonly topicsOfConsumer: [object, readonly string[]];
  /** Only Java: the sum over its producers. */
  readonly producerMetric: [{ id: string }, number];
  readonly addPartitions: [OfTopic & { partitions: number }, null];
  readonly setConfig: [OfTopic & { config: Config }, null];
  readonly getConfig: [OfTopic, Config];
  /** Those before the offset. */
  readonly deleteRecords: [Place & { offset: number }, null];
  readonly deleteTopic: [OfTopic, null];
  readonly groups: [object, readonly string[]];
  readonly describeGroup: [OfGroup, { readonly state: string; readonly members: number }];
  /** The offsets by partition. */
  readonly committed: [OfTopic & OfGroup, Readonly<Record<string, number>>];
  readonly deleteGroup: [OfGroup, null];
  /** Answers when the records are acknowledged. A program has one producer per id. */
  readonly beginTransaction: [OfTransaction & Pick<Produce, 'topic' | 'records'>, null];
  readonly endTransaction: [OfTransaction & { commits: boolean }, null];
  /** Joins, reads a record, adds the position to a transaction, ends it and leaves. Returns the record's offset. */
  readonly consumeInTransaction: [OfTransaction & OfTopic & OfGroup & { commits: boolean }, number];
  /** Only librdkafka. */
  readonly idleInTransactions: [OfTransaction & OfTopic & { brokers: number }, null];
  readonly openTransactions: [object, readonly string[]];
  readonly describeTransaction: [
    OfTransaction,
    { readonly state: string; readonly partitions: readonly string[] },
  ];

  // Schemas: only `serializers.*`, which write and read partition 0.
  readonly serialize: [Exchange & { library: string; value: object }, null];
  readonly deserialize: [Exchange & { library: string; count: number }, readonly unknown[]];
  /** Registers, inspects and deletes a subject, and returns what it has seen. */
  readonly manageSubject: [{ subject: string }, object];

  // Share groups: only `JavaShares.java`, which can run several members.
  readonly setGroupConfig: [OfGroup & { config: Config }, null];
  readonly shareJoin: [OfTopic & OfGroup & { member: string; config: Config }, null];
  readonly sharePoll: [
    { member: string; ms: number },
    readonly { value: string; deliveryCount: number }[],
  ];
  /** One type for each record of the last poll; none with implicit acknowledgements. The answer has the errors. */
  readonly shareCommit: [{ member: string; types: readonly AcknowledgeType[] }, readonly string[]];
  readonly shareLeave: [{ member: string }, null];
}

export type AcknowledgeType = 'ACCEPT' | 'RELEASE' | 'REJECT' | 'RENEW';

export type Protocol = 'eager' | 'cooperative' | 'consumer';

/** Some clients wait for half a minute before they notice that a broker is gone. */
const ANSWER_MS_MAX = 120_000;
/** Of its errors, this much is shown when something fails. */
const ERRORS_SHOWN = 3000;

export class Program {
  readonly #process: LineProcess;
  readonly #answerMsMax: number;
  #errors = '';

  constructor([program, ...args]: Command, servers: string, answerMsMax = ANSWER_MS_MAX) {
    this.#answerMsMax = answerMsMax;
    const onErrors = (text: string): void => {
      this.#errors = (this.#errors + text).slice(-ERRORS_SHOWN);
    };
    this.#process = new LineProcess(program, [...args, servers], { onErrors });
  }

  async ask<Action extends keyof Actions>(
    action: Action,
    request: Actions[Action][0],
  ): Promise<Actions[Action][1]> {
    const line = JSON.stringify({ action, ...request });
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<never>((_, reject) => {
      const why = `no answer in ${this.#answerMsMax} ms`;
      timer = setTimeout(() => reject(this.#failure(line, why)), this.#answerMsMax);
    });
    try {
      const asked = this.#process.ask(line).catch((error: unknown) => {
        throw this.#failure(line, String(error));
      });
      const answered = await Promise.race([asked, late]);
      const { answer, error } = JSON.parse(answered) as {
        answer: Actions[Action][1];
        error?: string;
      };
      if (error !== undefined) throw this.#failure(line, error);
      return answer;
    } finally {
      clearTimeout(timer);
    }
  }

  async kill(): Promise<void> {
    this.#process.signal('SIGKILL');
    await this.#process.ended();
  }

  /** The end of its log. */
  get errors(): string {
    return this.#errors;
  }

  #failure(line: string, why: string): Error {
    return new Error(`${line.slice(0, 300)}: ${why}\nIts log ends with:\n${this.#errors}`);
  }
}
