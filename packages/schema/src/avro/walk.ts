import { SCHEMA_NESTING_DEPTH_MAX } from '../limits.ts';
import { PayloadError } from '../schema.ts';

/** The work budget of one call on a broker. A step stands for about 40 ns. */
export const AVRO_WORK_STEPS_MAX = 5_000_000;
export const AVRO_JSON_VALUES_MAX = 150_000;

/** The base class for traversing an Avro value. It tracks the field path for errors, and limits the work done. */
export class AvroTraversal {
  /** The field names and indexes that lead to the current value. Only the first `depth` entries are valid. */
  protected readonly path: (string | number)[] = [];
  protected depth = 0;
  stepsLeft: number;

  constructor(steps: number) {
    this.stepsLeft = steps;
  }

  protected spend(steps: number): void {
    if ((this.stepsLeft -= steps) < 0) this.fail('the value is too large or too complex');
  }

  protected enter(key: string | number): void {
    if (this.depth >= SCHEMA_NESTING_DEPTH_MAX)
      this.fail(`the nesting is deeper than ${SCHEMA_NESTING_DEPTH_MAX} levels`);
    this.path[this.depth++] = key;
  }

  protected fail(message: string): never {
    let path = '';
    for (const key of this.path.slice(0, this.depth))
      path += typeof key === 'number' ? `[${key}]` : path === '' ? key : `.${key}`;
    throw new PayloadError({ path, message });
  }
}
