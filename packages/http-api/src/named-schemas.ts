/** The `components.schemas` of the OpenAPI document. Generators of clients make a type of each. */
import { assert } from '@relevo/base/assert';
import type { z } from 'zod';

export type OpenApiJsonSchema = z.core.JSONSchema.BaseSchema;

export class OpenApiNamedSchemas {
  readonly all: Record<string, OpenApiJsonSchema> = {};

  /**
   * Replaces each object type in `schema` with a `$ref` to a named schema. The name is its `title`,
   * or is built from its path: an item of `topics` in `ListTopicsResponse` is
   * `ListTopicsResponseTopicsItem`.
   */
  replaceWithRefs(schema: OpenApiJsonSchema, place: string): OpenApiJsonSchema {
    const name = schema.title ?? capitalized(place);
    const { description, default: byDefault, ...rest } = schema;
    const shape: OpenApiJsonSchema = rest;
    for (const key of ['items', 'additionalProperties', 'contentSchema'] as const) {
      const inner = schema[key];
      if (typeof inner === 'object' && !Array.isArray(inner))
        shape[key] = this.replaceWithRefs(inner, `${name}Item`);
    }
    for (const key of ['anyOf', 'oneOf'] as const) {
      const options = schema[key];
      if (options)
        shape[key] = options.map((one, at) => this.replaceWithRefs(one, `${name}Option${at + 1}`));
    }
    if (schema.properties === undefined) return { ...schema, ...shape };
    shape.properties = Object.fromEntries(
      Object.entries(schema.properties).map(([field, inner]) => [
        field,
        typeof inner === 'object' ? this.replaceWithRefs(inner, name + capitalized(field)) : inner,
      ]),
    );
    const known = (this.all[name] ??= shape);
    assert(JSON.stringify(known) === JSON.stringify(shape), `only one schema is named ${name}`);
    return {
      $ref: `#/components/schemas/${name}`,
      ...(description !== undefined && { description }),
      ...(byDefault !== undefined && { default: byDefault }),
    };
  }
}

const capitalized = (name: string): string => name.charAt(0).toUpperCase() + name.slice(1);
