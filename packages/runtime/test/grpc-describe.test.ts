import { credentials, loadPackageDefinition } from '@grpc/grpc-js';
import type { Client, GrpcObject } from '@grpc/grpc-js';
import { loadFileDescriptorSetFromBuffer, loadSync } from '@grpc/proto-loader';
import type { Listener, Logger } from '@relevo/base/ports';
import { createRpcRoute, SILENT_LOGGER } from '@relevo/base/ports';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import { ProduceService } from '@relevo/rpc/gen/client/produce';
import { SERVICES } from '@relevo/rpc/gen/descriptor';
import { healthAndReflectionRoutes } from '@relevo/runtime/grpc-reflection';
import { GrpcTransport } from '@relevo/runtime/grpc-transport';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import descriptor from 'protobufjs/ext/descriptor/index.js';
import type { IDescriptorProto, IFileDescriptorProto } from 'protobufjs/ext/descriptor/index.js';
import { afterAll, beforeAll, expect, test } from 'vitest';

const require = createRequire(import.meta.url);
const proto = (package_: string, path: string): GrpcObject => {
  const file = join(dirname(require.resolve(package_)), '..', path);
  const options = { enums: String, defaults: true, oneofs: true };
  return loadPackageDefinition(loadSync(file, options));
};

let listener: Listener;
let ready = true;
const isReady = () => ready;
beforeAll(async () => {
  const transport = new GrpcTransport({ logger: SILENT_LOGGER, describe: { isReady } });
  listener = await transport.listen('127.0.0.1:0', [
    createRpcRoute(ProduceService.send, () => Promise.resolve({ receipts: [] })),
    createRpcRoute(MetadataService.getMetadata, () => Promise.reject(new Error('not asked here'))),
  ]);
});
afterAll(() => listener.close(0));

/** A client that grpc-js creates from the service's .proto file, as in any other language. */
function client(object: GrpcObject, path: string): Client & Record<string, Method> {
  let found: unknown = object;
  for (const part of path.split('.')) found = (found as Record<string, unknown>)[part];
  const Made = found as new (address: string, how: unknown) => Client & Record<string, Method>;
  return new Made(listener.address, credentials.createInsecure());
}
type Method = (...parameters: unknown[]) => NodeJS.EventEmitter & {
  write(message: unknown): void;
  end(): void;
  cancel(): void;
};

const health = (): ReturnType<typeof client> =>
  client(proto('grpc-health-check', '../proto/health/v1/health.proto'), 'grpc.health.v1.Health');

const check = (service: string): Promise<unknown> =>
  new Promise((resolve, reject) => {
    const asked = health();
    asked['Check']?.({ service }, (error: Error | null, answer: unknown) => {
      asked.close();
      if (error === null) resolve(answer);
      else reject(error);
    });
  });

test('the health service answers for the server and for each service', async () => {
  expect(await check('')).toStrictEqual({ status: 'SERVING' });
  expect(await check('relevo.client.v1.Produce')).toStrictEqual({ status: 'SERVING' });
  await expect(check('relevo.client.v1.Nothing')).rejects.toMatchObject({ code: 5 });
});

test('a server that is not ready is NOT_SERVING', async () => {
  ready = false;
  expect(await check('')).toStrictEqual({ status: 'NOT_SERVING' });
  expect(await check('relevo.client.v1.Produce')).toStrictEqual({ status: 'NOT_SERVING' });
  ready = true;
  expect(await check('')).toStrictEqual({ status: 'SERVING' });
});

test('a watcher is told of each change', async () => {
  const asked = health();
  const watched = asked['Watch']?.({ service: '' });
  watched?.on('error', () => undefined);
  const next = () => new Promise((resolve) => watched?.once('data', resolve));
  expect(await next()).toStrictEqual({ status: 'SERVING' });
  ready = false;
  expect(await next()).toStrictEqual({ status: 'NOT_SERVING' });
  ready = true;
  expect(await next()).toStrictEqual({ status: 'SERVING' });
  watched?.cancel();
  asked.close();
});

type Reply = Record<string, unknown>;

/** Talks to the reflection service. */
async function reflecting(version: string, talk: (ask: Ask) => Promise<void>): Promise<void> {
  const asked = client(
    proto('@grpc/reflection', `proto/grpc/reflection/${version}/reflection.proto`),
    `grpc.reflection.${version}.ServerReflection`,
  );
  const stream = asked['ServerReflectionInfo']?.();
  const failed = new Promise<never>((_, reject) => stream?.once('error', reject));
  const ask: Ask = (request) => {
    const reply = new Promise<Reply>((resolve) => stream?.once('data', resolve));
    stream?.write(request);
    return Promise.race([reply, failed]);
  };
  await talk(ask);
  const ended = new Promise((resolve) => stream?.once('end', resolve));
  stream?.end();
  await ended;
  asked.close();
}
type Ask = (request: unknown) => Promise<Reply>;

const filesOf = (reply: Reply): readonly Buffer[] =>
  (reply['fileDescriptorResponse'] as { fileDescriptorProto: Buffer[] }).fileDescriptorProto;

test.each(['v1', 'v1alpha'])('reflection %s lists and describes the services', (version) =>
  reflecting(version, async (ask) => {
    const list = await ask({ listServices: '*' });
    const { service } = list['listServicesResponse'] as { service: { name: string }[] };
    expect(service.map(({ name }) => name).toSorted()).toStrictEqual([
      'grpc.health.v1.Health',
      'relevo.client.v1.Metadata',
      'relevo.client.v1.Produce',
    ]);
    const files = filesOf(await ask({ fileContainingSymbol: 'relevo.client.v1.Produce' }));
    // As tools do it: build a FileDescriptorSet, whose field 1 contains the files.
    const set = Buffer.concat(files.flatMap((file) => [fieldHead(file), file]));
    const definition = loadFileDescriptorSetFromBuffer(set);
    expect(Object.keys(definition['relevo.client.v1.Produce'] ?? {})).toStrictEqual([
      'Stream',
      'Send',
      'SendOnce',
      'InitProducerId',
    ]);
    expect(definition).toHaveProperty(['relevo.client.v1.ProduceRequest']);
    expect(definition).toHaveProperty(['relevo.common.v1.CurrentLeader']);
  }),
);

/** As strict as protobuf's own libraries: full names, declared in the file or its direct imports. */
test('every type used in a descriptor is declared where protobuf looks for it', () =>
  reflecting('v1', async (ask) => {
    const files = new Map<string, IFileDescriptorProto>();
    const fetch = async (request: unknown): Promise<void> => {
      for (const bytes of filesOf(await ask(request))) {
        const file = descriptor.FileDescriptorProto.decode(bytes) as IFileDescriptorProto;
        const name = file.name ?? '';
        if (files.has(name)) continue;
        files.set(name, file);
        for (const imported of importsOf(file)) await fetch({ fileByFilename: imported });
      }
    };
    for (const service of [...SERVICES, 'grpc.health.v1.Health']) {
      await fetch({ fileContainingSymbol: service });
    }
    const named = [...files.values()].flatMap((file) => {
      const visible = [file, ...importsOf(file).map((name) => files.get(name))].flatMap((from) =>
        from === undefined ? [] : declaredIn(from),
      );
      return namedIn(file).map((name) => ({ name, found: visible.includes(name) }));
    });
    expect(named.length).toBeGreaterThan(100);
    expect(named.filter(({ found }) => !found)).toStrictEqual([]);
  }));

const importsOf = ({ dependency = [] }: IFileDescriptorProto): readonly string[] =>
  dependency as string[];

/** Full names with a leading dot. */
function declaredIn({ package: package_ = '', ...file }: IFileDescriptorProto): readonly string[] {
  const within = (prefix: string, message: IDescriptorProto): string[] => {
    const name = `${prefix}.${message.name}`;
    return [
      name,
      ...(message.enumType ?? []).map((type) => `${name}.${type.name}`),
      ...(message.nestedType ?? []).flatMap((type) => within(name, type)),
    ];
  };
  return [
    ...(file.enumType ?? []).map((type) => `.${package_}.${type.name}`),
    ...(file.messageType ?? []).flatMap((type) => within(`.${package_}`, type)),
  ];
}

function namedIn({ messageType = [], service = [] }: IFileDescriptorProto): readonly string[] {
  const within = ({ field = [], nestedType = [] }: IDescriptorProto): string[] => [
    ...field.flatMap(({ typeName = '' }) => (typeName === '' ? [] : [typeName])),
    ...nestedType.flatMap(within),
  ];
  const methods = service.flatMap(({ method = [] }) => method);
  return [
    ...messageType.flatMap(within),
    ...methods.flatMap(({ inputType = '', outputType = '' }) => [inputType, outputType]),
  ];
}

test('if the packages cannot be loaded, only the call fails, with one log line', async () => {
  const lines: string[] = [];
  const logger: Logger = { ...SILENT_LOGGER, error: (event) => void lines.push(event) };
  const load = (): Promise<never> => Promise.reject(new Error('no such package'));
  const whole = listener;
  listener = await new GrpcTransport({ logger }).listen(
    '127.0.0.1:0',
    healthAndReflectionRoutes([], { logger, isReady, load }),
  );
  const failed = { code: 13, details: expect.stringContaining('no such package') as string };
  try {
    await expect(check('')).rejects.toMatchObject(failed);
    const asking = reflecting('v1', async (ask) => {
      await ask({ listServices: '*' });
    });
    await expect(asking).rejects.toMatchObject(failed);
    const watched = health()['Watch']?.({ service: '' });
    const error = await new Promise((resolve) => watched?.once('error', resolve));
    expect(error).toMatchObject(failed);
    expect(lines).toStrictEqual(Array(3).fill('cannot load health and reflection'));
  } finally {
    await listener.close(0);
    listener = whole;
  }
});

/** Tag and length prefix of field 1. */
function fieldHead({ length }: Buffer): Buffer {
  const head = [0x0a];
  let rest = length;
  for (; rest > 0x7f; rest >>>= 7) head.push((rest & 0x7f) | 0x80);
  return Buffer.from([...head, rest]);
}
