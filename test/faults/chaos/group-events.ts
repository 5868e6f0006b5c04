/** What the instances of a group wrote, and what follows from it. */
import { GroupDeliveryChecker } from '@relevo/simulation/checkers/group-ledger';

/** The same clock in all processes of a machine, in ms. */
export const clockMs = (): number => Number(process.hrtime.bigint() / 1000n) / 1000;

export interface GroupEvent {
  readonly instance: string;
  readonly what: string;
  readonly atMs: number;
  readonly partition: number;
  readonly offset: number;
  readonly key: string;
  readonly number: number;
  readonly epoch: number;
}

export function eventsOf(instance: string, text: string): GroupEvent[] {
  // The last line of a killed process may be cut.
  const lines = text.split('\n').slice(0, -1);
  return lines.map((line) => {
    const [what = '', atMs, partition, offset, key = '', number, epoch] = line.split(' ');
    return {
      instance,
      what,
      key,
      atMs: Number(atMs),
      partition: Number(partition),
      offset: Number(offset),
      number: Number(number),
      epoch: Number(epoch),
    };
  });
}

export interface Verdict {
  /** Two owners of a partition at once, records before their turn, or skipped ones. */
  readonly wrong: readonly string[];
  readonly processed: number;
  /** Processed again, because the instance that had it died, was frozen or lost its partitions. */
  readonly repeated: number;
  /** Processed again without such a reason. */
  readonly repeatedInVain: number;
  readonly doneBelow: (partition: number) => number;
}

/** `abrupt`: instances that were killed. */
export function judgeEvents(events: readonly GroupEvent[], abrupt: ReadonlySet<string>): Verdict {
  const wrong: string[] = [];
  const ledger = new GroupDeliveryChecker((error) => wrong.push(error.message));
  const processedBy = new Map<string, string>();
  const unlucky = new Set(abrupt);
  let processed = 0;
  let repeated = 0;
  let repeatedInVain = 0;
  for (const event of events) {
    if (event.what === 'lost') unlucky.add(event.instance);
    if (event.what === 'got')
      ledger.noteDelivery({ member: event.instance, epoch: event.epoch }, event);
    if (event.what !== 'processed') continue;
    processed++;
    const record = `${event.partition} ${event.offset}`;
    const before = processedBy.get(record);
    if (before !== undefined && unlucky.has(before)) repeated++;
    else if (before !== undefined) repeatedInVain++;
    processedBy.set(record, event.instance);
    ledger.processed(event);
  }
  return {
    wrong,
    processed,
    repeated,
    repeatedInVain,
    doneBelow: (partition) => ledger.doneBelow(partition),
  };
}

/** How long it took until others processed records of each partition that the instance had. */
export function takeoverMs(
  events: readonly GroupEvent[],
  instance: string,
  sinceMs: number,
): number {
  const had = new Set<number>();
  const taken = new Map<number, number>();
  for (const { what, atMs, partition, instance: by } of events) {
    if (what !== 'got') continue;
    if (atMs <= sinceMs) {
      if (by === instance) had.add(partition);
      else had.delete(partition);
    } else if (by !== instance && had.has(partition) && !taken.has(partition)) {
      taken.set(partition, atMs - sinceMs);
    }
  }
  return Math.max(0, ...[...had].map((partition) => taken.get(partition) ?? Infinity));
}

/**
 * The longest time without a record for an instance that was there before and after, while another one joined or left.
 */
export function longestPauseMs(
  events: readonly GroupEvent[],
  mover: string,
  { fromMs, toMs }: { readonly fromMs: number; readonly toMs: number },
): number {
  const last = new Map<string, number>();
  const longest = new Map<string, number>();
  const after = new Set<string>();
  for (const { what, atMs, instance } of events) {
    if (what !== 'got' || instance === mover || after.has(instance)) continue;
    if (atMs < fromMs) {
      // It works steadily, and does not just start or end.
      if (atMs > fromMs - 1000) last.set(instance, fromMs);
      continue;
    }
    const before = last.get(instance);
    if (before === undefined) continue;
    longest.set(instance, Math.max(longest.get(instance) ?? 0, atMs - before));
    last.set(instance, atMs);
    // The pause may have lasted longer than the window.
    if (atMs > toMs) after.add(instance);
  }
  const steady = [...longest].filter(([instance]) => after.has(instance));
  return Math.max(0, ...steady.map(([, ms]) => ms));
}

/** The longest time between two commits of an instance, also if it ends after the window. */
export function longestUncommittedMs(
  events: readonly GroupEvent[],
  { fromMs, toMs }: { readonly fromMs: number; readonly toMs: number },
): number {
  const last = new Map<string, number>();
  let longest = 0;
  for (const { what, atMs, instance } of events) {
    if (what !== 'committed') continue;
    const before = last.get(instance);
    if (atMs >= fromMs && before !== undefined && before <= toMs) {
      longest = Math.max(longest, atMs - before);
    }
    last.set(instance, atMs);
  }
  return longest;
}
