/**
 * The workload `receipts`: writes records, and verifies their receipts during the faults. A true receipt is never
 * called lost, and a false one is never confirmed. After the faults every replica must have every record,
 * and the false receipt must be called lost.
 */
import { defined } from '@relevo/base/assert';
import { RelevoError } from '@relevo/client/errors';
import type { Producer } from '@relevo/client/producer/producer';
import type { ReceiptCheck, ReceiptVerdict } from '@relevo/client/receipts/verdict';
import { formatToken, parseToken } from '@relevo/record/receipt-token';
import type { Swarm } from './steps/step-context.ts';
import { WITHIN_MS } from './swarm-cluster.ts';

const RECEIPTS_TOPIC = 'signed';
const REPLICAS = 3;
const PAUSE_MS = 100;
const ANSWER_MS = 300;
/** The number of recent receipts that each check during the faults verifies. */
const LATEST = 3;
const OF_TRUE: readonly ReceiptVerdict[] = ['verified', 'degraded', 'pending', 'unknown'];
const OF_FALSE: readonly ReceiptVerdict[] = ['lost', 'unknown'];

export class Receipts {
  readonly #swarm: Swarm;
  readonly #tokens: string[] = [];
  readonly #producer: Producer;

  constructor(swarm: Swarm) {
    this.#swarm = swarm;
    this.#producer = swarm.client.producer({
      receiptTokens: true,
      deliveryTimeoutMs: 2 * WITHIN_MS,
    });
  }

  get acknowledged(): number {
    return this.#tokens.length;
  }

  async createTopic(): Promise<void> {
    // A clock jump must not make the leader refuse a record.
    const config = { 'message.timestamp.after.max.ms': Number.MAX_SAFE_INTEGER };
    const topic = { topic: RECEIPTS_TOPIC, partitions: 1, replicationFactor: REPLICAS, config };
    await this.#swarm.client.admin.createTopic(topic);
  }

  async write(): Promise<void> {
    const value = `record ${this.#tokens.length}`;
    const { token } = await this.#producer.send({ topic: RECEIPTS_TOPIC, value });
    this.#tokens.push(defined(token, 'the token of a receipt'));
    await this.#swarm.world.sleep(PAUSE_MS);
  }

  async verifyLatest(): Promise<void> {
    await this.#verify(this.#tokens.slice(-LATEST));
    await this.#swarm.world.sleep(PAUSE_MS);
  }

  /** The verification may find damage, which must then be repaired. */
  async verifyAll(): Promise<void> {
    const { world } = this.#swarm;
    const endMs = world.nowMs + WITHIN_MS;
    for (;;) {
      const checks = await this.#verify(this.#tokens);
      const open = checks?.find((check, index) =>
        index < this.#tokens.length ? !isOnAllReplicas(check) : check.verdict !== 'lost',
      );
      if (checks !== undefined && open === undefined) return;
      if (world.nowMs > endMs) throw new Error(`receipts: not confirmed: ${JSON.stringify(open)}`);
      await world.sleep(5 * PAUSE_MS);
    }
  }

  /** Returns the results for the true receipts and then for a false one; undefined: no broker has answered. */
  async #verify(tokens: readonly string[]): Promise<readonly ReceiptCheck[] | undefined> {
    const { client, count } = this.#swarm;
    const all = [...tokens, ...tokens.slice(-1).map(forged)];
    let checks: readonly ReceiptCheck[];
    try {
      checks = await client.admin.verifyReceipts(all, { timeoutMs: ANSWER_MS });
    } catch (error) {
      if (error instanceof RelevoError && error.retriable) return undefined;
      throw error;
    }
    for (const [index, check] of checks.entries()) {
      const [kind, allowed] = index < tokens.length ? ['true', OF_TRUE] : ['false', OF_FALSE];
      count(`a ${kind} receipt is ${check.verdict}`);
      if (allowed.includes(check.verdict)) continue;
      throw new Error(`receipts: a ${kind} receipt is ${check.verdict}: ${JSON.stringify(check)}`);
    }
    return checks;
  }
}

const isOnAllReplicas = ({ verdict, replicas }: ReceiptCheck): boolean =>
  verdict === 'verified' &&
  replicas.filter(({ state }) => state === 'identical').length === REPLICAS;

/** A receipt for another record at the same offset. */
function forged(token: string): string {
  const claim = defined(parseToken(token), 'a valid token');
  return formatToken({ ...claim, recordCrc: (claim.recordCrc ^ 1) >>> 0 });
}
