/** Counts the records in a share group's dead-letter topic that `relevo queue redrive` would resend. */
import { escapeControlCharacters } from '@relevo/base/printable';
import { RelevoError } from '@relevo/client';
import type { Admin, DescribedQueue } from '@relevo/client';
import type { TerminalStyle } from '../style.ts';
import { formatCountWithNoun } from '../units.ts';

/** Counting stops at this many dead letters, because it has to download them. */
const COUNT_MAX = 1_000;
const COUNT_MS = 5_000;

export interface DeadLetterCount {
  readonly count: number;
  readonly isComplete: boolean;
  /** Why the dead letters could not be counted. */
  readonly reason?: string;
}

/** A share group with its dead-letter count, which is null if its settings show no dead-letter topic. */
export type QueueWithDeadLetterCount = DescribedQueue & {
  readonly deadLetters: DeadLetterCount | null;
};

export async function withDeadLetterCount(
  admin: Admin,
  queue: DescribedQueue,
): Promise<QueueWithDeadLetterCount> {
  const deadLetterTopic = queue.settings.find(
    ({ name }) => name === 'errors.deadletterqueue.topic.name',
  )?.value;
  if (!deadLetterTopic) return { ...queue, deadLetters: null };
  const signal = AbortSignal.timeout(COUNT_MS);
  try {
    const options = { deadLetterTopic, dryRun: true, limit: COUNT_MAX, signal };
    const { redriven: count } = await admin.queues.redrive(queue.group, options);
    return { ...queue, deadLetters: { count, isComplete: count < COUNT_MAX } };
  } catch (error) {
    if (!(error instanceof RelevoError)) throw error;
    const reason = signal.aborted ? `it took over ${COUNT_MS} ms` : error.message;
    return { ...queue, deadLetters: { count: 0, isComplete: false, reason } };
  }
}

export function deadLetterCountText(letters: DeadLetterCount | null, style: TerminalStyle): string {
  if (letters?.reason !== undefined)
    return `dead letters not counted: ${escapeControlCharacters(letters.reason)}`;
  if (letters === null || letters.count === 0) return '';
  return style.red(
    (letters.isComplete ? '' : 'at least ') + formatCountWithNoun(letters.count, 'dead letter'),
  );
}
