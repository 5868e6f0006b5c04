import descriptor from 'protobufjs/ext/descriptor/index.js';
import type { IDescriptorProto, IFileDescriptorProto } from 'protobufjs/ext/descriptor/index.js';
import { expect, test } from 'vitest';
import { DESCRIPTORS, SERVICES } from '@relevo/rpc/gen/descriptor';

const FILES = DESCRIPTORS.map((base64): IFileDescriptorProto => {
  const file = descriptor.FileDescriptorProto.decode(Buffer.from(base64, 'base64'));
  return descriptor.FileDescriptorProto.toObject(file, { enums: String });
});

test('the descriptors contain every service', () => {
  const services = FILES.flatMap((file) =>
    (file.service ?? []).map((service) => `${file.package}.${service.name}`),
  );
  expect(services.toSorted()).toStrictEqual([...SERVICES, 'grpc.health.v1.Health'].toSorted());
});

test('a file comes after the files that it imports', () => {
  const seen: string[] = [];
  for (const { name = '', dependency = [] } of FILES) {
    expect(seen).toEqual(expect.arrayContaining(dependency as string[]));
    seen.push(name);
  }
  expect(seen).toContain('relevo/client/v1/produce.proto');
});

/** The same as protoc writes. */
test('optional fields, maps and JSON names are those of protobuf', () => {
  const messages = FILES.flatMap(({ messageType = [] }) => messageType);
  const named = (name: string): IDescriptorProto | undefined =>
    messages.find((message) => message.name === name);
  expect(named('SendRequest')).toMatchObject({
    field: expect.arrayContaining([
      expect.objectContaining({ name: 'timeout_ms', jsonName: 'timeoutMs', proto3Optional: true }),
    ]),
  });
  expect(named('CreateTopicRequest')).toMatchObject({
    nestedType: [{ name: 'ConfigEntry', options: { mapEntry: true } }],
    reservedRange: [
      { start: 14, end: 15 },
      { start: 15, end: 16 },
    ],
    reservedName: ['topic_id', 'forwarded'],
  });
  expect(named('ConsumeRequest')?.oneofDecl).toStrictEqual([
    { name: 'from' },
    // An optional field has its own oneof.
    { name: '_leader_epoch' },
  ]);
});
