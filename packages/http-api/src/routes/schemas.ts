import { z } from 'zod';
import {
  booleanSchema,
  nonNegativeInt32Schema,
  resourceNameSchema,
  numberSchema,
  stringSchema,
} from '../route.ts';
import type { Route } from '../route.ts';
import { unansweredBrokersSchema } from './groups.ts';

const subject = z
  .object({
    subject: stringSchema,
    type: stringSchema.describe('AVRO, PROTOBUF or JSON.'),
    compatibility: stringSchema,
    mode: stringSchema,
    versions: z.array(
      z.object({ version: numberSchema, id: numberSchema, deleted: booleanSchema }),
    ),
  })
  .meta({ title: 'Subject' });

const newSchema = z.strictObject({
  subject: resourceNameSchema,
  type: z.enum(['AVRO', 'PROTOBUF', 'JSON']),
  text: stringSchema.min(1),
  references: z
    .array(
      z.strictObject({
        name: resourceNameSchema,
        subject: resourceNameSchema,
        version: nonNegativeInt32Schema.min(1),
      }),
    )
    .default([]),
});

export const SCHEMA_ROUTES = {
  listSubjects: {
    method: 'GET',
    path: '/v1/subjects',
    summary: 'The subjects of the schema registry that you may read',
    input: z.strictObject({}),
    output: z.object({ subjects: z.array(subject) }),
  },
  describeSubject: {
    method: 'GET',
    path: '/v1/subjects/{subject}',
    summary: 'The versions of a subject, also soft-deleted ones, and the schema of one',
    input: z.strictObject({
      subject: resourceNameSchema,
      version: nonNegativeInt32Schema.min(1).optional().describe('Default: the latest.'),
    }),
    output: subject.extend({
      schema: z.object({
        version: numberSchema,
        id: numberSchema,
        type: stringSchema,
        text: stringSchema,
        references: z.array(
          z.object({ name: stringSchema, subject: stringSchema, version: numberSchema }),
        ),
        metadata: stringSchema.describe('JSON, or empty.'),
        ruleSet: stringSchema.describe('JSON, or empty.'),
        unchecked: stringSchema.describe('Why Relevo cannot check this imported schema, or empty.'),
      }),
    }),
  },
  checkSchema: {
    method: 'POST',
    path: '/v1/subjects/{subject}/check',
    summary: 'Compare a schema with the versions of a subject. Nothing is registered',
    input: newSchema,
    output: z.object({
      compatibility: stringSchema,
      latestVersion: numberSchema.optional().describe('Missing: the subject is new.'),
      incompatibilities: z.array(stringSchema).describe('Empty if the schema is compatible.'),
      warnings: z.array(stringSchema),
    }),
  },
  registerSchema: {
    method: 'POST',
    path: '/v1/subjects/{subject}/versions',
    summary: 'Register a schema. If the subject has it already, that version is returned',
    input: newSchema,
    output: z.object({ version: numberSchema, id: numberSchema }),
  },
  describeTopicSchemas: {
    method: 'GET',
    path: '/v1/topics/{topic}/schemas',
    summary: 'The subjects of a topic, and how the brokers check its keys and values',
    input: z.strictObject({ topic: resourceNameSchema }),
    output: z.object({
      subjects: z.array(subject),
      validation: z
        .object({ key: stringSchema, value: stringSchema })
        .optional()
        .describe('off, count or refuse. Missing if you may not see the settings.'),
    }),
  },
  listViolations: {
    method: 'GET',
    path: '/v1/topics/{topic}/violations',
    summary: 'The producers of invalid records. Each broker counts from its start',
    input: z.strictObject({ topic: resourceNameSchema }),
    output: z.object({
      violations: z.array(
        z.object({
          user: stringSchema,
          clientId: stringSchema,
          host: stringSchema,
          protocol: stringSchema,
          records: numberSchema,
          lastMs: numberSchema,
          lastMessage: stringSchema,
        }),
      ),
      missingBrokers: unansweredBrokersSchema,
    }),
  },
} as const satisfies Record<string, Route>;
