/** Compares a share partition and its coordinator with a model that has one object per job (S1, S2, S3, S4, S11). */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { firstSeed } from '../../../../test/lib/history-seeds.ts';
import { ID, RULES, ShareRig } from './share-rig.ts';

const LIMIT = 2;
const BACKOFF_MS = 30;

interface ModelJob {
  readonly offset: number;
  readonly key: number;
  dueMs: number;
  attempts: number;
  holder: string | undefined;
  lockedUntilMs: number;
  isDone: boolean;
  /** How it has ended or, if it is cancelled while it runs, how it will end unless it is accepted. */
  outcome?: 'done' | 'failed' | 'cancelled' | 'deleted';
  /** Its last attempt is next, and the one before lost its worker or its lock. Only the leader knows that. */
  isSuspect?: boolean;
}

const ACTIONS = ['accept', 'release', 'reject', 'renew', 'giveBack'] as const;
const OTHERS = [
  'take',
  'take',
  'take',
  'wait',
  'leave',
  'store',
  'failOver',
  'lateWrite',
  'foreign',
  'cancel',
  'deleteRecords',
  'retry',
  'sweep',
] as const;

interface Step {
  readonly type: (typeof ACTIONS)[number] | (typeof OTHERS)[number];
  readonly member: string;
  readonly number: number;
}

class Model {
  jobs: ModelJob[];
  #stored: ModelJob[];
  readonly #rig: ShareRig;
  readonly #isOrdered: boolean;
  readonly #retried = new Set<number>();
  #logStartOffset = 0;

  constructor(
    logged: readonly { key: number; dueMs: number }[],
    isOrderedByKey: boolean,
    resultRetentionMs: number,
  ) {
    const fresh = { attempts: 0, holder: undefined, lockedUntilMs: 0, isDone: false };
    // The model does not say where a delayed first delivery stands in the order of its key.
    this.jobs = logged.map(({ key, dueMs }, offset) => ({
      ...fresh,
      offset,
      dueMs,
      key: dueMs > 0 ? -1 : key,
    }));
    this.#stored = copyOf(this.jobs);
    this.#isOrdered = isOrderedByKey;
    this.#rig = new ShareRig(this.#stored, {
      isOrderedByKey,
      deliveryCountLimit: LIMIT,
      backoffMs: BACKOFF_MS,
    });
    this.#rig.resultRetentionMs = resultRetentionMs;
  }

  step({ type, member, number }: Step): void {
    const rig = this.#rig;
    const held = this.jobs.filter(({ holder }) => holder === member);
    if (type === 'take') this.#take(member, 1 + (number % 6));
    else if (type === 'wait') rig.nowMs += number;
    else if (type === 'failOver') this.#failOver();
    else if (type === 'lateWrite') this.#repeatWrite(number);
    else if (type === 'cancel') this.#cancel(number);
    else if (type === 'retry') this.#retry(number);
    else if (type === 'sweep') rig.sweep();
    else if (type === 'deleteRecords') {
      const offset = Math.min(this.#logStartOffset + (number % 5), this.jobs.length);
      if (offset > this.#logStartOffset) this.#deleteBelow(offset);
    } else if (type === 'leave') {
      rig.core.releaseAll(member, rig.now);
      held.forEach(abandon);
    } else if (type === 'store') {
      if (rig.core.jobs.pendingChangeCount > 0) this.#stored = copyOf(this.jobs);
      rig.store();
    } else if (type === 'foreign') {
      const offsets = [...held.map(({ offset }) => offset), number].sort((a, b) => a - b);
      expect(rig.acknowledge(member, offsets)).toBe(false);
    } else
      this.#acknowledge(
        member,
        held.filter((_, index) => (number >> index) % 2 === 0),
        type,
      );
    rig.core.tick(rig.now);
    this.jobs
      .filter((job) => job.holder !== undefined && job.lockedUntilMs <= rig.nowMs)
      .forEach(abandon);
    this.#compare();
    if (['store', 'sweep', 'retry', 'lateWrite'].includes(type)) this.#compareOutcomes();
  }

  #cancel(number: number): void {
    const job = this.jobs[number];
    if (job === undefined) return;
    expect(this.#rig.core.cancel(job.offset)).toBe(job.outcome === undefined);
    job.outcome ??= 'cancelled';
    job.isDone ||= job.holder === undefined;
  }

  #deleteBelow(offset: number): void {
    this.#logStartOffset = offset;
    this.#rig.core.onLogStartAdvanced(offset);
    for (const job of this.jobs.slice(0, offset)) {
      if (job.isDone || (job.holder ?? 'unknown') !== 'unknown') continue;
      Object.assign(job, { isDone: true, holder: undefined, outcome: job.outcome ?? 'deleted' });
    }
  }

  #retry(number: number): void {
    const failed = this.#stored.filter(({ outcome }) => outcome === 'failed');
    const offset = failed[number % failed.length]?.offset;
    if (offset === undefined) return;
    this.#retried.add(offset);
    const links = [{ ...ID, offset, copyOffset: 1_000 + offset }];
    this.#rig.call('linkCopies', { ...ID, links, isCommitted: true });
  }

  /** The coordinator must know how each job has ended whose end is stored, whatever has become of its error. */
  #compareOutcomes(): void {
    const ended = this.#stored.filter(({ isDone, offset }) => isDone && !this.#retried.has(offset));
    const states = this.#rig.states(ended.map(({ offset }) => offset));
    expect(states.join()).toBe(ended.map(({ outcome }) => outcome).join());
    for (const state of this.#rig.states([...this.#retried]))
      expect(['failed', 'forgotten']).toContain(state);
    const listed = ended.filter(({ outcome }) => outcome === 'failed' || outcome === 'deleted');
    const { offsets, total } = this.#rig.failures();
    expect([offsets.sort((a, b) => a - b), total]).toEqual([
      listed.map(({ offset }) => offset),
      listed.length,
    ]);
  }

  #take(member: string, wanted: number): void {
    const { nowMs } = this.#rig;
    const open = this.jobs.filter(({ isDone }) => !isDone);
    const isNext = (job: ModelJob): boolean =>
      !this.#isOrdered || job.key < 0 || open.find(({ key }) => key === job.key) === job;
    const free = open.filter(
      (job) => job.holder === undefined && job.dueMs <= nowMs && isNext(job),
    );
    const locks = RULES.locksMax - open.filter(({ holder }) => holder !== undefined).length;
    const offsets = this.#rig.take(member, wanted);
    const suspects = free.filter(({ isSuspect }) => isSuspect === true).length;
    const hasSuspect = open.some((job) => job.holder === member && job.isSuspect === true);
    const allowed = free.length - suspects + Math.min(suspects, hasSuspect ? 0 : 1);
    expect(offsets).toHaveLength(Math.min(wanted, locks, allowed));
    for (const offset of offsets) {
      const job = defined(
        free.find((each) => each.offset === offset),
        `a free job at ${offset}`,
      );
      Object.assign(job, {
        holder: member,
        attempts: job.attempts + 1,
        lockedUntilMs: nowMs + RULES.lockDurationMs,
      });
    }
  }

  #acknowledge(member: string, jobs: ModelJob[], type: (typeof ACTIONS)[number]): void {
    const rig = this.#rig;
    expect(
      rig.acknowledge(
        member,
        jobs.map(({ offset }) => offset),
        { type },
      ),
    ).toBe(true);
    for (const job of jobs) {
      if (type === 'giveBack') job.attempts--;
      if (type === 'release') job.dueMs = rig.nowMs + BACKOFF_MS;
      if (type === 'accept') job.outcome = 'done';
      if (type === 'reject') job.outcome ??= 'failed';
      if (type === 'renew') job.lockedUntilMs = rig.nowMs + RULES.lockDurationMs;
      else endAttempt(job);
    }
  }

  #failOver(): void {
    this.#rig.failOver();
    this.jobs = this.#stored.map((job) => ({ ...job, isSuspect: false }));
    const lockedUntilMs = this.#rig.nowMs + (this.#isOrdered ? RULES.lockDurationMs : 0);
    for (const job of this.jobs)
      if (job.holder !== undefined) Object.assign(job, { holder: 'unknown', lockedUntilMs });
    this.#deleteBelow(this.#logStartOffset);
  }

  #repeatWrite(number: number): void {
    const rig = this.#rig;
    const write = rig.writes[number % rig.writes.length];
    rig.restartCoordinator();
    try {
      if (write !== undefined) rig.call('write', write);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
    }
  }

  #compare(): void {
    const { core, nowMs } = this.#rig;
    const { length } = this.jobs;
    const expected = this.jobs.map(({ isDone, holder, dueMs, attempts }) => {
      const state = holder === undefined ? (dueMs > nowMs ? 'delayed' : 'waiting') : 'held';
      return isDone ? 'done 0' : `${state} ${attempts}`;
    });
    const found = this.jobs.map(({ offset }) => core.jobs.statusOf(offset, length));
    expect(found.map(({ state, deliveryCount }) => `${state} ${deliveryCount}`).join()).toBe(
      expected.join(),
    );
    const open = this.jobs.filter(({ isDone }) => !isDone);
    expect([core.jobs.startOffset, core.jobs.lag(length)]).toEqual([
      open[0]?.offset ?? length,
      open.length,
    ]);
  }
}

const copyOf = (jobs: readonly ModelJob[]): ModelJob[] => jobs.map((job) => ({ ...job }));

function abandon(job: ModelJob): void {
  if (job.holder !== 'unknown') job.isSuspect = true;
  endAttempt(job);
}

function endAttempt(job: ModelJob): void {
  if (job.holder === 'unknown') job.attempts--;
  job.holder = undefined;
  if (job.attempts >= LIMIT) job.outcome ??= 'failed';
  job.isDone = job.outcome !== undefined;
}

test('jobs behave as in the model, through failovers, compaction, deleted records and late writes', async () => {
  const job = fc.record({
    key: fc.integer({ min: -1, max: 4 }),
    dueMs: fc.constantFrom(0, 0, 0, 0, 40, 150),
  });
  const step = fc.record({
    type: fc.constantFrom(...ACTIONS, ...OTHERS),
    member: fc.constantFrom('a', 'b'),
    number: fc.nat(80),
  });
  const [jobs, steps] = [
    fc.array(job, { maxLength: 80, size: 'max' }),
    fc.array(step, { maxLength: 150, size: 'max' }),
  ];
  await fc.assert(
    fc.property(
      jobs,
      steps,
      fc.boolean(),
      fc.constantFrom(0, 50, 1_000),
      (logged, all, isOrdered, retentionMs) => {
        const model = new Model(logged, isOrdered, retentionMs);
        for (const each of all) model.step(each);
      },
    ),
    { seed: firstSeed(932), numRuns: 100 },
  );
});
