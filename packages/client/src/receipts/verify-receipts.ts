/** Finds the replicas of receipts, asks each of them directly, and combines their answers. */
import { defined } from '@relevo/base/assert';
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { NONEXISTENT_TOPIC, isTopicName } from '@relevo/base/topic-name';
import {
  INVALID_WRITE_RECEIPT_MESSAGE,
  formatWriteReceiptToken,
  parseWriteReceiptToken,
} from '@relevo/record/receipt-token';
import type { WriteReceiptTokenContent } from '@relevo/record/receipt-token';
import { AdminService } from '@relevo/rpc/gen/client/admin';
import type { ReceiptFinding, TopicDescription } from '@relevo/rpc/gen/client/admin';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import type { ClusterMetadata, PartitionMetadata } from '@relevo/rpc/gen/client/metadata';
import type { ClientMetadataManager } from '@relevo/client-connection/client-metadata-manager';
import { checkTopicAuthorized } from '@relevo/client-connection/client-metadata-manager';
import { verifyWriteReceiptsOnReplica } from './ask-replica.ts';
import type { WriteReceiptQueryDeps } from './ask-replica.ts';
import { receiptReplicaStatesOf, receiptVerdict } from './verdict.ts';
import type { ReceiptVerdictWithMessage, ReceiptCheck } from './verdict.ts';
import { earlierTimelineReceiptVerdict, toLocalReceipt } from './moved-receipts.ts';

/** The most receipts to verify at a time, so that their topics always fit into one metadata request. */
const RECEIPTS_PER_ROUND = 10_000;
/** The timeout of one metadata request. It is longer than a broker waits for the controller. */
const ATTEMPT_MS = 3_000;
const NO_TOKEN = 'the receipt has no token: create the producer with `receiptTokens: true`';

/** A receipt, or only its token. */
export type VerifiableReceipt = string | { readonly token?: string };

interface VerifyDeps extends WriteReceiptQueryDeps {
  readonly metadata: ClientMetadataManager;
}

interface Inquiry {
  readonly token: string;
  readonly claim: WriteReceiptTokenContent;
  readonly findings: Map<number, ReceiptFinding>;
}

export async function verifyReceiptsAtReplicas(
  deps: VerifyDeps,
  receipts: readonly VerifiableReceipt[],
): Promise<ReceiptCheck[]> {
  const tokens = Array.from(receipts, tokenOf);
  const checks: ReceiptCheck[] = [];
  while (checks.length < tokens.length) {
    const next = tokens.slice(checks.length, checks.length + RECEIPTS_PER_ROUND);
    checks.push(...(await verifyRound(deps, next)));
  }
  return checks;
}

function tokenOf(receipt: VerifiableReceipt | undefined): string {
  const token = typeof receipt === 'string' ? receipt : receipt?.token;
  return typeof token === 'string' ? token : '';
}

async function verifyRound(deps: VerifyDeps, tokens: readonly string[]): Promise<ReceiptCheck[]> {
  const inquiries: Inquiry[] = [];
  for (const token of new Set(tokens)) {
    const claim = parseWriteReceiptToken(token);
    if (claim && isTopicName(claim.topic)) inquiries.push({ token, claim, findings: new Map() });
  }
  inquiries.sort((a, b) => inLogOrder(a.claim, b.claim));
  const checks = inquiries.length === 0 ? [] : await inquire(deps, inquiries);
  const byToken = new Map(checks.map((check) => [check.token, check]));
  return tokens.map((token) => byToken.get(token) ?? invalid(token));
}

async function inquire(deps: VerifyDeps, inquiries: readonly Inquiry[]): Promise<ReceiptCheck[]> {
  const topics = [...new Set(inquiries.map(({ claim }) => claim.topic))];
  let places = await placesOf(deps, topics);
  if (inquiries.some(({ claim }) => !places.isLocal(claim))) {
    places = await placesOf(deps, [...topics, NONEXISTENT_TOPIC]);
  }
  const moved = await movedClaims(deps, places, inquiries);
  const asked = (claim: WriteReceiptTokenContent): WriteReceiptTokenContent => {
    const description = moved.get(claim);
    return description ? toLocalReceipt(claim, description) : claim;
  };
  const byBroker = new Map<number, Inquiry[]>();
  for (const inquiry of inquiries) {
    for (const id of holdersOf(places.of(asked(inquiry.claim)))) {
      byBroker.getOrInsert(id, []).push(inquiry);
    }
  }
  await Promise.all(
    [...byBroker].map(async ([id, own]) => {
      const tokens = own.map(({ token, claim }) =>
        moved.has(claim) ? formatWriteReceiptToken(asked(claim)) : token,
      );
      const found = await verifyWriteReceiptsOnReplica(
        deps,
        { id, address: places.addressOf(id) },
        tokens,
      );
      own.forEach(({ findings }, index) => findings.set(id, defined(found[index], 'a finding')));
    }),
  );
  return inquiries.map(({ token, claim, findings }) => {
    const { topic, partition, offset } = claim;
    const [place, description] = [places.of(asked(claim)), moved.get(claim)];
    const replicas = receiptReplicaStatesOf(findings);
    const local = place && receiptVerdict(findings, place.leader);
    const judgement =
      local && description
        ? earlierTimelineReceiptVerdict(claim, description, local, replicas)
        : local;
    return {
      token,
      record: { topic, partition, offset },
      ...(judgement ?? places.explainAbsence(claim)),
      replicas: judgement ? replicas : [],
    };
  });
}

/** Finds the receipts whose topic may have been mirrored, failed over or restored, and describes those topics. */
async function movedClaims(
  deps: VerifyDeps,
  places: ReceiptLocator,
  inquiries: readonly Inquiry[],
): Promise<ReadonlyMap<WriteReceiptTokenContent, TopicDescription | undefined>> {
  const claims = inquiries.map(({ claim }) => claim).filter((claim) => places.mayHaveMoved(claim));
  if (claims.length === 0) return new Map();
  const request = { topics: [...new Set(claims.map(({ topic }) => topic))] };
  const { topics } = await deps.metadata.anyBroker.call(
    AdminService.describeTopics,
    request,
    lookup(deps),
  );
  const byName = new Map(topics.filter((one) => one.timeline).map((one) => [one.topic?.name, one]));
  return new Map(claims.map((claim) => [claim, byName.get(claim.topic)]));
}

/** Returns the replicas that should have a record: all except those that a reassignment is still copying. */
const holdersOf = (place: PartitionMetadata | undefined): readonly number[] =>
  place?.replicas.filter((id) => !place.adding.includes(id) || place.isr.includes(id)) ?? [];

async function placesOf(deps: VerifyDeps, topics: readonly string[]): Promise<ReceiptLocator> {
  const { anyBroker } = deps.metadata;
  return new ReceiptLocator(
    await anyBroker.call(MetadataService.getMetadata, { topics }, lookup(deps)),
  );
}

const lookup = ({
  timeoutMs,
  signal,
}: WriteReceiptQueryDeps): Parameters<ClientMetadataManager['anyBroker']['call']>[2] => ({
  what: 'finding the replicas of receipts',
  timeoutMs,
  attemptMs: ATTEMPT_MS,
  signal,
});

/** Looks up, in a metadata response, the partition that a produce receipt refers to and its brokers. */
class ReceiptLocator {
  readonly #metadata: ClusterMetadata;
  readonly #partitions = new Map<string, PartitionMetadata>();
  readonly #topicIds = new Map<string, string>();
  readonly #isCurrent: boolean;

  constructor(metadata: ClusterMetadata) {
    this.#metadata = metadata;
    const { topics } = metadata;
    topics.forEach(checkTopicAuthorized);
    this.#isCurrent = topics.some(
      ({ error }) => errorCodeFromWireNumber(error) === 'UNKNOWN_TOPIC_OR_PARTITION',
    );
    for (const { name, topicId, partitions, error } of topics) {
      if (error === 0) this.#topicIds.set(name, topicId);
      for (const each of partitions)
        this.#partitions.set(`${name}:${topicId}:${each.partition}`, each);
    }
  }

  of({ topic, topicId, partition }: WriteReceiptTokenContent): PartitionMetadata | undefined {
    return this.#partitions.get(`${topic}:${topicId}:${partition}`);
  }

  /** Whether this cluster can have issued the receipt: it has the partition, at the receipt's leader epoch or later. */
  isLocal(claim: WriteReceiptTokenContent): boolean {
    return claim.leaderEpoch <= (this.of(claim)?.leaderEpoch ?? -Infinity);
  }

  mayHaveMoved(claim: WriteReceiptTokenContent): boolean {
    return this.#isCurrent && this.#topicIds.has(claim.topic) && !this.isLocal(claim);
  }

  /** Returns a broker's address, or an empty string if it is unknown. */
  addressOf(broker: number): string {
    return this.#metadata.brokers.find(({ id }) => id === broker)?.address ?? '';
  }

  explainAbsence({
    topic,
    topicId,
    partition,
  }: WriteReceiptTokenContent): ReceiptVerdictWithMessage {
    if (!this.#isCurrent) {
      const message =
        'the broker does not know the partition, and cannot reach the controller: try again later';
      return { verdict: 'unknown', message };
    }
    const currentId = this.#topicIds.get(topic);
    const outcome = currentId === undefined ? 'deleted' : 'deleted and created again';
    const message =
      currentId === topicId
        ? `topic "${topic}" has no partition ${partition}`
        : `topic "${topic}" was ${outcome}, or the receipt is from another cluster`;
    return { verdict: 'no-topic', message };
  }
}

function inLogOrder(a: WriteReceiptTokenContent, b: WriteReceiptTokenContent): number {
  if (a.topicId !== b.topicId) return a.topicId < b.topicId ? -1 : 1;
  return a.partition - b.partition || a.offset - b.offset;
}

const invalid = (token: string): ReceiptCheck => ({
  token,
  record: undefined,
  verdict: 'invalid',
  message: token === '' ? NO_TOKEN : INVALID_WRITE_RECEIPT_MESSAGE,
  replicas: [],
});
