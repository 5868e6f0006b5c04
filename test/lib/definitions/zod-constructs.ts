/**
 * Zod's constructs, each with values that it accepts. `zod-schemas.json` has the schemas that release
 * cb5b4500 registered for `z.object({ field })`, under each version of zod in which they changed.
 */
import type { z as Zod } from 'zod';

const AT = '2026-01-02T03:04:05';
const UUID = '11111111-1111-4111-8111-111111111111';

export function zodConstructs(z: typeof Zod): Record<string, [Zod.ZodType, ...unknown[]]> {
  const [a, b] = [z.object({ a: z.string() }), z.object({ b: z.number() })];
  const both = { a: 'a', b: 1 };
  const tree: Zod.ZodType = z.object({ children: z.array(z.lazy(() => tree)) });
  const keys = z.enum(['a', 'b']);
  // All versions of zod in a process share their ids.
  z.globalRegistry.clear();
  const named = a.meta({ id: 'A' });
  return {
    email: [z.email(), 'a@example.com'],
    'described email': [z.string().email().describe('Where to write').optional(), 'a@example.com'],
    'own email': [z.email({ pattern: /@/ }), '@'],
    uuid: [z.uuid(), UUID],
    uuidv4: [z.uuidv4(), UUID],
    url: [z.url(), 'https://example.com'],
    hostname: [z.hostname(), 'example.com'],
    emoji: [z.emoji(), '😀'],
    cuid: [z.cuid(), 'c12345678'],
    ulid: [z.ulid(), '0'.repeat(26)],
    nanoid: [z.nanoid(), 'a'.repeat(21)],
    ipv6: [z.ipv6(), '::1', '::ffff:1.2.3.4'],
    cidrv6: [z.cidrv6(), '::/0', '2001:db8::/32', '::ffff:1.2.3.4/128'],
    base64: [z.base64(), 'YQ=='],
    base64url: [z.base64url(), 'YQ'],
    hash: [z.hash('md5'), 'a'.repeat(32)],
    e164: [z.e164(), '+4912345678'],
    datetime: [z.iso.datetime(), `${AT}Z`],
    offset: [z.iso.datetime({ offset: true }).nullable(), `${AT}+01:00`],
    local: [z.iso.datetime({ local: true }), AT],
    milliseconds: [z.iso.datetime({ precision: 3 }), `${AT}.000Z`],
    minutes: [z.iso.datetime({ precision: -1 }), '2026-01-02T03:04Z'],
    time: [z.iso.time(), '03:04'],
    duration: [z.iso.duration(), 'P1D'],
    startsWith: [z.string().startsWith('a'), 'a\n'],
    includes: [z.string().includes('a', { position: 1 }), 'ba', '\nba'],
    'several patterns': [z.email().regex(/a/).endsWith('m'), 'a@example.com'],
    template: [z.templateLiteral(['a', z.number()]), 'a1'],
    'bounds before int': [z.number().min(1).max(7).int(), 7],
    divisors: [z.number().multipleOf(2).multipleOf(3), 6],
    nullable: [z.string().nullable(), null],
    union: [z.union([z.string(), z.number(), keys]), 1],
    tuple: [z.tuple([z.string(), z.int()]), ['a', 1]],
    'optional item': [z.tuple([z.string(), z.int().optional()]), ['a', 1]],
    'rest of a tuple': [z.tuple([z.string()], z.int()), ['a', 1, 2]],
    record: [z.record(z.email(), z.int()), { 'a@example.com': 1 }],
    'record of an enum': [z.record(keys, z.int()), { a: 1, b: 2 }],
    'optional values': [z.record(keys, z.int().optional()), { a: 1, b: 2 }, { a: 1 }],
    'partial record': [z.partialRecord(keys, z.int()), { a: 1 }],
    'numeric keys': [z.record(z.number(), z.int()), {}],
    'loose record': [z.looseRecord(z.string().regex(/a/), z.int()), { a: 1 }, { b: 'b' }],
    'tagged union': [
      z.discriminatedUnion('kind', [
        z.object({ kind: z.literal('a'), to: z.email() }),
        z.object({ kind: z.literal('b') }),
      ]),
      { kind: 'b' },
    ],
    'union of objects': [z.union([a.extend({ to: z.email() }), a]), { a: 'a' }],
    intersection: [a.and(b), both],
    'described part': [a.describe('A part').and(b), both],
    'overlapping parts': [a.and(b.extend({ a: z.string().min(1) })), both],
    'union as a part': [a.and(z.union([b, z.object({ c: z.null() })])), both],
    'named part': [named.and(b), both],
    named: [named.optional(), { a: 'a' }],
    recursive: [tree, { children: [{ children: [] }] }],
    json: [z.json(), [{}]],
    unknown: [z.unknown(), 1, undefined],
    catch: [z.string().catch('a'), 'b', 1],
    default: [z.string().default('a'), undefined],
    preprocess: [z.preprocess((value) => value, z.string()), 'a'],
    'optional preprocess': [z.preprocess((value) => value, z.string().optional()), 'a'],
  };
}
