/** `consume --share`: prints a share group's records, and acknowledges each once it is written to stdout. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { errorMessageOf } from '@relevo/base/errors';
import type { Job, Relevo } from '@relevo/client';
import type { CommandContext } from '../context.ts';
import type { StdoutRecordPrinter } from './stdout-record-printer.ts';

/** The most share group records that this consumer holds without having acknowledged them. */
const OPEN_JOBS_MAX = 500;

export async function printAndAcknowledgeJobs(
  { out, signal }: CommandContext,
  relevo: Relevo,
  { group, topic }: { readonly group: string; readonly topic: string },
  writer: StdoutRecordPrinter,
): Promise<void> {
  if (writer.done) return;
  const stop = AbortSignal.any([signal, out.gone]);
  const queue = relevo.queue({ group, topics: [topic], concurrency: OPEN_JOBS_MAX, signal: stop });
  const printed: Job[] = [];
  const acknowledgePrinted = async (): Promise<void> => {
    await nextTurn();
    const jobs = printed.splice(0);
    await writer.flush();
    const isWritten = await out.written();
    for (const job of jobs) {
      const outcome = isWritten
        ? job.accept()
        : job.release({ delayMs: 0, error: 'stdout was closed' });
      // The acknowledgement need not be awaited here, because closing the queue waits for all
      // pending ones.
      outcome.catch((error: unknown) => out.note(errorMessageOf(error)));
    }
  };
  let acknowledged = Promise.resolve();
  try {
    for await (const job of queue) {
      await writer.write([job]);
      if (printed.push(job) === 1) acknowledged = acknowledged.then(acknowledgePrinted);
      if (!writer.done) continue;
      await acknowledged;
      return;
    }
  } catch (thrown) {
    if (!stop.aborted) throw thrown;
  }
}
