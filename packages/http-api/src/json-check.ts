/**
 * Checks that bytes are JSON (RFC 8259) within the API's limits. JSON.parse would build every value, which
 * is most of what a page of records costs. The caller checks that the bytes are UTF-8.
 *
 * A table gives the next state for each state and byte. Only brackets and commas need more, namely a stack.
 */
import { JSON_NESTING_MAX, JSON_VALUES_MAX } from './limits.ts';

/** The first rule that has the byte applies. Without one, the bytes are not JSON. */
type Rules = readonly (readonly [bytes: RegExp, next: string])[];

const BLANK = /[ \t\n\r]/;
const VALUE: Rules = [
  [/"/, 'string'],
  [/-/, 'minus'],
  [/0/, 'zero'],
  [/\d/, 'integer'],
  [/t/, '…rue'],
  [/f/, '…alse'],
  [/n/, '…ull'],
  [/\[/, '['],
  [/\{/, '{'],
];
const AFTER: Rules = [
  [BLANK, 'after'],
  [/,/, ','],
  [/\]/, ']'],
  [/\}/, '}'],
];
const AFTER_INTEGER: Rules = [[/\./, 'point'], [/e/i, 'e'], ...AFTER];

const stringStates = (name: string, next: string): Record<string, Rules> => ({
  [name]: [
    [/"/, next],
    [/\\/, `${name} \\`],
    [/[ -\xff]/, name],
  ],
  [`${name} \\`]: [
    [/["\\/bfnrt]/, name],
    [/u/, `${name} u1`],
  ],
  [`${name} u1`]: [[/[\da-f]/i, `${name} u2`]],
  [`${name} u2`]: [[/[\da-f]/i, `${name} u3`]],
  [`${name} u3`]: [[/[\da-f]/i, `${name} u4`]],
  [`${name} u4`]: [[/[\da-f]/i, name]],
});

/** Each state is named after the letters that it waits for. */
const wordStates = (rest: string): Record<string, Rules> =>
  rest === ''
    ? {}
    : {
        [`…${rest}`]: [
          [new RegExp(rest.charAt(0)), rest.length > 1 ? `…${rest.slice(1)}` : 'after'],
        ],
        ...wordStates(rest.slice(1)),
      };

const STATES: Readonly<Record<string, Rules>> = {
  value: [[BLANK, 'value'], ...VALUE],
  firstItem: [[BLANK, 'firstItem'], [/\]/, ']'], ...VALUE],
  member: [
    [BLANK, 'member'],
    [/"/, 'name'],
  ],
  firstMember: [
    [BLANK, 'firstMember'],
    [/\}/, '}'],
    [/"/, 'name'],
  ],
  after: AFTER,
  colon: [
    [BLANK, 'colon'],
    [/:/, 'value'],
  ],
  ...stringStates('name', 'colon'),
  ...stringStates('string', 'after'),
  minus: [
    [/0/, 'zero'],
    [/\d/, 'integer'],
  ],
  zero: AFTER_INTEGER,
  integer: [[/\d/, 'integer'], ...AFTER_INTEGER],
  point: [[/\d/, 'fraction']],
  fraction: [[/\d/, 'fraction'], [/e/i, 'e'], ...AFTER],
  e: [
    [/[+-]/, 'sign'],
    [/\d/, 'exponent'],
  ],
  sign: [[/\d/, 'exponent']],
  exponent: [[/\d/, 'exponent'], ...AFTER],
  ...wordStates('rue'),
  ...wordStates('alse'),
  ...wordStates('ull'),
};

const NAMES = [...Object.keys(STATES), '[', '{', ']', '}', ',', 'invalid'];
/** A state is the place of its row in the table. */
const stateOf = (name: string): number => 256 * NAMES.indexOf(name);
const TABLE = Uint16Array.from(
  Object.values(STATES).flatMap((rules) =>
    Array.from({ length: 256 }, (_, byte) =>
      stateOf(rules.find(([bytes]) => bytes.test(String.fromCharCode(byte)))?.[1] ?? 'invalid'),
    ),
  ),
);
const OPEN_ARRAY = stateOf('[');
const OPEN_OBJECT = stateOf('{');
const CLOSE_ARRAY = stateOf(']');
const CLOSE_OBJECT = stateOf('}');
const COMMA = stateOf(',');
const ITEM = stateOf('value');
const FIRST_ITEM = stateOf('firstItem');
const MEMBER = stateOf('member');
const FIRST_MEMBER = stateOf('firstMember');
const AFTER_VALUE = stateOf('after');

/** The state after a comma, for each open array and object. */
const stack = new Uint16Array(JSON_NESTING_MAX);

export function isJson(bytes: Uint8Array): boolean {
  const table = TABLE;
  const rowsEnd = table.length;
  let state = ITEM;
  let depth = 0;
  let values = 0;
  for (let at = 0; at < bytes.length; at++) {
    state = table[state + (bytes[at] ?? 0)] ?? 0;
    if (state < rowsEnd) continue;
    if (state === OPEN_ARRAY || state === OPEN_OBJECT) {
      if (depth === JSON_NESTING_MAX || ++values > JSON_VALUES_MAX) return false;
      stack[depth++] = state === OPEN_ARRAY ? ITEM : MEMBER;
      state = state === OPEN_ARRAY ? FIRST_ITEM : FIRST_MEMBER;
    } else if (depth === 0) return false;
    else if (state === COMMA && ++values <= JSON_VALUES_MAX) state = stack[depth - 1] ?? 0;
    else if (state === (stack[--depth] === ITEM ? CLOSE_ARRAY : CLOSE_OBJECT)) state = AFTER_VALUE;
    else return false;
  }
  // The text is complete if a comma could follow.
  return depth === 0 && table[state + 0x2c] === COMMA;
}
