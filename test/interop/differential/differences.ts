/** The differences that are meant. Each has a row, with its reason, in docs/reference/kafka-differences.md. */
import { codesIn } from '../../lib/client-reactions.ts';

export interface Difference {
  /** The first cell of the row. */
  readonly row: string;
  /** The names of the cases that may differ. */
  readonly cases: RegExp;
  /** How they may differ. */
  readonly when: (kafka: string, relevo: string) => boolean;
}

type When = Difference['when'];

const errorsIn = (text: string): string => codesIn(text).join();
const refuses = (text: string): boolean => errorsIn(text.split(' → ')[0] ?? '') !== '';
const effectOf = (text: string): string => text.split(' → ').slice(1).join();

const bothRefuse: When = (kafka, relevo) =>
  refuses(kafka) && refuses(relevo) && effectOf(kafka) === effectOf(relevo);
const onlyKafkaRefuses: When = (kafka, relevo) => refuses(kafka) && !refuses(relevo);
const FAILURE = /UNKNOWN_SERVER_ERROR|closes the connection/;
const kafkaFails: When = (kafka, relevo) => FAILURE.test(kafka) && !FAILURE.test(relevo);
const sameErrors: When = (kafka, relevo) => errorsIn(kafka) === errorsIn(relevo);
const refusedWith =
  (code: RegExp): When =>
  (_, relevo) =>
    code.test(errorsIn(relevo));
const equalWithout =
  (part: RegExp): When =>
  (kafka, relevo) =>
    kafka.replace(part, '') === relevo.replace(part, '');

const rows = (row: string, ...rules: readonly (readonly [RegExp, When])[]): Difference[] =>
  rules.map(([cases, when]) => ({ row, cases, when }));

export const DIFFERENCES: readonly Difference[] = [
  ...rows(
    'Requests that make Kafka fail',
    [/^DescribeTopicPartitions .*cursor.partitionIndex=max/, sameErrors],
    [/^(Metadata|Fetch|ListOffsets|OffsetFetch|\w*Share\w+) .*=|32767 long/, kafkaFails],
    [
      /^batches /,
      (kafka, relevo) =>
        kafkaFails(kafka, relevo) && refuses(relevo) && effectOf(kafka) === effectOf(relevo),
    ],
  ),
  ...rows('Fields beside an error', [
    /^(Fetch|DescribeQuorum|Produce|batches) /,
    (kafka, relevo) => bothRefuse(kafka, relevo) && sameErrors(kafka, relevo),
  ]),
  ...rows(
    'Another code for a malformed request',
    [/(250|32767) long|=\[?empty/, bothRefuse],
    [/^AlterReplicaLogDirs .*249 long/, bothRefuse],
    [/^Create(Topics|Partitions) .*(numPartitions|count)=(max|10001)/, bothRefuse],
    [/^(UnregisterBroker|InitProducerId|ElectLeaders) .*=(-\d|min|max)$/, bothRefuse],
    [/^AddRaftVoter .*listeners=\[\]/, bothRefuse],
    [/^ConsumerGroupHeartbeat .*memberEpoch=-2/, bothRefuse],
    [/^Share\w+ .*(groupId|memberId|partitionIndex|lastOffset)=/, bothRefuse],
    [/^Fetch .*lastFetchedEpoch=max/, bothRefuse],
    [/^Produce .*transactionalId=null/, bothRefuse],
    [/^batches (header (magic|attributes)|bytes|\w+: no bytes)/, bothRefuse],
  ),
  ...rows(
    'Requests that only Kafka refuses',
    [/^Metadata v1[01] by id/, (kafka) => refuses(kafka)],
    [/^(ListOffsets|OffsetForLeaderEpoch) .*currentLeaderEpoch=(-2|min)/, onlyKafkaRefuses],
    [/^Fetch .*replicaId=/, onlyKafkaRefuses],
    [/^ListConfigResources .*resourceTypes=/, onlyKafkaRefuses],
    [/^CreatePartitions .*assignments=\[\]/, onlyKafkaRefuses],
    [/^InitProducerId v5 idempotent: producer/, onlyKafkaRefuses],
    [/^IncrementalAlterConfigs v1 append: .*value=empty/, onlyKafkaRefuses],
    [
      /^batches (header baseOffset=|size: the segment|times with log append time: marked)/,
      onlyKafkaRefuses,
    ],
    [/^batches lz4: an empty first block/, onlyKafkaRefuses],
    [/^OffsetCommit v8 consumer/, onlyKafkaRefuses],
    [/^Share\w+ .*(memberId=2\d\d long|memberEpoch=-1)/, onlyKafkaRefuses],
  ),
  ...rows(
    'Repeated entries',
    [/^Fetch .*forgottenTopicsData.partitions=\[0\]/, sameErrors],
    [/=twice$/, (kafka, relevo) => !refuses(relevo) || sameErrors(kafka, relevo)],
    [/^Share(Fetch|Acknowledge) .*=twice$/, refusedWith(/INVALID_REQUEST/)],
  ),
  ...rows('Topics without partitions', [
    /\.(partitions|partitionData|partitionIndexes|acknowledgementBatches)=\[\]$|[tT]opics=\[\]$|topicPartitions=null/,
    sameErrors,
  ]),
  ...rows(
    'Unusual ids',
    [/32767 long/, refusedWith(/INVALID_(GROUP_ID|REQUEST|REGULAR_EXPRESSION)/)],
    [/^IncrementalAlterConfigs v1 group: .*resourceName=odd/, refusedWith(/INVALID_GROUP_ID/)],
  ),
  ...rows(
    'Negative epochs',
    [/OffsetCommit .*committedLeaderEpoch=(-2|min)/, equalWithout(/committedLeaderEpoch=-\d+/)],
    [/^OffsetForLeaderEpoch .*\.leaderEpoch=(-2|min)/, sameErrors],
  ),
  ...rows(
    'More topic settings and values',
    [
      /^settings (flush.mode|topic.frozen|group.protects|[a-z.]+racks|confluent|(key.|value.)?schema|message.downconversion|internal.segment.bytes by)/,
      (_, relevo) => !refuses(relevo),
    ],
    [
      /^settings (segment.bytes|remote.storage|compression.gzip.level="0|.*replicas=|.*="9223372036854775808)/,
      onlyKafkaRefuses,
    ],
  ),
  ...rows('A ratio of `NaN`', [/^settings .*"NaN"/, refusedWith(/INVALID_CONFIG/)]),
  ...rows('`compression.type` of a topic', [
    /^batches settings: compression.type/,
    equalWithout(/attributes=\d| rewritten/g),
  ]),
  ...rows('Batches above 32 MiB', [/^batches size: 32 MiB \+ 1/, refusedWith(/MESSAGE_TOO_LARGE/)]),
  ...rows(
    'Batches that no client writes',
    [
      /^batches header (attributes=(64|128|-32768)|(producerId|producerEpoch|baseSequence)=-)/,
      refusedWith(/INVALID_RECORD/),
    ],
    [
      /^batches (records: (attributes|offsets|a negative offset)|bytes: one more after the batch|sequences: a negative epoch)/,
      refusedWith(/INVALID_RECORD/),
    ],
  ),
  ...rows('Damaged compressed data', [
    /^batches (lz4: a wrong content|gzip: a reserved flag)/,
    refusedWith(/INVALID_RECORD/),
  ]),
  ...rows('Batches that are written again', [
    /^batches (times|header baseTimestamp|gzip|snappy|lz4|zstd)/,
    equalWithout(/time=\S+?\.\.| rewritten/g),
  ]),
  ...rows('Times beyond the year 144,683', [
    /^batches times without a limit for the future: (nano|the)/,
    refusedWith(/INVALID_TIMESTAMP/),
  ]),
  ...rows('Unknown producers', [
    /^batches sequences: an unknown producer/,
    refusedWith(/LEADER_NOT_AVAILABLE/),
  ]),
  ...rows('Transactions without `acks=all`', [
    /^Produce .*in a transaction: acks=1/,
    refusedWith(/INVALID_REQUIRED_ACKS/),
  ]),
  ...rows('WriteTxnMarkers', [
    /^WriteTxnMarkers /,
    (kafka, relevo) =>
      !kafka.includes('AUTHORIZATION') &&
      /INVALID_TXN_STATE|CLUSTER_AUTHORIZATION_FAILED/.test(relevo),
  ]),
  ...rows(
    'Share groups',
    [/^ShareGroupHeartbeat v1 (join: groupId|member: rackId)=/, equalWithout(/assignment=.*/)],
    [/^ShareFetch .*(maxBytes=0|maxRecords=(-|min)|batchSize=|acknowledgeTypes=\[\+1)/, sameErrors],
    [/^Share(Fetch|Acknowledge) .*firstOffset=-1/, refusedWith(/INVALID_REQUEST/)],
    [/^AlterShareGroupOffsets .*startOffset=(-|m)/, (kafka) => !refuses(kafka)],
  ),
  ...rows('Metadata that creates a topic', [
    /^Metadata v0 by name: topics.name=/,
    onlyKafkaRefuses,
  ]),
  ...rows("One consumer group's timeouts", [
    /^IncrementalAlterConfigs v1 librdkafka group/,
    refusedWith(/INVALID_REQUEST/),
  ]),
  ...rows("A broker's `log.cleanup.policy`", [
    /^IncrementalAlterConfigs v1 librdkafka broker/,
    refusedWith(/INVALID_CONFIG/),
  ]),
  ...rows('AddPartitionsToTxn from version 4', [
    /^AddPartitionsToTxn .*verifyOnly/,
    refusedWith(/INVALID_REQUEST/),
  ]),
  ...rows('Unclean elections', [
    /^ElectLeaders .*electionType=\+1/,
    refusedWith(/INVALID_REQUEST/),
  ]),
  ...rows(
    'Descriptions',
    [/^CreateTopics .*validateOnly/, equalWithout(/topicId=\S+/)],
    [/^ShareGroupDescribe /, equalWithout(/assignorName=\w+/)],
    [/^DescribeShareGroupOffsets /, equalWithout(/leaderEpoch=-?\d/)],
    [/^DescribeConfigs .*includeSynonyms/, sameErrors],
    [/^settings min.insync.replicas by default/, equalWithout(/configSource=\d/)],
    [/^DeleteRecords .*offset=(-1|3)/, equalWithout(/leaderEpoch=-?\d/)],
    [/^batches times .*: -1(, gzip)?$/, equalWithout(/ offset=-?\d/)],
    [/^batches sequences: repeated$/, equalWithout(/logAppendTimeMs=\S+/g)],
  ),
];

/** Those that only `SECURED_CASES` show. */
export const SECURED_DIFFERENCES: readonly Difference[] = [
  ...rows('Requests that make Kafka fail', [
    /^\w+Acls .*=[012]$/,
    (kafka, relevo) => kafkaFails(kafka, relevo) && effectOf(kafka) === effectOf(relevo),
  ]),
  ...rows('Unusual names in rules', [
    /^(CreateAcls|AlterClientQuotas|AlterUserScramCredentials) .*(=odd|salt=empty)$/,
    refusedWith(/INVALID_REQUEST|UNACCEPTABLE_CREDENTIAL/),
  ]),
  ...rows('Rules that can never match', [
    /^CreateAcls .*creations\.(host=|resourceName=(odd bytes|250 long))/,
    refusedWith(/INVALID_REQUEST/),
  ]),
  ...rows('Connections per user', [
    /^AlterClientQuotas .*=connection_creation_rate/,
    onlyKafkaRefuses,
  ]),
  ...rows('Metadata that creates a topic', [
    /^Metadata v13 creating/,
    (kafka, relevo) => errorsIn(kafka) === 'UNKNOWN_TOPIC_OR_PARTITION' && !refuses(relevo),
  ]),
  ...rows('The right ClusterAction', [
    /^OffsetForLeaderEpoch .* as (clusterAction|no-topic|no-describe|seed\d+)$/,
    refusedWith(/TOPIC_AUTHORIZATION_FAILED/),
  ]),
  ...rows('Ids of refused topics', [
    /^AlterShareGroupOffsets .* as /,
    (kafka, relevo) => refuses(kafka) && kafka.replace('$id', '0') === relevo,
  ]),
];

/** Those of `SURVEY`. */
export const SURVEY_DIFFERENCES: readonly Difference[] = [
  // Kafbat UI 1.5 knows the levels up to 29.
  ...rows('The feature `metadata.version`', [
    /^ApiVersions /,
    (kafka, relevo) => kafka.replaceAll('Level=33', 'Level=28') === relevo,
  ]),
  ...rows('Fields beside an error', [
    /an empty cluster: internal topics$/,
    equalWithout(/isInternal=\w+/g),
  ]),
  ...rows(
    'Descriptions',
    [/^ListOffsets /, equalWithout(/(?<=offset=0) leaderEpoch=(0|-1)/g)],
    [/^DescribeShareGroupOffsets .* the topic of /, equalWithout(/topicId=\S+/)],
  ),
];

/**
 * The cases in which a client may give up or wait, although it would not with Kafka. Nothing excuses
 * a code that makes it lose or repeat records.
 */
export const ALLOWED_STOPS: Readonly<Record<string, readonly RegExp[]>> = {
  'A documented limit, which the application is told of at its first attempt': [
    /32767 long/,
    /^batches (size: 32 MiB \+ 1|times without a limit for the future)/,
    /^settings .*"NaN"/,
    /^(IncrementalAlterConfigs|CreateAcls|AlterClientQuotas|AlterUserScramCredentials) .*(=odd|salt=empty)$/,
    /^CreateAcls .*creations\.(host=|resourceName=(odd bytes|250 long))/,
    /^AlterShareGroupOffsets .*startOffset=(-|min)/,
    /^WriteTxnMarkers /,
    /^IncrementalAlterConfigs v1 librdkafka/,
  ],
  'None of the clients sends this': [
    /^batches header (attributes=(64|128|-32768)|(producerId|producerEpoch|baseSequence)=-)/,
    /^batches (records: (attributes|offsets|a negative offset)|bytes: one more after|sequences: a negative epoch)/,
    /^batches (lz4: a wrong content|gzip: a reserved flag)/,
    /^Produce .*in a transaction: acks=1/,
    /^Fetch .*lastFetchedEpoch=max/,
    /^AddPartitionsToTxn .*verifyOnly/,
    /^Share(Fetch|Acknowledge) .*(=twice|firstOffset=-1|groupId=empty|shareAcquireMode=.*|partitionIndex=\+1|memberId=2\d\d long)$/,
  ],
  'The user may not read the topic in Kafka either': [/^OffsetForLeaderEpoch .* as /],
  'The retry succeeds, or follows new metadata': [
    /^batches sequences: an unknown producer/,
    /^Fetch .*sessionId=(min|max)/,
    /^ShareFetch .*topicId=(other|zero)/,
  ],
};
