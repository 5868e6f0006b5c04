/** The interface that zod, Valibot and ArkType share (standardschema.dev). */

/** A schema of zod 4.2 or later, of ArkType, or of Valibot after `toStandardJsonSchema`. */
export interface StandardSchema<In = unknown, Out = In> {
  readonly '~standard': {
    readonly vendor: string;
    readonly types?: { readonly input: In; readonly output: Out } | undefined;
    readonly validate: (
      value: unknown,
    ) => StandardSchemaResult<Out> | Promise<StandardSchemaResult<Out>>;
    readonly jsonSchema: {
      readonly input: (options: {
        readonly target: 'draft-07';
        readonly libraryOptions?: Record<string, unknown>;
      }) => Record<string, unknown>;
    };
  };
}

export type StandardSchemaResult<T> =
  | { readonly value: T; readonly issues?: undefined }
  | { readonly issues: readonly StandardSchemaIssue[] };
export interface StandardSchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}
