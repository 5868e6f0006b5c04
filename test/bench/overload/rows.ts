/** What the benchmark puts on a cluster. The heads of the files in `loads/` say what a load is in each protocol. */

export const PROTOCOLS = { kafka: 'Kafka', grpc: 'gRPC', http: 'HTTP', mqtt: 'MQTT' };
export type Protocol = keyof typeof PROTOCOLS;
export type LoadName = 'greedy' | 'logins' | 'members' | 'producers' | 'metadata';

export interface Topics {
  /** The first topic has this name, and the others add a number to it. */
  readonly name: string;
  readonly count: number;
  /** The number of partitions in each topic. */
  readonly partitions: number;
}

export interface Row {
  readonly title: string;
  readonly load: LoadName;
  readonly protocols: readonly Protocol[];
  /** How many clients work at the same time. */
  readonly clients: number;
  readonly topics: Topics;
  /** What the load counts as its work. */
  readonly unit: string;
  /** With less work in a minute, the row has shown nothing. */
  readonly workPerMinuteMin: number;
  /** The load uses listeners with TLS and logins. The canary does not. */
  readonly isSecure?: boolean;
  /** The heap of Relevo's brokers. The load may fill it, so each protocol gets a new cluster. */
  readonly heapMb?: number;
}

const ALL = ['kafka', 'grpc', 'http', 'mqtt'] as const;

/** `size` is 1 for the real loads. Those that leave most behind come last, because Kafka's cluster serves all rows. */
export const rowsOf = (size: number): Record<string, Row> => ({
  greedy: {
    title: '12 greedy producers',
    load: 'greedy',
    protocols: ALL,
    clients: 12,
    topics: { name: 'greedy', count: 1, partitions: 6 },
    unit: 'MB',
    workPerMinuteMin: 60 * size,
  },
  logins: {
    title: `${(1000 * size).toLocaleString('en')} logins at once`,
    load: 'logins',
    protocols: ALL,
    clients: 1000 * size,
    topics: { name: 'logins', count: 1, partitions: 1 },
    unit: 'logins',
    workPerMinuteMin: 1000 * size,
    isSecure: true,
  },
  members: {
    title: `${200 * size} members restart`,
    load: 'members',
    protocols: ['kafka', 'grpc', 'mqtt'],
    clients: 200 * size,
    topics: { name: 'members', count: 1, partitions: 200 * size },
    unit: 'joins',
    workPerMinuteMin: 400 * size,
  },
  producers: {
    title: 'short-lived producers',
    load: 'producers',
    protocols: ALL,
    clients: 30 * size,
    topics: { name: 'producers', count: 1, partitions: 48 },
    unit: 'producers',
    workPerMinuteMin: 300 * size,
    heapMb: 96,
  },
  metadata: {
    title: `${900 * size} clients ask for ${(5000 * size).toLocaleString('en')} partitions`,
    load: 'metadata',
    protocols: ['kafka', 'grpc', 'http'],
    clients: 900 * size,
    topics: { name: 'metadata', count: 50 * size, partitions: 100 },
    unit: 'answers',
    workPerMinuteMin: 900 * size,
  },
});
