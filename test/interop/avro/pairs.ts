/** Generates two versions of a valid Avro schema. Both make the same random choices, except for a few. */
import { Prng } from '@relevo/simulation/prng';

/** A schema, its name in a union, and a valid default. */
type Made = readonly [schema: unknown, name: string, value: unknown];

const PLAIN = Object.entries({
  null: null,
  boolean: true,
  int: -7,
  long: 2 ** 40,
  float: 1.5,
  double: -0.25,
  bytes: '\u00ff',
  string: 'é',
});
const LOGICAL: Made[] = [
  [{ logicalType: 'date', type: 'int' }, 'int', 1],
  [{ type: 'int', logicalType: 'time-millis' }, 'int', 1],
  ...['timestamp-millis', 'timestamp-nanos', 'local-timestamp-micros'].map((logicalType): Made => [
    { type: 'long', logicalType },
    'long',
    1,
  ]),
  [{ type: 'bytes', logicalType: 'decimal', precision: 38, scale: 9 }, 'bytes', '\u0001'],
  [{ type: 'bytes', logicalType: 'decimal', precision: 4 }, 'bytes', '\u00ff'],
];
const FIXED = [
  { size: 0 },
  { size: 3 },
  { size: 16, logicalType: 'uuid' },
  { size: 9, logicalType: 'decimal', precision: 12, scale: 12 },
];
const KINDS =
  'plain plain plain logical union union record record array map enum fixed known'.split(' ');

export const pairOf = (seed: number) => ({
  seed,
  writer: schemaOf(seed, 0),
  reader: schemaOf(seed, 0.04 + (seed % 3) * 0.04),
});

function schemaOf(seed: number, changeRate: number): string {
  const defined: string[] = [];

  function make(path: string, around: string, kinds: string[]): Made {
    const pick = <T>(what: string, choices: readonly T[]): T => {
      const random = new Prng(`${seed}/${path}/${what}`);
      const usual = random.float();
      return choices[
        Math.floor((random.float() < changeRate ? random.float() : usual) * choices.length)
      ] as T;
    };
    const kind = path.length > 3 ? 'plain' : pick('kind', kinds);
    const namespace = pick('namespace', [around, around, 'a', 'a.b']);
    const short = pick('name', [`A${path}`, `B${path}`, 'Shared']);
    const prefix = namespace === '' ? '' : `${namespace}.`;
    const name = prefix + (defined.includes(prefix + short) ? `C${path}` : short);
    const head = () => {
      defined.push(name);
      const spelling = pick('spelling', [{ name }, { namespace, name: name.slice(prefix.length) }]);
      const aliases = pick('aliases', [undefined, [`A${path}`, `a.B${path}`]]);
      return {
        aliases,
        ...pick('more', [{}, { x: { y: [1] }, doc: '*/ "`${x}`\n' }]),
        ...spelling,
        type: kind,
      };
    };
    switch (kind) {
      case 'logical':
        return pick('logical', LOGICAL);
      case 'array':
        return [{ items: make(`${path}i`, around, KINDS)[0], type: kind }, kind, []];
      case 'map': {
        const [values, , value] = make(`${path}i`, around, KINDS);
        return [{ type: kind, values }, kind, { key: value }];
      }
      case 'enum': {
        const symbols = pick('symbols', [['X'], ['X', 'Y'], ['Z', 'Y', 'X']]);
        return [{ default: pick('default', ['X', undefined]), ...head(), symbols }, name, 'X'];
      }
      case 'fixed': {
        const fixed = pick('fixed', FIXED);
        return [{ ...head(), ...fixed }, name, '\0'.repeat(fixed.size)];
      }
      case 'known': {
        // A name without a dot is looked up in the namespace around it. Avro 1.12.2 looks nowhere else.
        const reachable = defined.filter((each) => around === '' || each.includes('.'));
        return [['null', pick('known', reachable) ?? 'int'], 'union', null];
      }
      case 'union': {
        const branches: Made[] = [];
        const inner = KINDS.filter((each) => each !== 'union' && each !== 'known');
        for (const key of pick('branches', ['p', 'pq', 'qp', 'pqr', 'srqp'])) {
          const before = defined.length;
          const made = make(path + key, around, inner);
          if (branches.some((each) => each[1] === made[1])) defined.length = before;
          else branches.push(made);
        }
        return [branches.map(([schema]) => schema), kind, branches[0]?.[2]];
      }
      case 'record': {
        const record = head();
        const values: Record<string, unknown> = {};
        const fields = Array.from(
          pick('fields', [path === '' ? 'ec' : '', 'ab', 'ba', 'abc', 'dabce']),
          (key) => {
            const [type, , value] = make(path + key, namespace, KINDS);
            const naming = pick(`${key} name`, [
              { name: key },
              { name: `${key}1`, order: 'ignore' },
              { aliases: [key], name: `${key}2` },
            ]);
            values[naming.name] = value;
            return { default: pick(`${key} default`, [value, value, undefined]), type, ...naming };
          },
        );
        return [{ fields, ...record }, name, values];
      }
      default: {
        const [type, value] = pick('plain', PLAIN);
        return [pick('spelling', [type, { type }, { x: 1, type }]), type, value];
      }
    }
  }

  return JSON.stringify(make('', '', seed % 5 === 0 ? ['union', 'array'] : ['record'])[0]);
}
