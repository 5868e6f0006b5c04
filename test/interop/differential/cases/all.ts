import { casesOf } from '../variations.ts';
import type { Case } from '../variations.ts';
import { BATCH_CASES } from './batches.ts';
import { CLUSTER } from './cluster.ts';
import { GROUPS } from './groups.ts';
import { RECORDS } from './records.ts';
import { rightsCases } from './rights.ts';
import { LOGINS, NEEDLESS_LOGINS, SECURITY } from './security.ts';
import { SETTING_CASES } from './settings.ts';
import { SHARES } from './shares.ts';
import { SURVEY } from './survey.ts';
import { TRANSACTIONS } from './transactions.ts';

const BASES = [...CLUSTER, ...RECORDS, ...GROUPS, ...TRANSACTIONS, ...SHARES];

export const CASES: readonly Case[] = [
  ...[...BASES, ...NEEDLESS_LOGINS].flatMap(casesOf),
  ...SETTING_CASES,
  ...BATCH_CASES,
];

/** For a broker with logins and an authorizer. */
export const SECURED_CASES: readonly Case[] = [
  ...[...LOGINS, ...SECURITY].flatMap(casesOf),
  ...rightsCases([...BASES, ...SECURITY]),
];

export const ALL_CASES: readonly Case[] = [
  ...CASES,
  ...SECURED_CASES,
  ...SURVEY.flatMap(({ cases }) => cases),
];
