/** Turns a schema and its imports into linked descriptors. Each may be .proto text or a FileDescriptorProto in base64. */
import { Buffer } from 'node:buffer';
import { create, createFileRegistry, fromBinary, toBinary } from '@bufbuild/protobuf';
import type { DescFile, DescMessage } from '@bufbuild/protobuf';
import { FileDescriptorProtoSchema, FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import type { FileDescriptorProto } from '@bufbuild/protobuf/wkt';
import { assert } from '@relevo/base/assert';
import { SCHEMA_IMPORTS_MAX, SCHEMA_WITH_IMPORTS_BYTES_MAX } from '../limits.ts';
import { schemaFindingText, SchemaError } from '../schema.ts';
import type { SchemaSource } from '../schema.ts';
import type { SchemaDefinition } from '../typed-schema.ts';
import {
  BUILT_IN_PROTO_SOURCES,
  CONFLUENT_PROTO_META_OPTIONS,
  WELL_KNOWN_PROTO_FILES,
} from './built-in.ts';
import { ProtobufPayloadValidator } from './check.ts';
import { PROTO_EDITIONS, ProtoFileParser, toParsedProtoFile } from './grammar.ts';
import type { ParsedProtoFile } from './grammar.ts';
import { joinDottedName, protoMessageLayoutsOf } from './layout.ts';
import type { ProtoMessageLayouts } from './layout.ts';
import { ProtoLinker } from './link.ts';
import type { ProtoSymbolTable } from './link.ts';
import {
  DESCRIPTOR_PROTO_MESSAGE_LAYOUTS,
  setProtoOptions,
  setValidProtoOptions,
} from './options.ts';
import type { ThrowSchemaErrorAt } from './tokens.ts';
import { createStepBudget } from './values.ts';
import type { SpendWorkBudget } from './values.ts';

/** The work budget for compiling a schema. A step is about one token, and a plain field takes eleven. */
const STEPS_MAX = 60_000;
/** The file name that Confluent's registry gives to a schema, which has none of its own. */
const ROOT = 'default';

export interface CompiledProtoSchema {
  readonly file: DescFile;
  readonly layouts: ProtoMessageLayouts;
}

export const protoCompileBudget = (): SpendWorkBudget =>
  createStepBudget(
    STEPS_MAX,
    () =>
      new SchemaError(
        'the schema is too large: with its imports, it may have about 5000 plain fields',
      ),
  );

export const serializeFileDescriptor = (file: DescFile): string =>
  Buffer.from(toBinary(FileDescriptorProtoSchema, file.proto)).toString('base64');

/** Finds a message of the file by its name, with or without the package. The default is the first message. */
export function findProtoMessageByName(
  { file, layouts }: CompiledProtoSchema,
  name: string | undefined,
): DescMessage | undefined {
  if (name === undefined) return file.messages[0];
  return [name, joinDottedName(file.proto.package, name)]
    .map((each) => layouts.get(each)?.desc)
    .find((desc) => desc?.file === file);
}

export function compileProtoDefinition(root: SchemaDefinition): CompiledProtoSchema {
  const all = new Map(root.references.map(({ name, definition }) => [name, definition]));
  for (const { references } of all.values()) {
    for (const { name, definition } of references) if (!all.has(name)) all.set(name, definition);
  }
  return compileProtoSchema({
    text: root.text,
    imports: [...all].map(([name, { text }]) => ({ name, text })),
  });
}

/** Compiles a schema and its imports. With `unchecked`, it skips options and imports that cannot be resolved. */
export function compileProtoSchema(
  { text: rootText, imports, unchecked }: SchemaSource,
  strict = false,
): CompiledProtoSchema {
  const bytes = imports.reduce(
    (sum, { text }) => sum + Buffer.byteLength(text),
    Buffer.byteLength(rootText),
  );
  if (bytes > SCHEMA_WITH_IMPORTS_BYTES_MAX || imports.length > SCHEMA_IMPORTS_MAX) {
    throw new SchemaError(
      `a schema may have ${SCHEMA_IMPORTS_MAX} imports, and ${SCHEMA_WITH_IMPORTS_BYTES_MAX} bytes with them`,
    );
  }
  const texts = new Map(imports.map(({ name, text }) => [name, text]));
  const spend = protoCompileBudget();
  const definitions: ProtoSymbolTable = new Map();
  const started = new Set<string>();
  const loaded = new Map<string, FileDescriptorProto>();

  const textOf = (path: string): string | undefined =>
    WELL_KNOWN_PROTO_FILES.has(path) ? '' : (texts.get(path) ?? BUILT_IN_PROTO_SOURCES.get(path));
  const applyOptions = unchecked ? setValidProtoOptions : setProtoOptions;

  const load = (name: string, text: string): ParsedProtoFile => {
    started.add(name);
    const failAt: ThrowSchemaErrorAt = failureIn(name, text);
    const wellKnown = WELL_KNOWN_PROTO_FILES.get(name);
    const file = wellKnown ? toParsedProtoFile(wellKnown.proto) : read(text, spend, failAt);
    file.proto.name = name;
    const visible = new Set<string>();
    if (unchecked) keepImports(file.proto, (path) => textOf(path) !== undefined);
    const include = (path: string): void => {
      const fail = (cause: string): never =>
        failAt(file.positions.get(path), `the import ${JSON.stringify(path)} ${cause}`);
      if (visible.has(path)) fail('is listed twice');
      visible.add(path);
      if (loaded.has(path)) return;
      if (started.has(path)) fail('leads back to this file');
      load(path, textOf(path) ?? fail('is not built in, and no reference has that name'));
    };
    for (const path of file.proto.dependency) include(path);
    for (const path of visible) {
      const { publicDependency = [], dependency = [] } = loaded.get(path) ?? {};
      spend(publicDependency.length / 16);
      for (const index of publicDependency) visible.add(dependency[index] ?? path);
    }
    const addImport = (path: string): void => {
      file.proto.dependency.push(path);
      include(path);
    };
    const linker = new ProtoLinker(file, {
      addImport,
      definitions,
      visible: visible.add(name),
      strict: strict && name === ROOT,
      spend,
      failAt,
    });
    linker.declare();
    applyOptions(file, undefined, spend, failAt);
    if (!wellKnown) linker.link();
    if (name === ROOT && !loaded.has(CONFLUENT_PROTO_META_OPTIONS.file) && linker.lacksMetaImport())
      addImport(CONFLUENT_PROTO_META_OPTIONS.file);
    loaded.set(name, file.proto);
    return file;
  };

  const root = load(ROOT, rootText);
  const file = createFileRegistry(
    create(FileDescriptorSetSchema, { file: [...loaded.values()] }),
  ).getFile(ROOT);
  assert(file !== undefined, 'the registry has the files that it was given');
  const layouts = protoMessageLayoutsOf(file);
  applyOptions(root, layouts, spend, failureIn(ROOT, rootText));
  return { file, layouts };
}

function keepImports(proto: FileDescriptorProto, isKept: (path: string) => boolean): void {
  const publicPaths = new Set(proto.publicDependency.map((index) => proto.dependency[index]));
  proto.dependency = [...new Set(proto.dependency)].filter(isKept);
  proto.publicDependency = proto.dependency.flatMap((path, at) =>
    publicPaths.has(path) ? at : [],
  );
  proto.weakDependency = [];
}

function failureIn(name: string, text: string): ThrowSchemaErrorAt {
  return (at, message) => {
    const lines = text.slice(0, at).split(/\r\n?|\n/);
    const position =
      at === undefined ? '' : `line ${lines.length}, column ${(lines.at(-1)?.length ?? 0) + 1}: `;
    throw new SchemaError(`${name === ROOT ? '' : `${name}: `}${position}${message}`);
  };
}

function read(text: string, spend: SpendWorkBudget, failAt: ThrowSchemaErrorAt): ParsedProtoFile {
  if (text.trim() === '') failAt(0, 'the schema is empty');
  // Tell .proto text from base64: every statement has a semicolon or a brace, and base64 neither.
  if (/[^\w+/=\r\n-]/.test(text.trim())) return new ProtoFileParser(text, spend, failAt).file();
  const bytes = Buffer.from(text.trim(), 'base64');
  const layout = DESCRIPTOR_PROTO_MESSAGE_LAYOUTS.get(FileDescriptorProtoSchema.typeName);
  assert(layout !== undefined, 'descriptor.proto describes files');
  const walk = new ProtobufPayloadValidator(bytes, 'writer');
  const finding = walk.check(layout);
  if (finding !== undefined)
    failAt(
      undefined,
      `the schema is neither .proto text nor a FileDescriptorProto in base64: ${schemaFindingText(finding)}`,
    );
  spend(walk.fieldCount / 2);
  const proto = fromBinary(FileDescriptorProtoSchema, bytes);
  if (proto.syntax === 'proto2') proto.syntax = '';
  if (
    proto.syntax === 'editions'
      ? ![...PROTO_EDITIONS.values()].includes(proto.edition)
      : !['', 'proto3'].includes(proto.syntax)
  ) {
    failAt(undefined, 'only proto2, proto3 and the editions 2023 and 2024 are supported');
  }
  if (proto.optionDependency.length > 0)
    failAt(undefined, '"import option" is not supported; use "import"');
  spend(proto.publicDependency.length + proto.weakDependency.length);
  return toParsedProtoFile(proto);
}
