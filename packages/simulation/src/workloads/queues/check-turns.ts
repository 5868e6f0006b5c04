/**
 * Bounds how often a ready job is overtaken in its partition (S9). Due jobs and new ones take turns,
 * so at most one younger job passes for each older one that is delivered meanwhile.
 */
import { describeJobEvent, unrefusedJobEvents, partitionOfJobPosition } from './queue-history.ts';
import type { JobDeliveryEvent, QueueCheckerInput, JobEvent } from './queue-history.ts';

/** A job counts as younger only by this much, because clocks differ, and a leader must read a job first. */
const MARGIN_MS = 200;
/** The further jobs that may pass in each leader epoch: a worker asks for several at once. */
const SPARE_JOBS = 6;
/** With order per key, a new leader holds back a job for this long if the old leader may have sent it (S8). */
const TAKEOVER_MS = 3_000;

interface Turn {
  readonly delivery: JobDeliveryEvent;
  /** When the job was written, or its last delay ended. */
  readonly readyMs: number;
  /** Whether the job has waited since `readyMs`. A new leader may not know of an unconfirmed postponement. */
  readonly hasWaited: boolean;
  isGivenBack: boolean;
}

/** Needs a history without transactions, and with one job for each key: no job then waits for another. */
export function* checkDeliveryFairness(evidence: QueueCheckerInput): Generator<string> {
  const turns = turnsOf(evidence);
  for (const { delivery, readyMs } of turns.filter(({ hasWaited }) => hasWaited)) {
    const meanwhile = turns.filter(
      ({ delivery: { job, atMs } }) =>
        atMs > readyMs &&
        atMs < delivery.atMs &&
        partitionOfJobPosition(job) === partitionOfJobPosition(delivery.job),
    );
    const younger = meanwhile.filter((turn) => turn.readyMs > readyMs + MARGIN_MS);
    const mayBeHeld = ({ delivery: { leaderEpoch, atMs } }: Turn): boolean => {
      const first = meanwhile.find((turn) => turn.delivery.leaderEpoch === leaderEpoch)?.delivery;
      const isEarly = first !== undefined && atMs < first.atMs + TAKEOVER_MS;
      return evidence.rules.isOrdered && leaderEpoch > 0 && isEarly;
    };
    const passed = younger.filter((turn) => !turn.isGivenBack && !mayBeHeld(turn)).length;
    const epochs = new Set(meanwhile.map((turn) => turn.delivery.leaderEpoch)).size;
    const allowed = meanwhile.length - younger.length + SPARE_JOBS * epochs;
    if (passed > allowed)
      yield `S9 overtaken: ${describeJobEvent(delivery)} was ready at ${readyMs.toFixed(1)} ms, and ${passed} younger jobs passed it; ${allowed} may`;
  }
}

function turnsOf(evidence: QueueCheckerInput): Turn[] {
  const turns: Turn[] = [];
  const jobs = new Map<string, { turn: Turn; answer?: JobEvent }>();
  for (const event of unrefusedJobEvents(evidence)) {
    const last = jobs.get(event.job);
    if (event.action !== 'deliver') {
      if (last === undefined) continue;
      last.answer = event;
      last.turn.isGivenBack ||= event.action === 'giveBack';
    } else if (event.isClaim !== true) {
      const { committedMs = 0, deliverAtMs = 0 } = evidence.jobs.get(event.job) ?? {};
      const delay = last?.answer?.action === 'postpone' ? last.answer : undefined;
      const isDelayed = delay?.outcome === 'confirmed';
      const firstMs = last?.turn.readyMs ?? Math.max(committedMs, deliverAtMs);
      const readyMs = isDelayed ? delay.atMs + (delay.delayMs ?? 0) : firstMs;
      const hasWaited = last === undefined || isDelayed;
      const turn = { delivery: event, readyMs, hasWaited, isGivenBack: false };
      turns.push(turn);
      jobs.set(event.job, { turn });
    }
  }
  return turns;
}
