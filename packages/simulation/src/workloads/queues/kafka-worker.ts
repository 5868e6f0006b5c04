/**
 * A share consumer that uses the Kafka protocol, with one share session per leader. It ignores the
 * expiry of its locks, to test how brokers handle late and repeated acknowledgements.
 */
import { ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import {
  ShareAcknowledgeApi,
  ShareFetchApi,
  ShareGroupHeartbeatApi,
} from '@relevo/kafka-protocol/gen/apis';
import type { ShareAcknowledgeRequest } from '@relevo/kafka-protocol/gen/share-acknowledge-request';
import { shareFetchRequest } from '@relevo/kafka-protocol/gen/share-fetch-request';
import type { PartitionData } from '@relevo/kafka-protocol/gen/share-fetch-response';
import { shareGroupHeartbeatRequest } from '@relevo/kafka-protocol/gen/share-group-heartbeat-request';
import { decodeRecords } from '@relevo/record/records';
import { batchesOf } from '@relevo/record/validate';
import { findCoordinator } from '../kafka/find-coordinator.ts';
import type {
  SimulatedKafkaClient,
  KafkaApiVersionLimits,
} from '../kafka/simulated-kafka-client.ts';
import { KafkaDisconnected } from '../kafka/kafka-broker-connection.ts';
import { connectKafka } from '../workload-context.ts';
import type { AcknowledgementAction, AcknowledgementOutcome } from './queue-history.ts';
import { utf8TextOrEmpty } from './queue-logs.ts';
import { JOBS_TOPIC, QUEUE_NAME, formatJobPosition, offsetsIn } from './queue-context.ts';
import type { QueueActor } from './queue-context.ts';
import { ackOutcomeOfCode, simulateWorkOnJob } from './work.ts';

const METADATA_WITH_TOPIC_IDS = [3, [10, Infinity]] as const;
/** Kafka's acknowledge types, indexed by their numbers on the wire. */
const TYPES: readonly string[] = ['gap', 'accept', 'release', 'reject', 'renew'];
const FETCH_WAIT_MS = 500;
const LOOK_MS = 100;

interface Member {
  readonly actor: QueueActor;
  readonly client: SimulatedKafkaClient;
  readonly memberId: string;
  /** The API version of ShareFetch and ShareAcknowledge. Version 2 has renewals and the acquire mode. */
  readonly version: number;
  assigned: readonly number[];
}

export async function runKafkaQueueWorker(actor: QueueActor): Promise<void> {
  const version = actor.prng.pick([1, 2, 2]);
  const versions: KafkaApiVersionLimits = new Map<number, readonly [number, number]>([
    METADATA_WITH_TOPIC_IDS,
    [ShareFetchApi.key, [version, version]],
    [ShareAcknowledgeApi.key, [version, version]],
  ]);
  const client = connectKafka(actor, versions);
  const member = {
    actor,
    client,
    memberId: `${actor.name}-${actor.prng.uint32()}`,
    version,
    assigned: [],
  };
  await Promise.all([sendHeartbeats(member), openSessions(member)]);
}

/** Sends share group heartbeats on their own connection, so that they do not wait behind fetches. */
async function sendHeartbeats(member: Member): Promise<void> {
  const client = connectKafka(member.actor);
  const request = shareGroupHeartbeatRequest({
    groupId: QUEUE_NAME,
    memberId: member.memberId,
    subscribedTopicNames: [JOBS_TOPIC],
  });
  for (let memberEpoch = 0; ;) {
    await client.refresh([JOBS_TOPIC]);
    const node = await findCoordinator(client, 'group', QUEUE_NAME);
    if (node === undefined) continue;
    for (;;) {
      const response = await client
        .call(node, ShareGroupHeartbeatApi, { ...request, memberEpoch })
        .catch(disconnected);
      const code = response && errorCodeFromWireNumber(response.errorCode);
      if (code === 'UNKNOWN_MEMBER_ID' || code === 'FENCED_MEMBER_EPOCH') memberEpoch = 0;
      else checkRetriable(response);
      if (response?.errorCode !== 0) break;
      memberEpoch = response.memberEpoch;
      member.assigned =
        response.assignment?.topicPartitions.flatMap(({ partitions }) => partitions) ??
        member.assigned;
      await client.pause(response.heartbeatIntervalMs);
    }
  }
}

async function openSessions(member: Member): Promise<void> {
  const { client } = member;
  const open = new Set<number>();
  for (;;) {
    const isKnown = client.leaders(JOBS_TOPIC).size >= Math.max(1, member.assigned.length);
    await (isKnown ? client.pause(LOOK_MS) : client.refresh([JOBS_TOPIC]));
    for (const { node } of client.leaders(JOBS_TOPIC).values()) {
      if (open.has(node)) continue;
      open.add(node);
      new ShareSession(member, node).run().then(
        () => open.delete(node),
        (error: unknown) => client.reportViolation(error),
      );
    }
  }
}

interface Unsent {
  readonly partition: number;
  readonly offset: number;
  readonly action: AcknowledgementAction;
  readonly answer: (outcome: AcknowledgementOutcome) => void;
}

interface Answer {
  readonly errorCode: number;
  /** For each partition, the error code of the acknowledgements that the request carried. */
  readonly partitions: readonly { readonly partitionIndex: number; readonly errorCode: number }[];
  readonly fetched: readonly PartitionData[];
}

class ShareSession {
  readonly #member: Member;
  readonly #node: number;
  /** The job topic's id. It is saved here because the client's metadata can temporarily lack the topic. */
  readonly #topicId: string;
  #epoch = 0;
  #partitions: readonly number[] = [];
  #unsent: Unsent[] = [];
  #working = 0;
  #wake: (() => void) | undefined;

  constructor(member: Member, node: number) {
    this.#member = member;
    this.#node = node;
    this.#topicId = member.client.topicId(JOBS_TOPIC);
  }

  /** Fetches and acknowledges jobs at one broker, until it leads none of our partitions and no job is running. */
  async run(): Promise<void> {
    while (this.#working > 0 || this.#led().length > 0) {
      if (this.#working > 0 && this.#unsent.length === 0)
        await new Promise<void>((wake) => (this.#wake = wake));
      else await this.#exchange();
      // Pause briefly, so that the acknowledgements of several jobs can go into one request.
      await this.#member.client.pause(1);
    }
  }

  #led(): number[] {
    const { assigned, client } = this.#member;
    return assigned.filter(
      (partition) => client.leaders(JOBS_TOPIC).get(partition)?.node === this.#node,
    );
  }

  async #exchange(): Promise<void> {
    const { client } = this.#member;
    const sent = this.#epoch === 0 ? [] : this.#take();
    const mayFetch = sent.length === this.#working && !sent.some(isRenewal);
    const fetches = sent.length === 0 || (mayFetch && client.prng.chance(0.5));
    const answer = await (fetches ? this.#fetch(sent) : this.#acknowledge(sent)).catch(
      disconnected,
    );
    for (const part of [answer, ...(answer?.fetched ?? [])]) checkRetriable(part);
    for (const each of sent) each.answer(outcomeIn(answer, each.partition));
    for (const part of answer?.fetched ?? []) this.#start(part);
    this.#epoch = answer?.errorCode === 0 ? this.#epoch + 1 : 0;
    if (answer?.errorCode !== 0 || answer.fetched.some(({ errorCode }) => errorCode !== 0))
      await client.refresh([JOBS_TOPIC]);
  }

  /** Removes and returns the acknowledgements for the next request: at most one per job, sorted by offset. */
  #take(): Unsent[] {
    const taken = [
      ...new Map(
        this.#unsent.map((each) => [formatJobPosition(each.partition, each.offset), each]),
      ).values(),
    ];
    this.#unsent = this.#unsent.filter((each) => !taken.includes(each));
    return taken.sort((one, other) => one.offset - other.offset);
  }

  #request(sent: readonly Unsent[], added: readonly number[]): ShareAcknowledgeRequest {
    const { memberId } = this.#member;
    const named = new Set([...added, ...sent.map(({ partition }) => partition)]);
    const partitions = Array.from(named, (partitionIndex) => ({
      partitionIndex,
      acknowledgementBatches: sent
        .filter(({ partition }) => partition === partitionIndex)
        .map(({ offset, action }) => ({
          firstOffset: offset,
          lastOffset: offset,
          acknowledgeTypes: [TYPES.indexOf(action)],
        })),
    }));
    const topics = [{ topicId: this.#topicId, partitions }];
    return {
      groupId: QUEUE_NAME,
      memberId,
      shareSessionEpoch: this.#epoch,
      isRenewAck: sent.some(isRenewal),
      topics,
    };
  }

  async #acknowledge(sent: readonly Unsent[]): Promise<Answer> {
    const { errorCode, responses } = await this.#member.client.call(
      this.#node,
      ShareAcknowledgeApi,
      this.#request(sent, []),
    );
    return { errorCode, partitions: responses[0]?.partitions ?? [], fetched: [] };
  }

  async #fetch(sent: readonly Unsent[]): Promise<Answer> {
    const { client, version, assigned } = this.#member;
    const led = this.#led();
    const added = led.filter((each) => this.#epoch === 0 || !this.#partitions.includes(each));
    const forgotten = assigned.filter((each) => this.#epoch > 0 && !led.includes(each));
    this.#partitions = led;
    const request = shareFetchRequest({
      ...this.#request(sent, added),
      forgottenTopicsData: [{ topicId: this.#topicId, partitions: forgotten }],
      maxWaitMs: this.#working > 0 ? 0 : FETCH_WAIT_MS,
      maxRecords: client.prng.integer(1, 5),
      maxBytes: client.prng.pick([120, 1_000_000]),
      shareAcquireMode: client.prng.integer(0, version - 1),
    });
    const { errorCode, responses } = await client.call(this.#node, ShareFetchApi, request);
    const fetched = responses[0]?.partitions ?? [];
    return {
      errorCode,
      partitions: fetched.map((part) => ({ ...part, errorCode: part.acknowledgeErrorCode })),
      fetched,
    };
  }

  #start({ partitionIndex: partition, records, acquiredRecords }: PartitionData): void {
    const bytes = records ?? new Uint8Array(0);
    const decoded = [...batchesOf(bytes)].flatMap(({ at, sizeInBytes }) =>
      decodeRecords(bytes.subarray(at, at + sizeInBytes)),
    );
    for (const range of acquiredRecords) {
      for (const offset of offsetsIn(range)) {
        const value = utf8TextOrEmpty(decoded.find((record) => record.offset === offset)?.value);
        this.#work(partition, offset, value, range.deliveryCount).catch((error: unknown) =>
          this.#member.client.reportViolation(error),
        );
      }
    }
  }

  async #work(partition: number, offset: number, value: string, attempt: number): Promise<void> {
    const { actor, version } = this.#member;
    this.#working++;
    await simulateWorkOnJob(actor, {
      job: formatJobPosition(partition, offset),
      value,
      attempt,
      can: version >= 2 ? ['renew'] : [],
      send: ({ action }) =>
        new Promise((answer) => {
          this.#unsent.push({ partition, offset, action, answer });
          this.#wake?.();
        }),
    });
    this.#working--;
    this.#wake?.();
  }
}

const isRenewal = ({ action }: Unsent): boolean => action === 'renew';

function outcomeIn(answer: Answer | undefined, partition: number): AcknowledgementOutcome {
  if (answer === undefined) return 'unknown';
  const part =
    answer.errorCode === 0
      ? answer.partitions.find(({ partitionIndex }) => partitionIndex === partition)
      : answer;
  return ackOutcomeOfCode(part === undefined ? 'nothing' : errorCodeFromWireNumber(part.errorCode));
}

/** Throws for an error that is not retriable, as a real share consumer would throw to its application. */
function checkRetriable(answer: { readonly errorCode: number } | undefined): void {
  const code = errorCodeFromWireNumber(answer?.errorCode ?? 0);
  if (code !== 'NONE' && !ERROR_CODE_TABLE[code].retriable)
    throw new Error(`a share consumer got ${code}`);
}

function disconnected(error: unknown): undefined {
  if (!(error instanceof KafkaDisconnected)) throw error;
  return undefined;
}
