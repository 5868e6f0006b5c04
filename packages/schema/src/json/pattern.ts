/**
 * ECMAScript's regular expressions without backtracking. A pattern becomes a Thompson automaton. The
 * sets of its instructions that a text reaches are cached as the states of a DFA, so that a character
 * usually costs one look-up. A look-around is an automaton of its own. All work is counted.
 */
import { RegExpParser, RegExpSyntaxError } from '@eslint-community/regexpp';
import type { AST } from '@eslint-community/regexpp';
import { defined } from '@relevo/base/assert';
import { SCHEMA_NESTING_DEPTH_MAX } from '../limits.ts';
import type { SchemaWorkBudget } from './budget.ts';
import type { JsonSchemaPatternMatcher } from './node.ts';

const PATTERN_LENGTH_MAX = 10_000;
/** The size limit of the global cache of compiled regexes. Even a short regex can take a lot of memory. */
const CACHE_BYTES_MAX = 32 * 1024 * 1024;
const cache = new Map<string, Automaton>();
let cacheBytes = 0;

/** Throws a `SyntaxError` if the pattern is invalid or not supported. */
export function compileJsonSchemaPattern(
  source: string,
  parsing: SchemaWorkBudget,
): JsonSchemaPatternMatcher {
  // A cached regex uses up as much of the work limit as compiling it would. Otherwise a schema
  // could be accepted or rejected depending on what is in the cache.
  const cached = cache.get(source);
  if (cached === undefined) build(source, parsing);
  else parsing.spend(cached.buildSteps);
  return (text, budget) => (cache.get(source) ?? build(source, budget)).matches(text, 0, budget);
}

function build(source: string, budget: SchemaWorkBudget): Automaton {
  if (source.length > PATTERN_LENGTH_MAX)
    throw new SyntaxError(`it is longer than ${PATTERN_LENGTH_MAX} characters`);
  const before = budget.spent;
  budget.spend(200 + source.length * 20);
  const { tree, unicode } = parse(source, true);
  const automaton = new Automaton(tree, unicode, 0, budget);
  automaton.buildSteps = budget.spent - before;
  allocate(source.length * 200);
  cache.set(source, automaton);
  return automaton;
}

function parse(source: string, unicode: boolean): { tree: AST.Pattern; unicode: boolean } {
  try {
    const parser = new RegExpParser({ ecmaVersion: 2024 });
    return { tree: parser.parsePattern(source, 0, source.length, { unicode }), unicode };
  } catch (error) {
    if (error instanceof RangeError) throw new SyntaxError('its groups are nested too deeply');
    if (!(error instanceof RegExpSyntaxError)) throw error;
    // Retry without the `u` flag, which forbids common escapes such as `\_`.
    if (unicode) return parse(source, false);
    throw new SyntaxError(`${error.message.split(': ').at(-1)} at character ${error.index}`);
  }
}

function allocate(bytes: number): void {
  cacheBytes += bytes;
  if (cacheBytes <= CACHE_BYTES_MAX) return;
  cache.clear();
  cacheBytes = 0;
}

type CharacterTest = (code: number) => boolean;
type Assertion = (text: string, at: number, budget: SchemaWorkBudget) => boolean;

/** A node of a regex's NFA. It consumes a character, tests an assertion such as `^`, or just branches. */
interface Instruction {
  readonly id: number;
  readonly next: Instruction[];
  readonly reads: CharacterTest | undefined;
  readonly asserts: Assertion | undefined;
  readonly steps: number;
}

interface State {
  readonly instructions: readonly Instruction[];
  /** The next DFA state for each non-ASCII character, indexed by its code minus `ASCII_SIZE`. */
  readonly next: (number | undefined)[];
}

/** The DFA's start state. No transition leads to it, so 0 in the transition table means "not computed yet". */
const START = 0;
const MATCH = -1;
const NO_MATCH = -2;

const END = -1;
const ASCII_SIZE = 128;
const EMPTY_TABLE = new Int32Array(0);
/** Returns the index in the DFA's flat transition table for a state and an ASCII code (-1 for the end of text). */
const cellOf = (state: number, code: number): number => state * (ASCII_SIZE + 1) + code - END;

const atStart: Assertion = (_, at) => at === 0;
const atEnd: Assertion = (text, at) => at === text.length;

class Automaton {
  buildSteps = 0;
  #size = 0;
  readonly #states: State[];
  readonly #stateIndexes = new Map<string, number>();
  /** The DFA's transitions for ASCII, in one array. An array for each state would overflow the CPU's caches. */
  #table = EMPTY_TABLE;
  readonly #unicode: boolean;
  readonly #nested: boolean;
  readonly #backward: boolean;

  constructor(
    tree: AST.Pattern | AST.LookaroundAssertion,
    unicode: boolean,
    depth: number,
    budget: SchemaWorkBudget,
  ) {
    this.#unicode = unicode;
    this.#nested = tree.type === 'Assertion';
    this.#backward = tree.type === 'Assertion' && tree.kind === 'lookbehind';
    const first = this.#alternatives(tree.alternatives, this.#add([]), depth, budget);
    // A match may begin anywhere in the text.
    if (!this.#nested) first.next.push(this.#add([first], { reads: () => true }));
    this.#states = [{ instructions: [first], next: [] }];
  }

  matches(text: string, from: number, budget: SchemaWorkBudget): boolean {
    const direction = this.#backward ? -1 : 1;
    let state = START;
    let at = from;
    while (state >= START) {
      const index = direction < 0 ? at - 1 : at;
      let code = index >= 0 && index < text.length ? text.charCodeAt(index) : END;
      if (code >= ASCII_SIZE) {
        budget.spend(1);
        const point = text.codePointAt(direction < 0 ? at - 2 : at) ?? 0;
        if (point > 0xffff && this.#unicode) code = point;
      }
      state = this.#successor(state, code) || this.#advance(state, code, text, at, budget);
      at += code > 0xffff ? 2 * direction : direction;
    }
    budget.spend(2 + (Math.abs(at - from) >> 2));
    return state === MATCH;
  }

  #successor(state: number, code: number): number {
    if (code < ASCII_SIZE) return this.#table[cellOf(state, code)] ?? 0;
    return this.#states[state]?.next[code - ASCII_SIZE] ?? 0;
  }

  #advance(
    state: number,
    code: number,
    text: string,
    at: number,
    budget: SchemaWorkBudget,
  ): number {
    const reached = new Set(defined(this.#states[state], 'the state').instructions);
    const after = new Set<Instruction>();
    let [matched, cacheable] = [false, true];
    budget.spend(20);
    for (const { next, reads, asserts, steps } of reached) {
      budget.spend(steps + 3 * next.length);
      matched ||= next.length === 0;
      if (asserts !== undefined) {
        // Do not cache a transition through `\b` or a lookaround: it depends on the nearby text.
        cacheable &&= !this.#nested && (asserts === atStart || asserts === atEnd);
        if (!asserts(text, at, budget)) continue;
      }
      if (reads !== undefined && (code === END || !reads(code))) continue;
      for (const instruction of next) (reads === undefined ? reached : after).add(instruction);
    }
    const verdict = matched ? MATCH : NO_MATCH;
    const successor = matched || after.size === 0 ? verdict : this.#state([...after], budget);
    if (cacheable) this.#remember(state, code, successor, budget);
    return successor;
  }

  #remember(state: number, code: number, successor: number, budget: SchemaWorkBudget): void {
    if (code >= ASCII_SIZE) {
      const { next } = defined(this.#states[state], 'the state');
      const slots = Math.max(8, Math.min(1024, code - ASCII_SIZE - 1 - next.length));
      allocate(12 * slots);
      budget.spend(slots >> 3);
      next[code - ASCII_SIZE] = successor;
      return;
    }
    budget.spend(1);
    if (cellOf(state, code) >= this.#table.length) {
      const grown = new Int32Array(cellOf(2 * (state + 1), END));
      allocate(grown.byteLength - this.#table.byteLength);
      grown.set(this.#table);
      this.#table = grown;
    }
    this.#table[cellOf(state, code)] = successor;
  }

  #state(instructions: Instruction[], budget: SchemaWorkBudget): number {
    const key = instructions.map(({ id }) => id).join();
    return this.#stateIndexes.getOrInsertComputed(key, () => {
      budget.spend(20);
      allocate(200 + 16 * instructions.length);
      return this.#states.push({ instructions, next: [] }) - 1;
    });
  }

  #add(next: Instruction[], { reads, asserts, steps = 1 }: Partial<Instruction> = {}): Instruction {
    allocate(200 + 50 * steps);
    return { id: this.#size++, next, reads, asserts, steps };
  }

  #alternatives(
    list: AST.Alternative[],
    next: Instruction,
    depth: number,
    budget: SchemaWorkBudget,
  ): Instruction {
    if (depth > SCHEMA_NESTING_DEPTH_MAX) throw new SyntaxError('its groups are nested too deeply');
    budget.spend(10 * list.length);
    const prepend = (rest: Instruction, element: AST.Element): Instruction =>
      this.#element(element, rest, depth + 1, budget);
    return this.#add(
      list.map(({ elements }) =>
        this.#backward ? elements.reduce(prepend, next) : elements.reduceRight(prepend, next),
      ),
    );
  }

  #element(
    tree: AST.Element,
    next: Instruction,
    depth: number,
    budget: SchemaWorkBudget,
  ): Instruction {
    const steps = tree.type === 'CharacterClass' ? 1 + tree.elements.length : 1;
    budget.spend(30 + 4 * steps);
    switch (tree.type) {
      case 'Group':
      case 'CapturingGroup':
        return this.#alternatives(tree.alternatives, next, depth, budget);
      case 'Assertion':
        return this.#add([next], { asserts: this.#assertion(tree, depth, budget) });
      case 'Quantifier': {
        let first = this.#add([next]);
        const once = (): Instruction => this.#element(tree.element, first, depth, budget);
        if (tree.max === Infinity) first.next.push(once());
        else
          for (let left = tree.max - tree.min; left > 0; left--) first = this.#add([once(), next]);
        for (let count = 0; count < tree.min; count++) first = once();
        return first;
      }
      default:
        return this.#add([next], { reads: characterTest(tree), steps });
    }
  }

  #assertion(tree: AST.Assertion, depth: number, building: SchemaWorkBudget): Assertion {
    if ('alternatives' in tree) {
      const inner = new Automaton(tree, this.#unicode, depth, building);
      return (text, at, budget) => inner.matches(text, at, budget) !== tree.negate;
    }
    if (tree.kind !== 'word') return tree.kind === 'start' ? atStart : atEnd;
    return (text, at) =>
      (/\w/.test(text.charAt(at - 1)) !== /\w/.test(text.charAt(at))) !== tree.negate;
  }
}

const characterSets = new Map<string, RegExp>();

function characterTest(tree: AST.Node): CharacterTest {
  switch (tree.type) {
    case 'Character':
      // Reject escapes from other regex dialects, such as `\A`, which JavaScript would read as "A".
      if (/^\\[^\W\d_bfnrtv]$/.test(tree.raw))
        throw new SyntaxError(`ECMAScript has no such ${tree.raw} escape`);
      return (code) => code === tree.value;
    case 'CharacterClassRange':
      return (code) => code >= tree.min.value && code <= tree.max.value;
    case 'CharacterClass': {
      const tests = tree.elements.map(characterTest);
      return (code) => tests.some((test) => test(code)) !== tree.negate;
    }
    case 'CharacterSet':
      // A native RegExp is safe here: `\d`, `\p{Letter}` and the like each match one character.
      return (code) => {
        const set = characterSets.getOrInsertComputed(tree.raw, () => new RegExp(tree.raw, 'u'));
        return set.test(String.fromCodePoint(code));
      };
    default:
      throw new SyntaxError('back-references are not supported, because they need backtracking');
  }
}
