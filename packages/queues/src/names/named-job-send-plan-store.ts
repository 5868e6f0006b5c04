/** Keeps the plan of one attempt of a keyed send under the job's name, and cancels the job that it replaces. */
import { ApiError } from '@relevo/base/errors';
import type { ReplacedJobState } from '@relevo/domain/record-ids';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import type { IdempotentSendPlan, SendPlanStore } from '@relevo/services/relay/idempotent-sends';
import type { QueueAdmin } from '../services/queue-admin.ts';
import { nextJobNameGeneration } from './job-name.ts';
import type { JobNameEntry, NamedJobSendIdentity, NamedSendStep } from './job-name.ts';
import { COMPETING_SEND_ID_HEADER, hasSameSendPlan } from './job-name-store.ts';
import type { JobNameKey, JobNameStore } from './job-name-store.ts';

export interface JobReplacementOutcome {
  readonly replaced?: ReplacedJobState;
}

export interface NamedJobSendPlanStoreDeps {
  readonly names: JobNameStore;
  readonly queues: QueueAdmin;
}

/** What a send has found under its name, and has decided to do. */
export interface NamedSendDecision {
  readonly at: JobNameKey;
  readonly seen: JobNameEntry | undefined;
  readonly step: NamedSendStep;
}

export class NamedJobSendPlanStore implements SendPlanStore {
  /** Whether the name has changed against this attempt, so that the send must decide again. */
  isSuperseded = false;
  replacement: JobReplacementOutcome = {};
  readonly #deps: NamedJobSendPlanStoreDeps;
  readonly #decided: NamedSendDecision;
  readonly #send: NamedJobSendIdentity;
  /** The generation that this attempt carries out. */
  #claimed: JobNameEntry | undefined;

  constructor(
    decided: NamedSendDecision,
    send: NamedJobSendIdentity,
    deps: NamedJobSendPlanStoreDeps,
  ) {
    this.#decided = decided;
    this.#send = send;
    this.#deps = deps;
  }

  async get(): Promise<string> {
    const { seen, step } = this.#decided;
    return step === 'resume' && seen?.plan.sendId === this.#send.sendId
      ? JSON.stringify(seen.plan)
      : '';
  }

  /** A keyed send calls this to store its plan, and again when its write has succeeded or failed. */
  async swap({ value }: { readonly value: string }): Promise<string> {
    // The cast is safe, because the value comes from `IdempotentSends`.
    const plan = JSON.parse(value) as IdempotentSendPlan;
    const [{ names }, { at }, claimed] = [this.#deps, this.#decided, this.#claimed];
    if (claimed === undefined) return JSON.stringify(await this.#claim(plan));
    if (plan.written === undefined) {
      const name = await names.get(at);
      this.isSuperseded =
        !name || name.plan.written !== undefined || !hasSameSendPlan(name, claimed);
    } else {
      const name = await names.finish(at, claimed, plan.written);
      // Another attempt of this send may have made a later generation, which is not this record.
      const writer =
        name?.sendIds[name.sendIds.length - 1 - (name.generation - claimed.generation)];
      this.isSuperseded = writer !== this.#send.sendId;
    }
    return value;
  }

  async #claim(wanted: IdempotentSendPlan): Promise<IdempotentSendPlan> {
    const { sendId, replaceIn } = this.#send;
    const name = await this.#store(wanted);
    const plan = name && this.#planIn(name, wanted);
    if (name === undefined || plan === undefined) {
      this.isSuperseded = true;
      // The keyed send gives up on a plan for other content, and keeps its producer id for later.
      return { ...wanted, id: -1, digest: '' };
    }
    this.#claimed = name;
    const replacement = await this.#cancelPrevious(name);
    this.isSuperseded = plan.written !== undefined && name.sendIds.at(-1) !== sendId;
    if (replaceIn !== '') this.replacement = replacement;
    return plan;
  }

  async #store(wanted: IdempotentSendPlan): Promise<JobNameEntry | undefined> {
    const { at, seen, step } = this.#decided;
    const { names } = this.#deps;
    if (step === 'begin')
      return names.swap(at, seen, nextJobNameGeneration(at.topic, seen, this.#send, wanted));
    if (step !== 'contest' || seen === undefined || seen.isContested) return seen;
    return names.swap(at, seen, { ...seen, isContested: true });
  }

  /** Returns the plan that this attempt may carry out, if any. */
  #planIn(name: JobNameEntry, wanted: IdempotentSendPlan): IdempotentSendPlan | undefined {
    const { seen, step } = this.#decided;
    const { sendId, replaceIn } = this.#send;
    const { plan } = name;
    const isOwn = name.sendIds.at(-1) === sendId;
    if (isOwn && plan.sendId === sendId) return plan;
    if (isOwn || (step === 'contest' && seen && name.isContested && hasSameSendPlan(name, seen))) {
      const { id, epoch, written, details: { partition } = {} } = plan;
      const mark = [COMPETING_SEND_ID_HEADER, String(sendId)] as const;
      const headers = [...(wanted.details?.headers ?? []), mark];
      const details = { ...wanted.details, partition, headers };
      return { ...wanted, id, epoch, details, ...(written && { written }) };
    }
    // An equal send was a moment earlier. Write its record too, so that later ones cannot overtake it.
    return replaceIn === '' && plan.digest === wanted.digest && !name.isContested
      ? plan
      : undefined;
  }

  /** The sender of the plan had the right to cancel, so whoever finishes the plan needs none. */
  async #cancelPrevious({
    previous,
    replaceIn: group,
  }: JobNameEntry): Promise<JobReplacementOutcome> {
    if (previous === undefined || group === undefined) return {};
    const { queues } = this.#deps;
    const { partition, offset } = previous;
    const job = { group, topic: this.#decided.at.topic.name, partition, offset };
    try {
      const { outcome } = await queues.cancel(INTERNAL_CALLER, job);
      if (outcome === 'finished') return { replaced: outcome };
      // An earlier attempt may have stopped the job, or it may have waited for a retry.
      const hasStarted =
        outcome === 'running' || (await queues.job(INTERNAL_CALLER, job)).deliveryCount > 0;
      return { replaced: hasStarted ? 'started' : 'waiting' };
    } catch (error) {
      // An unclean election has lost the previous job, or its queue was deleted meanwhile.
      const code = error instanceof ApiError && error.code;
      if (code === 'OFFSET_OUT_OF_RANGE' || code === 'RESOURCE_NOT_FOUND') return {};
      throw error;
    }
  }
}
