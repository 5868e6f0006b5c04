/** The partitions of a worker share a few connections. */
import { Semaphore } from '@relevo/base/semaphore';
import { onAbort } from '@relevo/client/internal';
import { isRecordRefusedError } from '../../errors.ts';
import { asRefusalIfBadRecord } from './refusals.ts';
import type { PostgresSession } from './session.ts';

export class PostgresSessionPool {
  readonly #connect: () => PostgresSession;
  readonly #slots: Semaphore;
  readonly #idle: PostgresSession[] = [];
  #isClosed = false;

  constructor(connect: () => PostgresSession, size: number) {
    this.#slots = new Semaphore(size);
    this.#connect = connect;
  }

  /**
   * If `work` fails or `signal` is aborted, its transaction is rolled back. Unless a record is at
   * fault, the idle connections are closed too: after a failover, they may stay read-only for ever.
   */
  async use<Result>(
    signal: AbortSignal,
    work: (session: PostgresSession) => Promise<Result>,
  ): Promise<Result> {
    const turn = this.#slots.reserve();
    if (turn !== undefined) await turn;
    let session = this.#idle.pop();
    const stopListening = onAbort(signal, () => session?.close());
    try {
      signal.throwIfAborted();
      if (session === undefined || session.isClosed) session = this.#connect();
      return await work(session);
    } catch (error) {
      await session?.query('ROLLBACK').catch(() => session?.close());
      if (!signal.aborted && !isRecordRefusedError(asRefusalIfBadRecord(error)))
        for (const each of [session, ...this.#idle.splice(0)]) each?.close();
      throw error;
    } finally {
      stopListening();
      if (this.#isClosed) session?.close();
      else if (session !== undefined) this.#idle.push(session);
      this.#slots.release();
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const session of this.#idle.splice(0)) session.close();
  }
}
