import { create, createFileRegistry } from '@bufbuild/protobuf';
import { FieldDescriptorProto_Type as Type, FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';

const cents = { name: 'cents', number: 1, type: Type.INT64 };
const customer = { name: 'customer', number: 2, type: Type.MESSAGE, typeName: '.Customer' };

function orderWith(...more: (typeof cents)[]) {
  const field = [cents, customer, ...more].map((each) => ({
    ...each,
    label: 1,
    jsonName: each.name,
  }));
  const file = [
    { name: 'customer.proto', messageType: [{ name: 'Customer' }] },
    {
      name: 'order.proto',
      dependency: ['customer.proto'],
      messageType: [{ name: 'Other' }, { name: 'Order', field }],
    },
  ];
  return createFileRegistry(create(FileDescriptorSetSchema, { file })).getMessage('Order');
}

/** Two versions of a proto2 message that is not the first of its file, and needs an import. */
export const ORDER_MESSAGE = {
  first: orderWith(),
  withNote: orderWith({ name: 'note', number: 3, type: Type.STRING }),
};
