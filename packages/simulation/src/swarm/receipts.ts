/**
 * Writes records, and asks the cluster to verify their receipts (proofs of the write) during
 * faults. A genuine receipt must never get the verdict `lost`, and a forged one must never be
 * confirmed. After the faults, all genuine receipts must be verified, and the forged one must be
 * `lost`.
 */
import { defined } from '@relevo/base/assert';
import { RelevoError } from '@relevo/client';
import type { Producer, ReceiptCheck, ReceiptVerdict } from '@relevo/client';
import { formatWriteReceiptToken, parseWriteReceiptToken } from '@relevo/record/receipt-token';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import type { SwarmContext } from './steps/step-context.ts';

const RECEIPTS_TOPIC = 'signed';
const REPLICAS = 3;
const PAUSE_MS = 100;
const ANSWER_MS = 300;
/** The number of recent receipts that each check during the faults verifies. */
const LATEST = 3;
const OF_TRUE: readonly ReceiptVerdict[] = ['verified', 'degraded', 'pending', 'unknown'];
const ALLOWED: Readonly<Record<'true' | 'replaced' | 'false', readonly ReceiptVerdict[]>> = {
  true: OF_TRUE,
  replaced: [...OF_TRUE, 'removed'],
  false: ['lost', 'unknown'],
};

export class ReceiptVerificationWorkload {
  readonly #swarm: SwarmContext;
  readonly #tokens: string[] = [];
  readonly #producer: Producer;

  constructor(swarm: SwarmContext) {
    this.#swarm = swarm;
    this.#producer = swarm.client.producer({
      receiptTokens: true,
      deliveryTimeoutMs: 2 * LIVENESS_TIMEOUT_MS,
    });
  }

  async createTopic(): Promise<void> {
    // Accept timestamps in the future, because faults make the wall clocks jump.
    const config = { 'message.timestamp.after.max.ms': Number.MAX_SAFE_INTEGER };
    const topic = { topic: RECEIPTS_TOPIC, partitions: 1, replicationFactor: REPLICAS, config };
    await this.#swarm.client.admin.createTopic(topic);
  }

  async write(): Promise<void> {
    const value = `record ${this.#tokens.length}`;
    const { token } = await this.#producer.send({ topic: RECEIPTS_TOPIC, value });
    this.#tokens.push(defined(token, 'the token of a receipt'));
    this.#swarm.world.tally.acknowledged++;
    await this.#swarm.world.sleep(PAUSE_MS);
  }

  async verifyLatest(): Promise<void> {
    await verifyReceipts(this.#swarm, { kept: this.#tokens.slice(-LATEST) });
    await this.#swarm.world.sleep(PAUSE_MS);
  }

  verifyAll(): Promise<void> {
    return verifyReceiptsUntilFinal(this.#swarm, { kept: this.#tokens });
  }
}

interface Tokens {
  /** The receipt tokens of records that must still be in the log. */
  readonly kept: readonly string[];
  /** The receipt tokens of records that compaction may have removed. Undefined if the topic is not compacted. */
  readonly replaced?: readonly string[];
}

/** Verifies receipts. Returns the first result that is not final yet, and throws if one is wrong. */
export async function verifyReceipts(
  { client, cluster, world }: SwarmContext,
  { kept, replaced }: Tokens,
): Promise<ReceiptCheck | 'no answer' | undefined> {
  const claims = [
    ...kept.map((token) => ({ token, kind: 'true' as const })),
    ...(replaced ?? []).map((token) => ({ token, kind: 'replaced' as const })),
    ...kept.slice(-1).map((token) => ({ token: forged(token), kind: 'false' as const })),
  ];
  let checks: readonly ReceiptCheck[];
  try {
    const tokens = claims.map(({ token }) => token);
    checks = await client.admin.verifyReceipts(tokens, { timeoutMs: ANSWER_MS });
  } catch (error) {
    if (error instanceof RelevoError && error.retriable) return 'no answer';
    throw error;
  }
  const open = claims.flatMap(({ kind }, index) => {
    const check = defined(checks[index], 'a result for each receipt');
    const { verdict, replicas, record } = check;
    world.count(`a ${kind} receipt is ${verdict}`);
    if (replicas.some(({ state }) => state === 'equal'))
      world.count('a receipt of a rewritten batch');
    if (!ALLOWED[kind].includes(verdict))
      throw new Error(`receipts: a ${kind} receipt is ${verdict}: ${JSON.stringify(check)}`);
    const factor = cluster.partitions(record?.topic ?? '')[0]?.replicas.length;
    const isOnAll = verdict === 'verified' && copiesIn(check, replaced !== undefined) === factor;
    const isFinal = verdict === 'lost' || verdict === 'removed' || isOnAll;
    return isFinal ? [] : [check];
  });
  return open[0];
}

/** Verifies receipts until all results are final. An attempt may find damage, which must be repaired first. */
export async function verifyReceiptsUntilFinal(swarm: SwarmContext, tokens: Tokens): Promise<void> {
  const { world } = swarm;
  const endMs = world.nowMs + LIVENESS_TIMEOUT_MS;
  for (;;) {
    const open = await verifyReceipts(swarm, tokens);
    if (open === undefined) return;
    if (world.nowMs > endMs) throw new Error(`receipts: not confirmed: ${JSON.stringify(open)}`);
    await world.sleep(5 * PAUSE_MS);
  }
}

const copiesIn = ({ replicas }: ReceiptCheck, isCompacted: boolean): number =>
  replicas.filter(({ state }) => state === 'identical' || (isCompacted && state === 'equal'))
    .length;

/** Forges a receipt token: it has the same offset, but a wrong record checksum. */
function forged(token: string): string {
  const claim = defined(parseWriteReceiptToken(token), 'a valid token');
  return formatWriteReceiptToken({ ...claim, recordCrc: (claim.recordCrc ^ 1) >>> 0 });
}
