/** A transactional producer for the simulation that uses the real SDK. */
import { RelevoError } from '@relevo/client';
import type { Producer, Relevo } from '@relevo/client';
import { WORKLOAD_TRANSACTION_TIMEOUT_MS } from './transaction-context.ts';
import type {
  TransactionActor,
  WorkloadTransactionProducer,
  WriteRecords,
} from './transaction-context.ts';
import type { TransactionOutcome } from './transaction-history.ts';

/** The errors that a transaction may end with. Any other error with a known outcome fails the run. */
const EXPECTED: ReadonlySet<string> = new Set([
  'PRODUCER_FENCED',
  'TIMED_OUT',
  'TRANSACTION_ABORTED',
]);

/**
 * A transaction's first write waits for the markers of the one before, for the coordinator's log and
 * for its own replicas. Without time for these round trips between zones, it could never succeed.
 */
const FIRST_WRITE_ROUND_TRIPS = 6;

class DeliberateAbort extends Error {}

export class SdkTransactionalProducer implements WorkloadTransactionProducer {
  readonly #actor: TransactionActor;
  readonly #producer: Producer;
  isFenced = false;

  constructor(actor: TransactionActor, client: Relevo) {
    this.#actor = actor;
    const shortTimeoutMs = 1_500 + FIRST_WRITE_ROUND_TRIPS * actor.stage.world.roundTripMs;
    this.#producer = client.producer({
      transactionalId: actor.name,
      transactionTimeoutMs: actor.stage.world.withDistanceAllowance(
        WORKLOAD_TRANSACTION_TIMEOUT_MS,
      ),
      lingerMs: actor.prng.pick([0, 2]),
      deliveryTimeoutMs: actor.prng.pick([shortTimeoutMs, 120_000]),
    });
  }

  async run(
    work: (write: WriteRecords) => Promise<boolean>,
    attempts: number,
  ): Promise<TransactionOutcome> {
    try {
      await this.#producer.transaction(
        async (tx) => {
          let failure: RelevoError | undefined;
          const commits = await work(async (at, records) => {
            try {
              const receipts = await Promise.all(
                records.map((record) => tx.send({ ...at, ...record })),
              );
              return receipts.map(({ offset }) => offset);
            } catch (error) {
              if (!(error instanceof RelevoError)) throw error;
              failure ??= error;
              return undefined;
            }
          });
          if (!commits) throw failure ?? new DeliberateAbort();
        },
        { attempts },
      );
      return 'committed';
    } catch (error) {
      return this.#outcomeOf(error);
    }
  }

  #outcomeOf(error: unknown): TransactionOutcome {
    if (error instanceof DeliberateAbort) return 'aborted';
    if (!(error instanceof RelevoError)) throw error;
    this.#actor.stage.count(`SDK: ${error.code}`);
    this.#actor.stage.world.note('refused', this.#actor.name, error.message);
    this.isFenced = error.code === 'PRODUCER_FENCED';
    if (error.outcomeUnknown) return 'unknown';
    if (!EXPECTED.has(error.code)) throw error;
    return 'aborted';
  }
}
