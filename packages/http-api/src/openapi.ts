/** Generates the OpenAPI 3.1 document from the routes. */
import { VERSION } from '@relevo/base/version';
import { z } from 'zod';
import { ROUTES } from './api.ts';
import { CONTENT_CODINGS } from './limits.ts';
import { OpenApiNamedSchemas } from './named-schemas.ts';
import type { OpenApiJsonSchema } from './named-schemas.ts';
import {
  hasJsonBody,
  problemDetailsSchema,
  skippedRangesSchema,
  warningsListSchema,
} from './route.ts';
import type { Route } from './route.ts';

export function openApiDocument(): object {
  const schemas = new OpenApiNamedSchemas();
  const paths: Record<string, Record<string, object>> = {};
  for (const [name, route] of Object.entries<Route>(ROUTES)) {
    (paths[route.path] ??= {})[route.method.toLowerCase()] = operationOf(name, route, schemas);
  }
  const content = {
    'application/problem+json': {
      schema: schemas.replaceWithRefs(jsonSchemaOfZodType(problemDetailsSchema), 'Problem'),
    },
  };
  return {
    openapi: '3.1.0',
    info: {
      title: 'Relevo',
      version: VERSION,
      description: `Every broker serves every request. A body may have the Content-Encoding ${CONTENT_CODINGS.join(', ')}.`,
    },
    paths,
    security: [{}, { basic: [] }, { bearer: [] }],
    components: {
      schemas: schemas.all,
      responses: { problem: { description: 'The request has failed.', content } },
      securitySchemes: {
        basic: { type: 'http', scheme: 'basic' },
        bearer: { type: 'http', scheme: 'bearer' },
      },
    },
  };
}

/** Converts a zod type to JSON Schema. `io: 'input'` allows unknown properties, so responses can gain fields. */
export function jsonSchemaOfZodType(type: z.ZodType): OpenApiJsonSchema {
  const { $schema: _, ...schema } = z.toJSONSchema(type, { io: 'input' });
  return schema;
}

function operationOf(operationId: string, route: Route, schemas: OpenApiNamedSchemas): object {
  const { path, summary, input, output, headers = {}, isStream } = route;
  const isInPath = (name: string): boolean => path.includes(`{${name}}`);
  const { properties = {}, required = [] } = jsonSchemaOfZodType(input);
  const fields = Object.entries(properties)
    .filter(([name]) => isInPath(name) || !hasJsonBody(route))
    .map(([name, schema]) => ({
      name,
      in: isInPath(name) ? 'path' : 'query',
      required: required.includes(name),
      schema,
    }));
  const ofHeaders = Object.entries(headers).map(([name, description]) => ({
    name,
    in: 'header',
    description,
    schema: { type: 'string' },
  }));
  const body = z.strictObject(
    Object.fromEntries(Object.entries(input.shape).filter(([name]) => !isInPath(name))),
  );
  const content = hasJsonBody(route) ? { 'application/json': body } : route.content;
  const contentOf = (role: string, types: Readonly<Record<string, z.ZodType>>): object =>
    Object.fromEntries(
      Object.entries(types).map(([name, type]) => [
        name,
        { schema: schemas.replaceWithRefs(jsonSchemaOfZodType(type), operationId + role) },
      ]),
    );
  return {
    operationId,
    summary,
    tags: [path.split('/')[2]],
    parameters: [...fields, ...ofHeaders],
    ...(content && { requestBody: { required: true, content: contentOf('Request', content) } }),
    responses: {
      200: {
        description: 'Done.',
        content: contentOf(
          'Response',
          isStream
            ? { 'text/event-stream': eventOf(output) }
            : { 'application/json': withWarnings(output) },
        ),
      },
      default: { $ref: '#/components/responses/problem' },
    },
  };
}

/** Any response may have `warnings`, whether or not its route declares them. */
const withWarnings = (output: z.ZodType): z.ZodType =>
  output instanceof z.ZodObject && !('warnings' in output.shape)
    ? output.extend({ warnings: warningsListSchema })
    : output;

const eventOf = (message: z.ZodType): z.ZodType =>
  z.object({
    event: z.enum(['message', 'ready', 'problem']).optional(),
    id: z.string().optional(),
    data: z.string().meta({
      contentMediaType: 'application/json',
      contentSchema: jsonSchemaOfZodType(
        z.union([
          message,
          z.strictObject({ warnings: warningsListSchema, skipped: skippedRangesSchema.optional() }),
          problemDetailsSchema,
        ]),
      ),
    }),
  });
