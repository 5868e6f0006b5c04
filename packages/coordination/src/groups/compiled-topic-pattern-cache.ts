/**
 * Topic patterns in RE2 syntax. RE2 takes linear time, so no pattern can hang the broker, and long
 * lists of topics are searched in slices, so that heartbeats are answered meanwhile.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { RE2JS } from 're2js';
import { estimateRegexProgramSize } from './pattern-size.ts';
import type { TopicCatalog } from './topic-catalog.ts';

const PATTERN_MAX = 10_000;
/** The most instructions that a topic pattern may compile to. */
const PATTERN_SIZE_MAX = 10_000;
/**
 * How much pattern matching is done without a break: at worst about 50 ms. A step is one regex
 * instruction applied to one character of a topic name.
 */
export const REGEX_STEPS_PER_SLICE = 1_000_000;
/** The fixed cost of matching one topic name, whatever its length. */
const STEPS_PER_NAME = 500;
/** The size limit of the cache of compiled topic patterns, roughly in regex instructions. */
const KEPT_SIZE_MAX = 50_000;
const KEPT_SIZE_MIN = 50;

/** Estimates the worst-case cost of matching a topic name against a regex with this many instructions. */
export const regexMatchCost = (instructions: number, name: string): number =>
  STEPS_PER_NAME + instructions * name.length;

export class CompiledTopicPatternCache {
  readonly #compiled = new Map<string, { readonly compiled: RE2JS; readonly size: number }>();
  #keptSize = 0;

  /** Compiles a stored pattern. Returns undefined if it is invalid, as when another Relevo version stored it. */
  find(pattern: string): RE2JS | undefined {
    try {
      return this.compile(pattern);
    } catch (error) {
      if (error instanceof ApiError) return undefined;
      throw error;
    }
  }

  /** Compiles and caches a pattern. Throws INVALID_REGULAR_EXPRESSION if it is invalid or too large. */
  compile(pattern: string): RE2JS {
    const known = this.#compiled.get(pattern);
    if (known !== undefined) return known.compiled;
    if (pattern.length > PATTERN_MAX) {
      throw new ApiError(
        'INVALID_REGULAR_EXPRESSION',
        `the topic pattern has ${pattern.length} characters; up to ${PATTERN_MAX} are allowed`,
      );
    }
    const size = estimateRegexProgramSize(pattern);
    checkSize(pattern, size);
    const compiled = compile(pattern);
    // The real size is checked too, because the estimate may not hold for other re2js versions.
    checkSize(pattern, compiled.programSize());
    this.#keep(pattern, compiled, Math.max(size, pattern.length, KEPT_SIZE_MIN));
    return compiled;
  }

  #keep(pattern: string, compiled: RE2JS, size: number): void {
    this.#compiled.set(pattern, { compiled, size });
    this.#keptSize += size;
    for (const [oldest, kept] of this.#compiled) {
      if (this.#keptSize <= KEPT_SIZE_MAX) return;
      this.#compiled.delete(oldest);
      this.#keptSize -= kept.size;
    }
  }
}

function checkSize(pattern: string, size: number): void {
  if (size <= PATTERN_SIZE_MAX) return;
  throw new ApiError(
    'INVALID_REGULAR_EXPRESSION',
    `the topic pattern "${pattern.slice(0, 100)}" is too complex: use fewer repetitions, smaller repeat counts, or smaller character classes`,
  );
}

function compile(pattern: string): RE2JS {
  try {
    return RE2JS.compile(pattern);
  } catch (error) {
    throw new ApiError(
      'INVALID_REGULAR_EXPRESSION',
      `"${pattern}" is not a regular expression in RE2 syntax: ${errorMessageOf(error)}`,
      { cause: error },
    );
  }
}

export class TopicPatternSearch {
  readonly groupId: string;
  readonly pattern: string;
  /** The names of the topics that match the pattern. It is final once `isComplete` is true. */
  readonly found: Set<string>;
  readonly #compiled: RE2JS;
  readonly #instructions: number;
  readonly #names: string[] = [];
  #next = 0;

  /** `found` has the topic names that an earlier search for this pattern has matched. */
  constructor(groupId: string, pattern: string, compiled: RE2JS, found: Iterable<string> = []) {
    this.groupId = groupId;
    this.pattern = pattern;
    this.#compiled = compiled;
    this.#instructions = compiled.programSize();
    this.found = new Set(found);
  }

  /** Queues the names of created or deleted topics to be checked. */
  add(names: Iterable<string>): void {
    for (const name of names) this.#names.push(name);
  }

  get isComplete(): boolean {
    return this.#next >= this.#names.length;
  }

  /** Matches queued topic names against the pattern, within a work budget of `steps`. Returns the unused budget. */
  run(steps: number, topics: TopicCatalog): number {
    let left = steps;
    while (!this.isComplete && left > 0) {
      const name = this.#names[this.#next++] ?? '';
      left -= regexMatchCost(this.#instructions, name);
      // Use `matcher()`: matching directly makes re2js cache an automaton of up to 8 MiB per
      // pattern.
      const matches = topics.find(name) !== undefined && this.#compiled.matcher(name).matches();
      if (matches) this.found.add(name);
      else this.found.delete(name);
    }
    return left;
  }
}
