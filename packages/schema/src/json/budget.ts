/** The default limit on the work of one operation, in steps. Checking one JSON Schema keyword is about one step. */
const STEPS_MAX = 4_000_000;
/** The maximum depth of recursion into subschemas. It prevents a stack overflow. */
const NESTING_MAX = 1000;

export class SchemaWorkBudgetError extends Error {
  override readonly name = 'BudgetError';
}

/** Counts the work of a schema operation, such as a validation, and throws a `SchemaWorkBudgetError` at the limit. */
export class SchemaWorkBudget {
  spent = 0;
  #nesting = 0;
  readonly #stepsMax: number;

  constructor(stepsMax: number = STEPS_MAX) {
    this.#stepsMax = stepsMax;
  }

  spend(steps: number): void {
    this.spent += steps;
    if (this.spent > this.#stepsMax)
      throw new SchemaWorkBudgetError(`it takes more than ${this.#stepsMax} steps`);
  }

  enter(levels: number): void {
    this.#nesting += levels;
    if (this.#nesting > NESTING_MAX)
      throw new SchemaWorkBudgetError('the subschemas are nested too deeply');
  }

  leave(levels: number): void {
    this.#nesting -= levels;
  }
}
