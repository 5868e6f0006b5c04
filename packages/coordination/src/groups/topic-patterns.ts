/**
 * Topic patterns in RE2 syntax. RE2 takes linear time, so no pattern can hang the broker, and long
 * lists of topics are searched in slices, so that heartbeats are answered meanwhile.
 */
import { ApiError, messageOf } from '@relevo/base/errors';
import { RE2JS } from 're2js';
import { patternSize } from './pattern-size.ts';
import type { TopicCatalog } from './topic-catalog.ts';

/** In characters. */
const PATTERN_MAX = 10_000;
/** In instructions of the compiled pattern. */
const PATTERN_SIZE_MAX = 10_000;
/**
 * The work of one slice: instructions for each character of a topic's name. In the worst case it
 * takes 50 ms.
 */
export const STEPS_PER_SLICE = 4_000_000;
/** What a match costs in any case. */
const STEPS_PER_NAME = 500;
/** Compiled patterns that are kept. */
const COMPILED_MAX = 1000;

export class TopicPatterns {
  readonly #compiled = new Map<string, RE2JS>();

  /** For patterns in the log. Undefined: another version accepted it, but this one does not. */
  find(pattern: string): RE2JS | undefined {
    try {
      return this.compile(pattern);
    } catch (error) {
      if (error instanceof ApiError) return undefined;
      throw error;
    }
  }

  /** Throws INVALID_REGULAR_EXPRESSION. */
  compile(pattern: string): RE2JS {
    const known = this.#compiled.get(pattern);
    if (known !== undefined) return known;
    if (pattern.length > PATTERN_MAX) {
      throw new ApiError(
        'INVALID_REGULAR_EXPRESSION',
        `the topic pattern has ${pattern.length} characters; up to ${PATTERN_MAX} are allowed`,
      );
    }
    if (patternSize(pattern) > PATTERN_SIZE_MAX) {
      throw new ApiError(
        'INVALID_REGULAR_EXPRESSION',
        `the topic pattern "${pattern.slice(0, 100)}" is too complex: use fewer repetitions, or smaller repeat counts`,
      );
    }
    const compiled = compile(pattern);
    const [oldest] = this.#compiled.keys();
    if (oldest !== undefined && this.#compiled.size >= COMPILED_MAX) this.#compiled.delete(oldest);
    this.#compiled.set(pattern, compiled);
    return compiled;
  }
}

function compile(pattern: string): RE2JS {
  try {
    return RE2JS.compile(pattern);
  } catch (error) {
    throw new ApiError(
      'INVALID_REGULAR_EXPRESSION',
      `"${pattern}" is not a regular expression in RE2 syntax: ${messageOf(error)}`,
      { cause: error },
    );
  }
}

/** Finds the topics that match a pattern. */
export class PatternSearch {
  readonly groupId: string;
  readonly pattern: string;
  /** The result, once the search is complete. */
  readonly found: Set<string>;
  readonly #compiled: RE2JS;
  readonly #instructions: number;
  readonly #names: string[] = [];
  #next = 0;

  /** `found`: the topics that matched until now. */
  constructor(groupId: string, pattern: string, compiled: RE2JS, found: Iterable<string> = []) {
    this.groupId = groupId;
    this.pattern = pattern;
    this.#compiled = compiled;
    this.#instructions = compiled.matcher('').numberOfInstructions;
    this.found = new Set(found);
  }

  /** Topics that are new, or were deleted. */
  add(names: Iterable<string>): void {
    for (const name of names) this.#names.push(name);
  }

  get isComplete(): boolean {
    return this.#next >= this.#names.length;
  }

  /** Checks names until `steps` are used up, at least one. Returns how many are left. */
  run(steps: number, topics: TopicCatalog): number {
    let left = steps;
    while (!this.isComplete && left > 0) {
      const name = this.#names[this.#next++] ?? '';
      left -= STEPS_PER_NAME + this.#instructions * name.length;
      const matches = topics.find(name) !== undefined && this.#compiled.matches(name);
      if (matches) this.found.add(name);
      else this.found.delete(name);
    }
    return left;
  }
}
