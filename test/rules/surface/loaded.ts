/** The parts of the public surface that the loaded code tells: commands, settings, .proto files and routes. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { PassThrough } from 'node:stream';
import { errorMessageOf } from '@relevo/base/errors';
import { programWithAllCommands } from '@relevo/cli/program';
import { recordJson } from '@relevo/cli/record-json';
import {
  SHARE_GROUP_SETTING_DEFAULTS,
  checkGroupSetting,
  describeGroupSettings,
} from '@relevo/controller/settings/group-config';
import { checkTopicSetting, describeTopicSettings } from '@relevo/controller/settings/topic-config';
import { ROUTES } from '@relevo/http-api/api';
import { jsonSchemaOfZodType } from '@relevo/http-api/openapi';
import { CONFIG_KEYS, resolveConfig } from '@relevo/node/config/node-config';
import { startHealthAndMetricsServer } from '@relevo/runtime/http-server';
import { PromMetrics } from '@relevo/runtime/metrics';
import protobuf from 'protobufjs';
import { absolutePath, protoPaths } from '../../../packages/rpc/proto-files.ts';

type Command = Awaited<ReturnType<typeof programWithAllCommands>>;

export async function commandEntries(): Promise<string[]> {
  const stream = new PassThrough();
  const streams = { stdin: stream, stdout: stream, stderr: stream };
  const { signal } = new AbortController();
  const program = await programWithAllCommands({
    ...streams,
    env: {},
    program: '',
    signal,
    exitCode: 0,
  });
  const entriesOf = (command: Command, path: string): string[] => [
    path,
    ...command.aliases().map((alias) => `${path} alias ${alias}`),
    ...command.registeredArguments.flatMap(({ required, variadic, argChoices = [] }, at) =>
      [
        '',
        ...(required ? [] : [' optional']),
        ...(variadic ? [' repeated'] : []),
        ...argChoices.map((choice) => ` = ${choice}`),
      ].map((fact) => `${path} argument ${at + 1}${fact}`),
    ),
    ...command.options.flatMap(({ long, short, envVar, required, argChoices = [] }) => [
      `${path} ${long ?? short}${required ? ' VALUE' : ''}`,
      ...[short, envVar].flatMap((other) => (other ? `${path} ${long} or ${other}` : [])),
      ...argChoices.map((choice) => `${path} ${long} = ${choice}`),
    ]),
    ...command.commands.flatMap((below) => entriesOf(below, `${path} ${below.name()}`)),
  ];
  return entriesOf(program, 'command relevo');
}

/** The compiler cannot know these keys of `consume --json` and `log dump --json`: they depend on the bytes. */
export function recordEntries(): string[] {
  const bytes = Uint8Array.of(0xff);
  const place = { topic: 'a', partition: 0, offset: 0, timestamp: 0 };
  const json = recordJson({ ...place, key: bytes, value: bytes, headers: [['a', bytes]] });
  const [header = {}] = json['headers'] as object[];
  const keys = [...Object.keys(json), ...Object.keys(header).map((key) => `headers[].${key}`)];
  return keys.map((key) => `json (record) $.${key}`);
}

function checkBrokerSetting(name: string, value: string): void {
  try {
    resolveConfig({ flags: { [name]: value } });
  } catch (error) {
    // The other mistakes are the settings that are missing here.
    const own = errorMessageOf(error)
      .split('\n  - ')
      .find((line) => line.startsWith(`${name} (`));
    if (own !== undefined) throw new Error(own.split('\n')[0], { cause: error });
  }
}

/**
 * Each setting with values that it accepts: the limits and choices in its error message, and those of `listed`. So a
 * range can become wider, but not narrower.
 */
export function settingEntries(listed: readonly string[]): string[] {
  const groups = describeGroupSettings(
    { groupSettings: new Map() },
    '',
    SHARE_GROUP_SETTING_DEFAULTS,
  );
  const kinds = [
    ['broker', CONFIG_KEYS, checkBrokerSetting],
    ['topic', describeTopicSettings(new Map()).map(({ name }) => name), checkTopicSetting],
    ['group', groups.map(({ name }) => name), checkGroupSetting],
  ] as const;
  return kinds.flatMap(([kind, names, check]) =>
    names.flatMap((name) => {
      const refusal = (value: string): string | undefined => {
        try {
          return void check(name, value);
        } catch (error) {
          return errorMessageOf(error);
        }
      };
      const start = `setting ${kind} ${name} = `;
      const valid = /(?:must be|set it to) (.*)/.exec(refusal('!!') ?? '')?.[1] ?? '';
      // Where any word is valid, those of the message are no choices.
      const words = refusal('word') === undefined ? [] : valid.split(/,? /);
      const known = listed.flatMap((entry) =>
        entry.startsWith(start) ? entry.slice(start.length) : [],
      );
      const accepted = [...words, ...known].filter(
        (value) => value !== '' && refusal(value) === undefined,
      );
      return [`setting ${kind} ${name}`, ...accepted.map((value) => `${start}${value}`)];
    }),
  );
}

export function protoEntries(): string[] {
  const root = new protobuf.Root();
  root.resolvePath = (_origin, target) => absolutePath(target);
  root.loadSync([...protoPaths()], { keepCase: true }).resolveAll();
  const entriesOf = (object: protobuf.ReflectionObject): string[] => {
    const path = `proto ${object.fullName.slice(1)}`;
    if (object instanceof protobuf.Enum) {
      return Object.entries(object.values).map(([name, number]) => `${path}.${name} = ${number}`);
    }
    if (object instanceof protobuf.Method) {
      const [request, response] = [object.requestStream, object.responseStream].map((is) =>
        is ? 'stream ' : '',
      );
      return [`${path}(${request}${object.requestType}): ${response}${object.responseType}`];
    }
    if (object instanceof protobuf.Field || object instanceof protobuf.MapField) {
      const map = object instanceof protobuf.MapField ? `map of ${object.keyType} to ` : '';
      return [`${path} = ${object.id}: ${object.repeated ? 'repeated ' : map}${object.type}`];
    }
    if (object instanceof protobuf.Service) return object.methodsArray.flatMap(entriesOf);
    if (object instanceof protobuf.Type) {
      const reserved = (object.reserved ?? []).map(
        (one) => `${path} reserves ${[...new Set([one].flat())].join(' to ')}`,
      );
      return [...object.fieldsArray.flatMap(entriesOf), ...reserved];
    }
    return object instanceof protobuf.Namespace ? object.nestedArray.flatMap(entriesOf) : [];
  };
  return entriesOf(root);
}

interface Fastify {
  addHook(name: 'onRoute', hook: (route: { method: string; url: string }) => void): void;
}

export async function routeEntries(): Promise<string[]> {
  const entries: string[] = [];
  const onCreated = (message: unknown): void =>
    (message as { fastify: Fastify }).fastify.addHook('onRoute', ({ method, url }) => {
      entries.push(`route ${method} ${url}`);
    });
  subscribe('fastify.initialization', onCreated);
  const checks = { unhealthy: () => undefined, unready: () => undefined };
  const server = await startHealthAndMetricsServer({
    host: '127.0.0.1',
    port: 0,
    metrics: new PromMetrics(),
    ...checks,
  });
  unsubscribe('fastify.initialization', onCreated);
  await server.close();
  for (const { method, path, input, output } of Object.values(ROUTES)) {
    const route = `route ${method} ${path}`;
    entries.push(
      route,
      ...fieldsOf(`${route} takes `, jsonSchemaOfZodType(input)),
      ...fieldsOf(`${route} gives `, jsonSchemaOfZodType(output)),
    );
  }
  return entries;
}

const fieldsOf = (prefix: string, schema): string[] =>
  Object.entries((schema.items ?? schema).properties ?? {}).flatMap(([name, field]) => [
    prefix + name,
    ...fieldsOf(`${prefix}${name}.`, field),
  ]);
