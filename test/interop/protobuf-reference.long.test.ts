/** Holds the Protobuf format against protoc and Python's protobuf, and fuzzes it with what they wrote. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { create, fromBinary, toJson } from '@bufbuild/protobuf';
import { FileDescriptorProtoSchema, MethodOptionsSchema } from '@bufbuild/protobuf/wkt';
import { defined } from '@relevo/base/assert';
import { parseSchema } from '@relevo/schema/formats';
import { protobuf } from '@relevo/schema/protobuf/typed';
import { generateProtobufTypeScript } from '@relevo/schema/protobuf/typescript';
import type { SchemaDefinition } from '@relevo/schema/typed-schema';
import { beforeAll, describe, expect, test } from 'vitest';
import { ROOT } from '../lib/paths.ts';
import { inUsersProject } from '../rules/compiler.ts';
import { fromPypi, installed } from './install.ts';

interface Sample {
  name: string;
  message: number[];
  data: string;
  json: string;
  cuts: [length: number, isReadable: boolean][];
  damage: [at: number, byte: number][];
  faults: [kind: 'mistyped' | 'range', field: string, tail: string][];
}

interface File {
  name: string;
  text: string;
  imports: string[];
  descriptor: string;
  samples: Sample[];
}

const SCHEMAS = 200;
const python = installed(
  'protobuf',
  fromPypi('protobuf_reference.py', 'grpcio-tools==1.86.1', 'googleapis-common-protos==1.76.1'),
);
if ('missing' in python) console.log(`SKIPPED: Protobuf was not compared: ${python.missing}`);

let files: File[] = [];

function run([program = '', ...args]: readonly string[], input = ''): string {
  const { status, stdout, stderr } = spawnSync(program, args, {
    input,
    encoding: 'utf8',
    maxBuffer: 2 ** 28,
    timeout: 110_000,
  });
  expect(status, stdout.slice(-5000) + stderr.slice(-5000)).toBe(0);
  return stdout;
}

const bytesOf = (base64: string) => Buffer.from(base64, 'base64');
const isBuiltIn = ({ name }: File) => name.startsWith('google/type/');
const importsOf = (file: File) =>
  files.filter((each) => file.imports.includes(each.name) && !isBuiltIn(each));
const allImportsOf = (file: File): File[] => [
  ...new Set(importsOf(file).flatMap((each) => [...allImportsOf(each), each])),
];
const sourceOf = (file: File, form: 'text' | 'descriptor' = 'text') => ({
  text: file[form],
  imports: allImportsOf(file).map((each) => ({ name: each.name, text: each[form] })),
});
const parse = (file: File, form?: 'descriptor') =>
  parseSchema('PROTOBUF', sourceOf(file, form), { strict: true });
const definitionOf = (file: File): SchemaDefinition => ({
  text: file.text,
  references: importsOf(file).map((each) => ({
    name: each.name,
    subject: each.name,
    definition: definitionOf(each),
  })),
});
const generated = () => files.filter(({ samples }) => samples.length > 0);

/** This leaves out custom options, whose bytes have no fixed order. The canonical texts show them. */
function described(base64 = ''): unknown {
  const file = Object.assign(fromBinary(FileDescriptorProtoSchema, bytesOf(base64)), { name: '' });
  // protoc gives empty options to a method with empty braces.
  for (const method of file.service.flatMap((service) => service.method))
    method.options ??= create(MethodOptionsSchema);
  return toJson(FileDescriptorProtoSchema, file);
}

/** Whether the indexes name another message for a serializer that does not count the entries of maps. */
function isAmbiguous(file: File, [first, ...rest]: readonly number[]): boolean {
  const top = fromBinary(FileDescriptorProtoSchema, bytesOf(file.descriptor)).messageType[first];
  let [counted, uncounted] = [top, top];
  for (const index of rest) {
    counted = counted.nestedType[index];
    uncounted = uncounted?.nestedType.filter(({ options }) => !options?.mapEntry)[index];
  }
  return uncounted !== undefined && uncounted !== counted;
}

describe.skipIf('missing' in python)('Protobuf', () => {
  beforeAll(() => {
    if ('command' in python)
      files = JSON.parse(run([...python.command, String(SCHEMAS)])) as File[];
    expect(generated()).toHaveLength(SCHEMAS);
  });

  test("descriptors equal protoc's, and both forms give one canonical text", () => {
    for (const file of files) {
      const schema = parse(file);
      expect(described(schema.serialized?.()), file.name).toEqual(described(file.descriptor));
      for (const other of [
        parse(file, 'descriptor'),
        parse({ ...file, text: schema.canonical }),
        parse({ ...file, text: schema.serialized?.() ?? '' }),
      ]) {
        expect(other.canonical).toBe(schema.canonical);
      }
      const normal = parse({ ...file, text: schema.normalized() });
      expect([normal.canonical, normal.normalized()]).toEqual([
        schema.normalized(),
        schema.normalized(),
      ]);
      expect([...normal.incompatibilities(schema), ...normal.warnings(schema)]).toEqual([]);
      for (const { message, name } of file.samples) expect(normal.recordName(message)).toBe(name);
    }
    console.log(`${files.length} files`);
  });

  test("the built-in types are Google's", () => {
    expect(files.filter(isBuiltIn)).toHaveLength(17);
    for (const file of files.filter(isBuiltIn)) {
      const type = /^(?:message|enum) (\w+)/m.exec(file.text)?.[1];
      const text = `import "${file.name}"; message A { optional google.type.${type} a = 1; }`;
      const [ours, theirs] = [
        parseSchema('PROTOBUF', { text, imports: [] }),
        parseSchema('PROTOBUF', { text, imports: [file] }),
      ];
      expect([
        ...ours.incompatibilities(theirs),
        ...ours.warnings(theirs),
        ...theirs.warnings(ours),
      ]).toEqual([]);
      const types = (references: SchemaDefinition['references']) =>
        generateProtobufTypeScript('A', { text, references }).code.split('const A_file')[0];
      expect(types([])).toBe(
        types([{ name: file.name, subject: '', definition: definitionOf(file) }]),
      );
    }
  });

  test("Python's payloads pass and keep their values, and faulty ones are refused", async () => {
    const counts = { valid: 0, cut: 0, damaged: 0, mistyped: 0, range: 0 };
    for (const file of generated()) {
      const [schema, definition] = [parse(file), definitionOf(file)];
      for (const { name, message, data, json, cuts, damage, faults } of file.samples) {
        const check = (bytes: Uint8Array) => schema.check({ bytes, message });
        const bytes = bytesOf(data);
        const payload = { bytes, message };
        expect(check(bytes)).toBeUndefined();
        if (isAmbiguous(file, message)) {
          const shown = await Promise.resolve(payload)
            .then((each) => JSON.parse(schema.toJson(each)))
            .catch(String);
          const refusal = expect.stringContaining(`it could be ${name} or `);
          expect(shown, name).toBeOneOf([JSON.parse(json), refusal]);
          continue;
        }
        const typed = protobuf(definition, name);
        const retyped = typed.encode(typed.reader(sourceOf(file, 'descriptor'))(payload));
        for (const same of [
          payload,
          schema.fromJson(json, name),
          schema.fromJson(schema.toJson(payload), name),
          retyped,
        ]) {
          expect(same.message).toEqual(message);
          expect(JSON.parse(schema.toJson(same)), name).toEqual(JSON.parse(json));
        }
        for (const [length, isReadable] of cuts)
          expect(check(bytes.subarray(0, length)) === undefined, name).toBe(isReadable);
        for (const [at, byte] of damage) expect(check(bytes.with(at, byte)), name).toBeDefined();
        for (const [kind, field, tail] of faults) {
          expect(defined(check(Buffer.concat([bytes, bytesOf(tail)])), field).path).toContain(
            field,
          );
          counts[kind]++;
        }
        counts.valid++;
        counts.cut += cuts.filter(([, isReadable]) => !isReadable).length;
        counts.damaged += damage.length;
      }
    }
    console.log(counts);
    expect(Math.min(...Object.values(counts))).toBeGreaterThan(1000);
  });

  test('generated types compile, and describe the values that are read', () => {
    const literal = (value: unknown): string => {
      if (typeof value === 'bigint') return `${value}n`;
      if (typeof value === 'string') return JSON.stringify(value);
      if (value instanceof Uint8Array) return 'new Uint8Array()';
      if (Array.isArray(value)) return `[${value.map(literal).join()}]`;
      if (typeof value !== 'object' || value === null) return String(value);
      // Defaults are kept in the prototype.
      const entries = Object.entries({ ...Object.getPrototypeOf(value), ...value }).filter(
        ([name]) => name !== '$unknown',
      );
      return `{${entries.map(([name, item]) => `${literal(name)}: ${literal(item)}`).join()}}`;
    };
    const modules = generated()
      .slice(0, 40)
      .map((file): [string, string] => {
        const { imports, code } = generateProtobufTypeScript('Value', definitionOf(file));
        const value = protobuf(definitionOf(file)).reader(sourceOf(file))({
          bytes: bytesOf(file.samples[0]?.data ?? ''),
          message: [0],
        });
        const uses = `const value: Value = ${literal(value)}; ValueSchema.encode(value); ValueSchema.encode({});
        // @ts-expect-error
        ValueSchema.encode({ unknown: 1 });`;
        return [join(ROOT, `${file.name}.ts`), [...imports, code, uses].join('\n')];
      });
    const errors = inUsersProject(new Map(modules), ({ program }) => [
      ...program.getSyntacticDiagnostics(),
      ...program.getSemanticDiagnostics(),
    ]);
    expect(errors).toEqual([]);
  });

  test('damaged and extreme inputs end soon, in a small heap, and with errors of our own', () => {
    const seeds = generated()
      .slice(0, 80)
      .map((file) => ({ ...file, ...sourceOf(file) }));
    const fuzzer = join(import.meta.dirname, 'programs', 'protobuf-fuzz.mjs');
    console.log(run([process.execPath, '--max-old-space-size=256', fuzzer], JSON.stringify(seeds)));
  });
});
