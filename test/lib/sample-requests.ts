/** A request for every RPC and Kafka API, made from the schemas: each field gets the value that is given for its name. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import protobuf from 'protobufjs';
import { kebabCase } from '../../packages/kafka-protocol/generate.ts';
import { readSchema } from '../../packages/kafka-protocol/schema.ts';

const PROTO = join(import.meta.dirname, '../../proto');
const lowerFirst = (text: string) => text.charAt(0).toLowerCase() + text.slice(1);

/** `values`: by `Message.field`, or else by `field`. Null leaves a field at its default. */
const valueOf = (values, message: string, field: string) =>
  `${message}.${field}` in values ? values[`${message}.${field}`] : values[field];

export async function grpcSamples() {
  const files = readdirSync(join(PROTO, 'relevo/client/v1'));
  const root = new protobuf.Root();
  root.resolvePath = (_, path) => join(PROTO, path);
  root.loadSync(files.map((file) => `relevo/client/v1/${file}`)).resolveAll();
  const modules = await Promise.all(
    files.map((file) => import(`@relevo/rpc/gen/client/${file.slice(0, -6).replaceAll('_', '-')}`)),
  );
  const fill = (type, values) =>
    Object.fromEntries(
      type.fieldsArray.flatMap(({ name, resolvedType, repeated, partOf }) => {
        const given = valueOf(values, type.name, name);
        if (given === null || (partOf !== null && partOf.oneof[0] !== name)) return [];
        const isMessage = resolvedType instanceof protobuf.Type;
        const value = isMessage ? fill(resolvedType, values) : given;
        return value === undefined ? [] : [[name, repeated ? [value] : value]];
      }),
    );
  return modules
    .flatMap((module) => Object.entries(module))
    .filter(([name]) => name.endsWith('Service'))
    .flatMap(([, service]) => Object.values(service))
    .map((method) => {
      const [, service, rpc] = method.path.split('/');
      const type = root.lookupService(service).methods[rpc].resolvedRequestType;
      return {
        name: `${service.split('.').at(-1)}.${rpc}`,
        method,
        request: (values) => method.request.decode(type.encode(fill(type, values)).finish()),
      };
    });
}

export function kafkaSamples() {
  const requests = readSchema().filter(({ type }) => type === 'request');
  return Promise.all(
    requests.map(async (schema) => {
      const name = schema.name.replace(/Request$/, '');
      const asked = await import(`@relevo/kafka-protocol/gen/${kebabCase(name)}-request`);
      const answered = await import(`@relevo/kafka-protocol/gen/${kebabCase(name)}-response`);
      const fill = (type: string, fields, values) => {
        const filled = fields.flatMap((field) => {
          const key = lowerFirst(field.name);
          const given = valueOf(values, type, key);
          const item = field.type.replace('[]', '');
          const inner =
            field.fields ?? schema.commonStructs?.find((of) => of.name === item)?.fields;
          const value = given === null || inner === undefined ? given : fill(item, inner, values);
          if (value === undefined || value === null) return [];
          return [[key, item === field.type ? value : [value]]];
        });
        return asked[lowerFirst(type)](Object.fromEntries(filled));
      };
      return {
        name,
        key: schema.apiKey,
        request: asked[`${name}RequestCodec`],
        response: answered[`${name}ResponseCodec`],
        message: (values) => fill(schema.name, schema.fields, values),
      };
    }),
  );
}
