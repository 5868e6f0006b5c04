/** The default work budget. One step takes about as long as the check of one keyword. */
const STEPS_MAX = 4_000_000;
/** How deeply subschemas may be applied within each other. The call stack has room for this many. */
const NESTING_MAX = 1000;

export class BudgetError extends Error {
  override readonly name = 'BudgetError';
}

/** Ends a piece of work that takes too long. It counts steps, so it needs no clock. */
export class Budget {
  spent = 0;
  #nesting = 0;
  readonly #stepsMax: number;

  constructor(stepsMax: number = STEPS_MAX) {
    this.#stepsMax = stepsMax;
  }

  spend(steps: number): void {
    this.spent += steps;
    if (this.spent > this.#stepsMax)
      throw new BudgetError(`it takes more than ${this.#stepsMax} steps`);
  }

  enter(levels: number): void {
    this.#nesting += levels;
    if (this.#nesting > NESTING_MAX) throw new BudgetError('the subschemas are nested too deeply');
  }

  leave(levels: number): void {
    this.#nesting -= levels;
  }
}
