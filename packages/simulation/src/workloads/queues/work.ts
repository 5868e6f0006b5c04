/** The random behaviour of simulated queue workers, including mistakes such as forgetting a job. */
import { sleepAsActor } from '../workload-context.ts';
import type {
  Acknowledgement,
  AcknowledgementAction,
  WorkerDecision,
  AcknowledgementOutcome,
  ReceivedJob,
} from './queue-history.ts';
import type { QueueActor } from './queue-context.ts';

/** Maps the error codes that an acknowledgement may get to its outcome. Any other code fails the run. */
const OUTCOMES: Readonly<Record<string, AcknowledgementOutcome>> = {
  NONE: 'confirmed',
  REQUEST_TIMED_OUT: 'unknown',
  INVALID_RECORD_STATE: 'refused',
  INVALID_SHARE_SESSION_EPOCH: 'refused',
  LEADER_NOT_AVAILABLE: 'refused',
  NOT_LEADER_OR_FOLLOWER: 'refused',
  SHARE_SESSION_NOT_FOUND: 'refused',
};

export function ackOutcomeOfCode(code: string): AcknowledgementOutcome {
  const outcome = OUTCOMES[code];
  if (outcome === undefined) throw new Error(`an acknowledgement was answered with ${code}`);
  return outcome;
}

/** No worker accepts a job whose value starts with this, so it uses up its attempts. */
export const POISON_JOB_VALUE_PREFIX = 'poison';

export interface HeldJob extends ReceivedJob {
  /**
   * The optional features of the worker's protocol. `details` is releasing with a delay and
   * accepting with a result.
   */
  readonly can: readonly ('renew' | 'giveBack' | 'details')[];
  readonly send: (decision: WorkerDecision) => Promise<AcknowledgementOutcome>;
}

export async function simulateWorkOnJob(actor: QueueActor, held: HeldJob): Promise<void> {
  const { prng, stage } = actor;
  const { lockMs } = stage.rules;
  const send = async (decision: WorkerDecision): Promise<void> => {
    const answered = addJobAcknowledgementToHistory(actor, held.job, decision);
    answered(await held.send(decision));
  };
  const sometimes = (what: string, chance: number): boolean => {
    const does = stage.phase !== 'ending' && prng.chance(chance);
    if (does) stage.count(`a worker ${what}`);
    return does;
  };
  stage.history.received.push(held);
  if (sometimes('forgets a job', 0.04)) return;
  if (held.can.includes('renew') && sometimes('needs a second lock', 0.08)) {
    await sleepAsActor(actor, 0.6 * lockMs);
    await send({ action: 'renew' });
    await sleepAsActor(actor, 0.6 * lockMs);
  } else if (sometimes('is late', 0.08)) await sleepAsActor(actor, prng.between(0.9, 1.3) * lockMs);
  else await sleepAsActor(actor, prng.pick([0, 0, 10, 50]));
  await send(drawWorkerDecision(actor, held));
  if (sometimes('acknowledges twice', 0.15)) await send(drawWorkerDecision(actor, held));
}

export function drawWorkerDecision(
  { prng, stage }: QueueActor,
  { value, can }: Pick<HeldJob, 'value' | 'can'>,
): WorkerDecision {
  const isEnding = stage.phase === 'ending';
  let action: AcknowledgementAction = 'accept';
  if (value.startsWith(POISON_JOB_VALUE_PREFIX)) action = 'release';
  else if (!isEnding && prng.chance(0.3))
    action = prng.pick<AcknowledgementAction>([
      'release',
      'reject',
      can.includes('giveBack') ? 'giveBack' : 'release',
    ]);
  if (!can.includes('details') || isEnding || prng.chance(0.5)) return { action };
  if (action === 'release') return { action, delayMs: prng.pick([0, 200, 800]) };
  return action === 'accept'
    ? { action, result: `result ${stage.history.acknowledgements.length}` }
    : { action };
}

/** Adds an acknowledgement to the history. Its outcome is unknown until the returned function is called. */
export function addJobAcknowledgementToHistory(
  { stage, name }: QueueActor,
  job: string,
  decision: WorkerDecision,
): (outcome: AcknowledgementOutcome) => void {
  const { world, history } = stage;
  const sent: Acknowledgement = {
    ...decision,
    job,
    holder: name,
    atMs: world.nowMs,
    outcome: 'unknown',
    answeredMs: Infinity,
  };
  history.acknowledgements.push(sent);
  return (outcome) => {
    sent.outcome = outcome;
    sent.answeredMs = world.nowMs;
    stage.count(`${name}: ${decision.action} ${outcome}`);
  };
}
