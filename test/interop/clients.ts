/** The clients, and what they cannot do. */
import { fromDebian, fromGo, fromGoProxy, fromMaven, fromNpm, fromPypi } from './install.ts';
import type { Installation } from './install.ts';

/** What some clients lack. */
export type Ability =
  /** Keys and headers with any bytes. */
  | 'bytes'
  | 'null headers'
  /** Tells an empty value from null. */
  | 'empty values'
  /** Records with a timestamp of the application's choice. */
  | 'timestamps'
  /** Goes on by itself when a leader is killed. */
  | 'failover'
  /** Topics, their settings and groups can be changed. */
  | 'admin'
  /** Skips markers and aborted records. */
  | 'read committed'
  /** Writes in transactions. */
  | 'transactions'
  /** Lists and describes transactions. */
  | 'transaction admin'
  /** Kinds of groups. */
  | 'eager'
  | 'cooperative'
  | 'consumer';

export interface Client {
  readonly name: string;
  readonly installation: Installation;
  readonly lacks: readonly Ability[];
}

export const KAFKAJS: Client = {
  name: 'KafkaJS',
  installation: fromNpm('kafkajs.mjs', 'kafkajs@2.2.4', 'kafkajs-snappy@1.1.0'),
  lacks: ['null headers', 'cooperative', 'consumer', 'transaction admin'],
};

export const PLATFORMATIC: Client = {
  name: '@platformatic/kafka',
  installation: fromNpm('platformatic.mjs', '@platformatic/kafka@2.20.0'),
  lacks: ['cooperative', 'transaction admin'],
};

export const CONFLUENT_KAFKA_PACKAGE = 'confluent-kafka==2.16.2';

/** librdkafka, which is also in node-rdkafka and in Confluent's clients for JavaScript, Go and .NET. */
export const CONFLUENT_KAFKA: Client = {
  name: 'confluent-kafka',
  installation: fromPypi('confluent.py', CONFLUENT_KAFKA_PACKAGE),
  lacks: ['transaction admin'],
};

export const KAFKA_PYTHON: Client = {
  name: 'kafka-python',
  installation: fromPypi(
    'kafka_python.py',
    ...['kafka-python==3.0.13', 'python-snappy==0.7.3', 'lz4==4.4.5', 'zstandard==0.26.0'],
  ),
  lacks: ['null headers', 'consumer', 'transaction admin'],
};

export const KCAT: Client = {
  name: 'kcat',
  installation: fromDebian('kcat.mjs', 'usr/bin/kcat', 'kcat', 'librdkafka1', 'libyajl2'),
  lacks: [
    'bytes',
    'null headers',
    'timestamps',
    'admin',
    'cooperative',
    'consumer',
    'transactions',
    'transaction admin',
  ],
};

export const JAVA: Client = {
  name: "Kafka's Java clients",
  installation: fromMaven('JavaClient'),
  lacks: [],
};

export const FRANZ_GO: Client = {
  name: 'franz-go',
  installation: fromGo('franz'),
  lacks: ['consumer'],
};

export const SARAMA: Client = {
  name: 'sarama',
  installation: fromGo('sarama'),
  lacks: ['cooperative', 'consumer', 'transaction admin'],
};

/** Like all versions up to 1.45.0, it sends -1 as the max timestamp of each batch. */
export const OLD_SARAMA: Client = {
  name: 'sarama 1.43',
  installation: fromGo('sarama', 'sarama-1.43.mod'),
  // After a broken connection it repeats records in other batches, which brokers refuse (its issue 1070).
  lacks: [...SARAMA.lacks, 'failover'],
};

export const KAFKA_GO: Client = {
  name: 'kafka-go',
  installation: fromGo('kafka-go'),
  // It has no idempotent producer, so a failover can repeat records.
  lacks: [
    'empty values',
    'failover',
    'admin',
    'cooperative',
    'consumer',
    'read committed',
    'transactions',
    'transaction admin',
  ],
};

export const AIOKAFKA: Client = {
  name: 'aiokafka',
  installation: fromPypi('aiokafka_client.py', 'aiokafka==0.15.0', 'cramjam==2.16.0'),
  lacks: ['admin', 'cooperative', 'consumer', 'transaction admin'],
};

/** These two speak gRPC, and make one call per process. */
export const GRPCURL: Client = {
  name: 'grpcurl',
  installation: fromGoProxy('github.com/fullstorydev/grpcurl/cmd/grpcurl', 'v1.9.4'),
  lacks: [],
};

export const GRPCIO: Client = {
  name: 'grpcio',
  installation: fromPypi('grpc_call.py', 'grpcio-tools==1.86.1'),
  lacks: [],
};
