/**
 * Finds the edits that would mix two topologies in one result. A record in a repartition topic or
 * a store has passed the steps before it, and meets the steps after it later, perhaps in another
 * topology. Only the kinds and the order of steps can be compared, not the functions in them.
 */
import { createHash } from 'node:crypto';
import type { StoredTopologyStep, StoredTopology } from '@relevo/domain/stream-topology';

type Steps = readonly StoredTopologyStep[];
type Direction = 'before' | 'after';

export interface UnsafeRepartition {
  /** The repartition topic whose records must not pass from one topology to the other. */
  readonly topic: string;
  readonly what: string;
}

/** The kinds of stores from which values come out as they went in, so that a step can stand on either side. */
const KEEPS_VALUES = /^(table|reduce|(join|leftJoin|outerJoin), )/;
const CHANGES_VALUES = new Set(['map', 'mapAsync', 'flatMap']);
/** The steps that change no record. */
const NEUTRAL = new Set(['peek', 'storedAs']);

/** Lists the repartition topics whose records would give the results of neither topology. */
export function unsafeRepartitions(old: Steps, next: Steps): UnsafeRepartition[] {
  return next.flatMap(({ label, writes: topic }, at) => {
    const oldAt = old.findIndex((step) => step.label === label && step.writes === topic);
    if (label !== 'repartition' || topic === undefined || oldAt < 0) return [];
    const [was, is] = [new StepPosition(old, oldAt), new StepPosition(next, at)];
    const moved =
      movedSteps(was, is, (place) => place.steps('before'))[0] ??
      movedSteps(was, is, (place) => place.unreachableOutputsAndStores())[0];
    if (moved !== undefined) return { topic, what: `${moved} has moved across "${topic}"` };
    const isMixed =
      was.hash('before') !== is.hash('before') && was.hash('after') !== is.hash('after');
    return isMixed ? { topic, what: `steps have changed both before and after "${topic}"` } : [];
  });
}

/** Returns a message for each store whose values would pass a step twice, or never. */
export function unsafeStoreChanges(stored: StoredTopology, next: StoredTopology): string[] {
  return next.steps.flatMap(({ label, store }, at) => {
    const oldAt = stored.steps.findIndex((step) => step.store === store);
    if (store === undefined || oldAt < 0 || !KEEPS_VALUES.test(label)) return [];
    const [moved] = movedSteps(
      new StepPosition(stored.steps, oldAt),
      new StepPosition(next.steps, at),
      (place) => place.steps('before').filter((step) => CHANGES_VALUES.has(step.label)),
    );
    if (moved === undefined) return [];
    return `${moved} has moved across the store "${store}", whose values would pass it twice or never: undo that, or start the store empty under a new name, with retired: ['${store}']. If you have removed one step and added another, deploy these changes one after the other`;
  });
}

/** Names the steps that have become more frequent after a place and rarer on its other side, or the reverse. */
function movedSteps(
  was: StepPosition,
  is: StepPosition,
  otherSide: (place: StepPosition) => Steps,
): string[] {
  const [oldOther, newOther] = [otherSide(was), otherSide(is)];
  const [oldAfter, newAfter] = [was.steps('after'), is.steps('after')];
  return [...oldOther, ...newOther].map(nameOf).filter((name) => {
    const count = (steps: Steps): number => steps.filter((step) => nameOf(step) === name).length;
    return (count(newOther) - count(oldOther)) * (count(newAfter) - count(oldAfter)) < 0;
  });
}

function nameOf({ label, reads, writes, store }: StoredTopologyStep): string {
  if (store !== undefined) return `the step "${store}"`;
  const topic = reads ?? writes;
  return topic === undefined ? `a step "${label}"` : `a step "${label} ${topic}"`;
}

/** One step of a topology, from which the other steps lie before, after or beside. */
class StepPosition {
  readonly #steps: Steps;
  readonly #at: number;
  /** The neighbours of each step. The writer of a repartition topic is a neighbour of its reader. */
  readonly #links: Record<Direction, readonly (readonly number[])[]>;

  constructor(steps: Steps, at: number) {
    const before = steps.map(({ inputs, reads }, index) => {
      const writer = steps.findIndex(
        ({ label, writes }) => label === 'repartition' && writes === reads,
      );
      return writer >= 0 && writer < index ? [writer] : inputs;
    });
    const after = steps.map((_, index) =>
      before.flatMap((parents, child) => (parents.includes(index) ? child : [])),
    );
    this.#steps = steps;
    this.#at = at;
    this.#links = { before, after };
  }

  steps(direction: Direction): Steps {
    const found = new Set(this.#links[direction][this.#at]);
    for (const index of found)
      for (const next of this.#links[direction][index] ?? []) found.add(next);
    return this.#steps.filter((_, index) => found.has(index));
  }

  /** The outputs and stores that records do not reach from here. */
  unreachableOutputsAndStores(): Steps {
    const after = this.steps('after');
    return this.#steps.filter(
      (step) => (step.label === 'write' || step.store !== undefined) && !after.includes(step),
    );
  }

  /** A hash of all paths in one direction. Steps that change no record, and repartition topics, are left out. */
  hash(direction: Direction): string {
    const hashes = new Map<number, string>();
    const beyond = (index: number): string =>
      (this.#links[direction][index] ?? []).map(from).filter(Boolean).sort().join();
    const from = (index: number): string => {
      const step = this.#steps[index];
      if (step === undefined || this.#isNeutral(step, index)) return beyond(index);
      const hash =
        hashes.get(index) ??
        createHash('sha256')
          .update(`${nameOf(step)}(${beyond(index)})`)
          .digest('base64url');
      hashes.set(index, hash);
      return hash;
    };
    return beyond(this.#at);
  }

  #isNeutral({ label, reads }: StoredTopologyStep, index: number): boolean {
    const isRepartitioned = reads !== undefined && this.#links.before[index]?.length === 1;
    return NEUTRAL.has(label) || label === 'repartition' || isRepartitioned;
  }
}
