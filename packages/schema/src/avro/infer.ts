/**
 * Infers the TypeScript type of the values of the Avro schema literal `S`. `NS` is the enclosing
 * Avro namespace, and `D` is the union of all named Avro types that `S` may refer to. If `Input` is
 * true, fields with a default are optional.
 */
export type Infer<S, D, Input, NS extends string = ''> = S extends readonly (infer B)[]
  ? Union<Resolve<B, NS, D>, D, Input>
  : Value<Resolve<S, NS, D>, D, Input>;

/** The named types that a schema defines. */
export type AvroNamedTypes<S, NS extends string = ''> = S extends readonly (infer B)[]
  ? AvroNamedTypes<B, NS>
  : S extends Named
    ? | Define<S, NS>
      | (S extends { fields: readonly (infer F)[] }
          ? AvroNamedTypes<TypeOf<F>, Define<S, NS>['namespace']>
          : never)
    : S extends { items: infer I } | { values: infer I }
      ? AvroNamedTypes<I, NS>
      : never;

export interface AvroPrimitiveTypeMap {
  null: null;
  boolean: boolean;
  int: number;
  long: bigint;
  float: number;
  double: number;
  bytes: Uint8Array;
  string: string;
}

/** An Avro type whose name has been looked up: its full name, its namespace and its definition. */
export interface ResolvedAvroType<
  Name extends string = string,
  NS extends string = string,
  S = unknown,
> {
  name: Name;
  namespace: NS;
  schema: S;
}

type Named = { type: 'record' | 'error' | 'enum' | 'fixed'; name: string };
type TypeOf<F> = F extends { type: infer T } ? T : never;
type Qualify<Name extends string, NS extends string> = Name extends `${string}.${string}`
  ? Name
  : NS extends ''
    ? Name
    : `${NS}.${Name}`;
type NamespaceOf<Name> = Name extends `${infer Head}.${infer Rest}`
  ? Rest extends `${string}.${string}`
    ? `${Head}.${NamespaceOf<Rest>}`
    : Head
  : '';
type FullName<S extends Named, NS extends string> = Qualify<
  S['name'],
  S extends { namespace: infer Own extends string } ? Own : NS
>;
type Define<S extends Named, NS extends string> = ResolvedAvroType<
  FullName<S, NS>,
  NamespaceOf<FullName<S, NS>>,
  S
>;
type Or<T, Otherwise> = [T] extends [never] ? Otherwise : T;

type Resolve<S, NS extends string, D> = S extends Named
  ? Define<S, NS>
  : S extends { type: infer Name extends keyof AvroPrimitiveTypeMap | 'array' | 'map' }
    ? ResolvedAvroType<Name, NS, S>
    : S extends { type: infer Name extends string }
      ? Or<
          Extract<D, { name: Qualify<Name, NS> }>,
          Or<Extract<D, { name: Name }>, ResolvedAvroType>
        >
      : S extends string
        ? Resolve<{ type: S }, NS, D>
        : ResolvedAvroType;

type Textual =
  | { type: 'enum' }
  | { type: 'bytes' | 'fixed'; logicalType: 'decimal' }
  | { type: 'fixed'; logicalType: 'uuid'; size: 16 }
  | { type: 'int'; logicalType: 'date' | 'time-millis' }
  | {
      type: 'long';
      logicalType: 'time-micros' | `${'local-' | ''}timestamp-${'millis' | 'micros' | 'nanos'}`;
    };

interface Shapes extends AvroPrimitiveTypeMap {
  fixed: Uint8Array;
  array: [];
  map: { object: true };
  record: { object: true };
  error: { object: true };
}

type Shape<R> = R extends { schema: { type: 'long'; logicalType: 'timestamp-millis' } }
  ? Date
  : R extends { schema: Textual }
    ? string
    : R extends { schema: { type: infer Kind extends keyof Shapes } }
      ? Shapes[Kind]
      : unknown;

type Union<R, D, Input> = true extends Ambiguous<R> ? Wrapped<R, D, Input> : Value<R, D, Input>;
type Ambiguous<R, All = R> = R extends ResolvedAvroType
  ? Shape<R> extends Shape<Exclude<All, { name: R['name'] }>>
    ? true
    : false
  : never;
type Wrapped<R, D, Input> = R extends { name: 'null' }
  ? null
  : R extends ResolvedAvroType
    ? { [Name in R['name']]: Value<R, D, Input> }
    : never;

type Value<R, D, Input> =
  R extends ResolvedAvroType<string, infer NS, infer S>
    ? S extends { type: 'record' | 'error'; fields: readonly (infer F)[] }
      ? Fields<Properties<F, Input extends true ? { default: unknown } : never>, D, Input, NS>
      : S extends { type: 'array'; items: infer I }
        ? Input extends true
          ? readonly Infer<I, D, Input, NS>[]
          : Infer<I, D, Input, NS>[]
        : S extends { type: 'map'; values: infer V }
          ? { [key: string]: Infer<V, D, Input, NS> }
          : S extends { type: 'enum'; symbols: readonly (infer Symbol)[] }
            ? Symbol
            : Shape<R>
    : never;

type NameOf<F> = F extends { name: infer Name extends string } ? Name : never;
type Properties<F, Optional> = { [Each in Exclude<F, Optional> as NameOf<Each>]: Each } & {
  [Each in Extract<F, Optional> as NameOf<Each>]?: Each;
};
/** The TypeScript type of an Avro record. The final `& {}` makes editor tooltips list its properties. */
type Fields<P, D, Input, NS extends string> = {
  [Name in keyof P]: Infer<TypeOf<P[Name]>, D, Input, NS>;
} & {};
