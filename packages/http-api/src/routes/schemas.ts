import { z } from 'zod';
import { boolean, index, name, number, string } from '../route.ts';
import type { Route } from '../route.ts';
import { unansweredBrokersSchema } from './groups.ts';

const subject = z
  .object({
    subject: string,
    type: string.describe('AVRO, PROTOBUF or JSON.'),
    compatibility: string,
    mode: string,
    versions: z.array(z.object({ version: number, id: number, deleted: boolean })),
  })
  .meta({ title: 'Subject' });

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
      subject: name,
      version: index.min(1).optional().describe('Default: the latest.'),
    }),
    output: subject.extend({
      schema: z.object({
        version: number,
        id: number,
        type: string,
        text: string,
        references: z.array(z.object({ name: string, subject: string, version: number })),
        metadata: string.describe('JSON, or empty.'),
        ruleSet: string.describe('JSON, or empty.'),
        unchecked: string.describe('Why Relevo cannot check this imported schema, or empty.'),
      }),
    }),
  },
  describeTopicSchemas: {
    method: 'GET',
    path: '/v1/topics/{topic}/schemas',
    summary: 'The subjects of a topic, and how the brokers check its keys and values',
    input: z.strictObject({ topic: name }),
    output: z.object({
      subjects: z.array(subject),
      validation: z
        .object({ key: string, value: string })
        .optional()
        .describe('off, count or refuse. Missing if you may not see the settings.'),
    }),
  },
  listViolations: {
    method: 'GET',
    path: '/v1/topics/{topic}/violations',
    summary: 'The producers of invalid records. Each broker counts from its start',
    input: z.strictObject({ topic: name }),
    output: z.object({
      violations: z.array(
        z.object({
          user: string,
          clientId: string,
          host: string,
          protocol: string,
          records: number,
          lastMs: number,
          lastMessage: string,
        }),
      ),
      missingBrokers: unansweredBrokersSchema,
    }),
  },
} as const satisfies Record<string, Route>;
