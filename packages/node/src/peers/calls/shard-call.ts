/** A call to a coordinator has a `kind`, which selects the schemas of its request and its response. */
import { ApiError } from '@relevo/base/errors';
import type { CoordinatorCallTable, CoordinatorResponseOf } from '@relevo/coordination/shard';
import { number, object, string } from './schema.ts';
import type { AnyBrokerCallSchema, BrokerCallDefinition, BrokerCallSchema } from './schema.ts';

/**
 * The request and response schemas for each kind of call to a coordinator. `local` marks a kind
 * that only the coordinator's own broker calls.
 */
export type SchemasByCallKind<Calls extends CoordinatorCallTable<Calls>> = {
  readonly [Kind in keyof Calls]:
    | readonly [
        request: BrokerCallSchema<Calls[Kind][0]>,
        response: BrokerCallSchema<Calls[Kind][1]>,
      ]
    | 'local';
};

export interface KindTaggedRequest<Calls extends CoordinatorCallTable<Calls>> {
  readonly kind: keyof Calls;
  readonly request: Calls[keyof Calls][0];
}

export type CoordinatorShardRequest<Calls extends CoordinatorCallTable<Calls>> =
  KindTaggedRequest<Calls> & {
    readonly partition: number;
  };

/** Declares the inter-broker RPC to the coordinators of one internal topic. The RPC is named after that topic. */
export type CoordinatorShardCall<Calls extends CoordinatorCallTable<Calls>> = BrokerCallDefinition<
  CoordinatorShardRequest<Calls>,
  CoordinatorResponseOf<Calls>
>;

export const defineCoordinatorShardCall = <Calls extends CoordinatorCallTable<Calls>>(
  topic: string,
  kinds: SchemasByCallKind<NoInfer<Calls>>,
): CoordinatorShardCall<Calls> => defineCallByRequestKind(topic, kinds, { partition: number });

/**
 * Declares a call whose schemas depend on the `kind` in its request. `fields` are further fields of
 * the message, beside `kind` and `request`.
 */
export function defineCallByRequestKind<Request extends { readonly kind: PropertyKey }, Response>(
  name: string,
  kinds: Readonly<Record<string, readonly [AnyBrokerCallSchema, AnyBrokerCallSchema] | 'local'>>,
  fields: Readonly<Record<string, AnyBrokerCallSchema>> = {},
): BrokerCallDefinition<Request, Response> {
  const envelope = object({ ...fields, kind: string });
  const remote = new Map(
    Object.entries(kinds).flatMap(([kind, pair]) =>
      pair === 'local'
        ? []
        : [[kind, { request: object({ request: pair[0] }), response: pair[1] }] as const],
    ),
  );
  const schemasOf = ({ kind }: Request): Record<'request' | 'response', AnyBrokerCallSchema> => {
    const schemas = remote.get(String(kind));
    if (schemas !== undefined) return schemas;
    const message = `this broker does not know the call "${String(kind)}": it may run an older version`;
    throw new ApiError('UNSUPPORTED_VERSION', message);
  };
  return {
    name,
    request: {
      validate: (value) =>
        envelope.validate(value) ?? schemasOf(value as Request).request.validate(value),
      describe: (path) => [
        ...envelope.describe(path),
        ...[...remote].flatMap(([kind, { request, response }]) => [
          ...request.describe(`${path}(${kind})`),
          ...response.describe(`${path}(${kind}) response`),
        ]),
      ],
    },
    response: (request) => schemasOf(request).response,
  };
}
