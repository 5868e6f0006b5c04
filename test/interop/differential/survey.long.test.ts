/** The whole survey, with its large cluster. */
import { expect, test } from 'vitest';
import { SURVEY } from './cases/survey.ts';
import { compareSurvey } from './comparison.ts';
import { SURVEY_DIFFERENCES } from './differences.ts';

test('a tool that asks about everything in a large cluster gets the answers of Kafka', async () => {
  const used = await compareSurvey(SURVEY);
  expect(SURVEY_DIFFERENCES.filter((rule) => !used.has(rule))).toEqual([]);
}, 600_000);
