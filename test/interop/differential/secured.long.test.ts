/** All cases that need logins and an authorizer. */
import { expect, test } from 'vitest';
import { SECURED_CASES } from './cases/all.ts';
import { compareSecured } from './comparison.ts';
import { SECURED_DIFFERENCES } from './differences.ts';

test("with any ACLs, Relevo answers as Kafka's StandardAuthorizer does, or the difference is documented", async () => {
  const used = await compareSecured(SECURED_CASES);
  expect(SECURED_DIFFERENCES.filter((rule) => !used.has(rule))).toEqual([]);
}, 600_000);
