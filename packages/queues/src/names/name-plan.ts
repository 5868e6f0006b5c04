/** Keeps the plan of one attempt of a keyed send under the job's name, and cancels the job that it replaces. */
import { ApiError } from '@relevo/base/errors';
import type { ReplacedState } from '@relevo/domain/record-ids';
import { CLUSTER } from '@relevo/services/core/access';
import type { Plan, PlanStore } from '@relevo/services/relay/keyed-sends';
import type { QueueAdmin } from '../services/queue-admin.ts';
import { nextGeneration } from './job-name.ts';
import type { JobName, NameSender, Step } from './job-name.ts';
import { CONTENDER_HEADER, isSamePlan } from './name-store.ts';
import type { NameKey, NameStore } from './name-store.ts';

export interface Replacement {
  readonly replaced?: ReplacedState;
  readonly warning?: string | undefined;
}

export interface NamePlanDeps {
  readonly names: NameStore;
  readonly queues: QueueAdmin;
}

/** What a send has found under its name, and has decided to do. */
export interface Decided {
  readonly at: NameKey;
  readonly seen: JobName | undefined;
  readonly step: Step;
}

export class NamePlan implements PlanStore {
  /** Whether the name has changed against this attempt, so that the send must decide again. */
  isOvertaken = false;
  replacement: Replacement = {};
  readonly #deps: NamePlanDeps;
  readonly #decided: Decided;
  readonly #send: NameSender;
  /** The generation that this attempt carries out. */
  #claimed: JobName | undefined;

  constructor(decided: Decided, send: NameSender, deps: NamePlanDeps) {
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
    // The cast is safe, because the value comes from `KeyedSends`.
    const plan = JSON.parse(value) as Plan;
    const [{ names }, { at }, claimed] = [this.#deps, this.#decided, this.#claimed];
    if (claimed === undefined) return JSON.stringify(await this.#claim(plan));
    if (plan.written === undefined) {
      const name = await names.get(at);
      this.isOvertaken = !name || name.plan.written !== undefined || !isSamePlan(name, claimed);
    } else {
      const name = await names.finish(at, claimed, plan.written);
      // Another attempt of this send may have made a later generation, which is not this record.
      const writer =
        name?.sendIds[name.sendIds.length - 1 - (name.generation - claimed.generation)];
      this.isOvertaken = writer !== this.#send.sendId;
    }
    return value;
  }

  async #claim(wanted: Plan): Promise<Plan> {
    const { sendId, replaceIn } = this.#send;
    const name = await this.#store(wanted);
    const plan = name && this.#planIn(name, wanted);
    if (name === undefined || plan === undefined) {
      this.isOvertaken = true;
      // The keyed send gives up on a plan for other content, and keeps its producer id for later.
      return { ...wanted, id: -1, digest: '' };
    }
    this.#claimed = name;
    const replacement = await this.#cancelPrevious(name);
    this.isOvertaken = plan.written !== undefined && name.sendIds.at(-1) !== sendId;
    if (replaceIn !== '') this.replacement = replacement;
    return plan;
  }

  async #store(wanted: Plan): Promise<JobName | undefined> {
    const { at, seen, step } = this.#decided;
    const { names } = this.#deps;
    if (step === 'begin')
      return names.swap(at, seen, nextGeneration(at.topic, seen, this.#send, wanted));
    if (step !== 'contest' || seen === undefined || seen.isContested) return seen;
    return names.swap(at, seen, { ...seen, isContested: true });
  }

  /** Returns the plan that this attempt may carry out, if any. */
  #planIn(name: JobName, wanted: Plan): Plan | undefined {
    const { seen, step } = this.#decided;
    const { sendId, replaceIn } = this.#send;
    const { plan } = name;
    const isOwn = name.sendIds.at(-1) === sendId;
    if (isOwn && plan.sendId === sendId) return plan;
    if (isOwn || (step === 'contest' && seen && name.isContested && isSamePlan(name, seen))) {
      const { id, epoch, written, details: { partition } = {} } = plan;
      const mark = [CONTENDER_HEADER, String(sendId)] as const;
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
  async #cancelPrevious({ previous, replaceIn: group }: JobName): Promise<Replacement> {
    if (previous === undefined || group === undefined) return {};
    const { queues } = this.#deps;
    const { partition, offset } = previous;
    const job = { group, topic: this.#decided.at.topic.name, partition, offset };
    try {
      const { outcome, warning } = await queues.cancel(CLUSTER, job);
      if (outcome === 'finished') return { replaced: outcome, warning };
      // An earlier attempt may have stopped the job, or it may have waited for a retry.
      const hasStarted =
        outcome === 'running' || (await queues.job(CLUSTER, job)).deliveryCount > 0;
      return { replaced: hasStarted ? 'started' : 'waiting', warning };
    } catch (error) {
      // An unclean election has lost the previous job.
      if (error instanceof ApiError && error.code === 'OFFSET_OUT_OF_RANGE') return {};
      throw error;
    }
  }
}
