import { ACL_ACTIONS, ACL_RESOURCE_TYPES } from '@relevo/base/rights';
import { z } from 'zod';
import {
  booleanSchema,
  defaultFalseFlagSchema,
  resourceNameSchema,
  emptyObjectSchema,
  numberSchema,
  stringSchema,
} from '../route.ts';
import type { Route } from '../route.ts';

const right = {
  action: z.enum(ACL_ACTIONS),
  type: z.enum(ACL_RESOURCE_TYPES),
  name: resourceNameSchema.describe(
    'The cluster is called kafka-cluster. A queue is a group. For mqttTopic: an MQTT filter, whose levels may be {user} or {clientId}.',
  ),
};
const rule = {
  principal: resourceNameSchema.describe('User:NAME, Role:NAME, or User:* for everybody.'),
  ...right,
  host: stringSchema.default('*').describe('An IP address, a subnet such as 10.0.0.0/8, or *.'),
  prefixed: defaultFalseFlagSchema,
  deny: defaultFalseFlagSchema,
};
const member = { role: resourceNameSchema, user: resourceNameSchema };
const rules = z.array(z.strictObject(rule)).default([]);
const members = z.array(z.strictObject(member)).default([]);

export const SECURITY_ROUTES = {
  describeSession: {
    method: 'GET',
    path: '/v1/session',
    summary: 'How to log in, who you are, and where the brokers serve this API',
    isOpen: true,
    input: z.strictObject({}),
    output: z.object({
      logins: z
        .array(z.enum(['password', 'token', 'certificate']))
        .describe('Those that work on this connection.'),
      session: z
        .object({
          user: stringSchema,
          aclMode: z.enum(['off', 'learn', 'enforce']),
          clusterId: stringSchema,
          version: stringSchema,
          broker: numberSchema.describe('The one that answers.'),
          brokers: z.array(z.object({ id: numberSchema, url: stringSchema })),
          stale: z
            .object({ ageMs: numberSchema.optional().describe('Missing: unknown.') })
            .optional()
            .describe(
              'Set while this broker is out of touch with the controller, and answers from what it last knew.',
            ),
          commandOptions: stringSchema.describe(
            'The options with which the command `relevo` reaches this broker, quoted for a shell.',
          ),
        })
        .optional()
        .describe('Missing: log in first.'),
    }),
  },
  createSession: {
    method: 'POST',
    path: '/v1/session',
    summary:
      'Trade a Basic login for a Bearer token of this API. It ends after 12 hours, at a log-out, or when the password changes',
    input: z.strictObject({}),
    output: z.object({ token: stringSchema, expiresMs: numberSchema }),
  },
  deleteSession: {
    method: 'DELETE',
    path: '/v1/session',
    summary: 'Log out: end the Bearer token of this request, also a JWT, at every broker',
    input: z.strictObject({}),
    output: emptyObjectSchema,
  },
  checkRights: {
    method: 'POST',
    path: '/v1/session/rights',
    summary: 'Whether you have these rights',
    input: z.strictObject({ rights: z.array(z.strictObject(right)).max(1_000) }),
    output: z.object({ allowed: z.array(booleanSchema) }),
  },
  describeSecurity: {
    method: 'GET',
    path: '/v1/security',
    summary: 'Users with a password, rules and roles. The audit log is the topic __relevo_audit',
    input: z.strictObject({}),
    output: z.object({
      users: z.array(stringSchema),
      rules: z.array(z.object(rule)),
      members: z.array(z.object(member)),
    }),
  },
  alterRights: {
    method: 'PATCH',
    path: '/v1/security',
    summary: 'Change rules and the members of roles, all or none',
    input: z.strictObject({
      addRules: rules,
      removeRules: rules,
      addMembers: members,
      removeMembers: members,
    }),
    output: emptyObjectSchema,
  },
  createUser: {
    method: 'POST',
    path: '/v1/security/users',
    summary: 'Create a user. It fails with 409 if the user exists',
    input: z.strictObject({ user: resourceNameSchema, password: resourceNameSchema }),
    output: emptyObjectSchema,
  },
  setPassword: {
    method: 'PUT',
    path: '/v1/security/users/{user}',
    summary: "Set a user's password, whether or not it has one",
    input: z.strictObject({ user: resourceNameSchema, password: resourceNameSchema }),
    output: emptyObjectSchema,
  },
  deleteUser: {
    method: 'DELETE',
    path: '/v1/security/users/{user}',
    summary:
      'Delete a user, with its roles, quotas, MQTT sessions, and the rules that allow it something',
    input: z.strictObject({ user: resourceNameSchema }),
    output: emptyObjectSchema,
  },
} as const satisfies Record<string, Route>;
