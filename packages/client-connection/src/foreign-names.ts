/** Hints for users who pass an option of KafkaJS or BullMQ. The SDK's most similar name is often the wrong one. */

type Hints = Readonly<Record<string, string>>;

const meant = (name: string): string => `did you mean "${name}"?`;
const forAll = (names: readonly string[], hint: string): Hints =>
  Object.fromEntries(names.map((name) => [name, hint]));

const CREATE_TOPIC = 'create topics with admin.createTopic({ topic, ifNotExists: true })';
const CONNECTION = 'give the addresses to Relevo.connect({ bootstrap })';
const FROM = `use "from": 'earliest' or 'latest'`;

const READING: Hints = {
  groupId: meant('group'),
  fromBeginning: FROM,
  allowAutoTopicCreation: CREATE_TOPIC,
  ...forAll(['sessionTimeout', 'heartbeatInterval'], 'leave it out; the brokers set it'),
};
const MEMBER: Hints = {
  ...READING,
  rebalanceTimeout: meant('rebalanceTimeoutMs'),
  partitionAssigners: meant('assignor'),
  rackId: meant('rack'),
  maxBytes: meant('bufferBytes'),
};
const HANDLING: Hints = {
  eachMessage: meant('handler'),
  partitionsConsumedConcurrently: meant('concurrency'),
  ordering: meant('by'),
  ...forAll(
    ['attempts', 'backoff', 'backoffMs', 'backoffMaxMs'],
    'use "retry": { attempts, initialMs, maxMs }',
  ),
};
const CONSUMER: Hints = {
  ...MEMBER,
  readUncommitted: meant('isolation'),
  maxBytesPerPartition: meant('fetchBytes'),
  maxWaitTimeInMs: meant('maxWaitMs'),
  ...forAll(['autoCommitInterval', 'autoCommitThreshold'], meant('autoCommitIntervalMs')),
  ...forAll(['eachMessage', 'handler'], 'pass "handler" to run() of a consumer with a group'),
  eachBatch: 'pass "batchHandler" to run() of a consumer with a group',
  retry: 'pass "retry" to run() for handlers; requests are always retried',
  ...forAll(['partitionsConsumedConcurrently', 'concurrency'], 'pass "concurrency" to run()'),
};
const REMOVAL = forAll(
  ['removeOnComplete', 'removeOnFail'],
  'the retention.ms of the topic removes jobs; "deadLetterTopic" of the queue keeps failed ones',
);
const JOB: Hints = {
  ...REMOVAL,
  delay: 'set "deliverAt" of the record to Date.now() + delay',
  attempts: 'pass "retry": { attempts } to run() of relevo.queue()',
  backoff: 'pass "retry": { initialMs } to run() of relevo.queue()',
  priority: 'use a topic per priority, and pass "prioritized" to relevo.queue()',
  repeat: 'use producer.schedule(record, { name, cron })',
  jobId: 'set "jobId" of the record',
  ...forAll(['deduplication', 'debounce', 'replace'], 'set "jobId" and "replaceIn" of the record'),
};
const SENDING: Hints = {
  ...JOB,
  acks: 'pass "acks" to relevo.producer()',
  compression: 'pass "compression" to relevo.producer()',
  timeout: 'pass "deliveryTimeoutMs" to relevo.producer()',
};

/** The hints for each kind of options object, keyed by the name that error messages use for that kind. */
const HINTS: Readonly<Record<string, Hints>> = {
  client: {
    ...forAll(['connection', 'host', 'port', 'bootstrap.servers'], `use "bootstrap": 'HOST:PORT'`),
    ...forAll(['connectionTimeout', 'authenticationTimeout'], meant('connectTimeoutMs')),
    requestTimeout: 'pass "requestTimeoutMs" to relevo.producer()',
    retry: 'a connected client always retries; "waitForBrokers" retries the first connection',
    logCreator: meant('logger'),
    groupId: 'pass "group" to relevo.consumer()',
  },
  producer: {
    createPartitioner: meant('partitioner'),
    maxInFlightRequests: meant('maxInFlight'),
    allowAutoTopicCreation: CREATE_TOPIC,
    ...forAll(['retry', 'retries'], 'it retries until "deliveryTimeoutMs" has passed'),
    connection: CONNECTION,
    defaultJobOptions: 'pass "retry" to run() of relevo.queue()',
  },
  record: {
    ...SENDING,
    ...forAll(['messages', 'topicMessages'], 'send an array of records, each with its topic'),
    data: meant('value'),
    name: 'put it into "headers", or use a topic per name',
  },
  send: SENDING,
  consumer: CONSUMER,
  'consumer of a group': CONSUMER,
  run: {
    ...HANDLING,
    eachBatch: meant('batchHandler'),
    eachBatchAutoResolve: 'a batch counts as processed when "batchHandler" returns',
    groupId: 'pass "group" to relevo.consumer()',
    fromBeginning: `${FROM} in relevo.consumer()`,
    autoCommit: 'pass "autoCommit" to relevo.consumer()',
    ...forAll(
      ['autoCommitInterval', 'autoCommitThreshold'],
      'pass "autoCommitIntervalMs" to relevo.consumer()',
    ),
  },
  'retry policy': {
    retries: 'use "attempts", which also counts the first call',
    initialRetryTime: meant('initialMs'),
    maxRetryTime: meant('maxMs'),
  },
  'rate limit': { duration: meant('perMs') },
  processor: {
    ...MEMBER,
    ...forAll(['eachMessage', 'handler'], 'pass "handler" to run()'),
    ...forAll(
      ['concurrency', 'by', 'retry', 'deadLetterTopic', 'timeoutMs', 'aheadBytes'],
      'pass it to run()',
    ),
  },
  "processor's run": HANDLING,
  queue: {
    ...READING,
    ...JOB,
    ...forAll(
      ['attempts', 'backoffMs', 'backoffMaxMs'],
      'use "retry": { attempts, initialMs, maxMs }',
    ),
    ordering: meant('by'),
    ...forAll(['name', 'queueName'], meant('group')),
    ...forAll(['eachMessage', 'handler', 'processor'], 'pass the function to run({ handler })'),
    ...forAll(['lockDuration', 'stalledInterval'], meant('lockMs')),
    defaultJobOptions: 'pass "retry" to run()',
    ...forAll(
      ['result', 'onCompleted', 'onFailed'],
      'pass it beside the handler: run({ handler, … })',
    ),
    maxStalledCount: 'a lost lock counts as one of the "attempts"',
    limiter: 'use "rateLimit": { max, perMs }',
    autorun: 'call run({ handler }) to start the work',
    connection: CONNECTION,
  },
  "worker's run": {
    ...HANDLING,
    ...forAll(['rateLimit', 'limiter'], 'pass "rateLimit" to relevo.queue()'),
    lockMs: 'pass "lockMs" to relevo.queue()',
    connection: CONNECTION,
  },
  'call of createTopic': {
    numPartitions: meant('partitions'),
    configEntries: meant('config'),
    replicaAssignment: meant('assignment'),
  },
};

/** Returns the hint for the unknown option `name`. `what` is the kind of options, for example "producer". */
export function unknownOptionHint(what: string, name: string): string | undefined {
  const hints = HINTS[what] ?? {};
  return Object.hasOwn(hints, name) ? hints[name] : undefined;
}
