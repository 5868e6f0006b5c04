import { casesOf } from '../variations.ts';
import type { Case } from '../variations.ts';
import { BATCH_CASES } from './batches.ts';
import { CLUSTER } from './cluster.ts';
import { GROUPS } from './groups.ts';
import { RECORDS } from './records.ts';
import { SETTING_CASES } from './settings.ts';
import { SHARES } from './shares.ts';
import { TRANSACTIONS } from './transactions.ts';

export const CASES: readonly Case[] = [
  ...[...CLUSTER, ...RECORDS, ...GROUPS, ...TRANSACTIONS, ...SHARES].flatMap(casesOf),
  ...SETTING_CASES,
  ...BATCH_CASES,
];
