/** Validates settings, which may come as text from the environment. Messages omit values, which may be secrets. */
import { closestSpelling } from '@relevo/base/closest-spelling';
import { exampleQuantitiesOf, parseNumber, parseQuantity } from '@relevo/base/quantities';
import { isTopicName } from '@relevo/base/topic-name';
import { z } from 'zod';
import { FatalError } from '../errors.ts';

/** Throws a FatalError that names all mistakes. */
export function parseConnectorSettings<Settings>(
  schema: z.ZodType<Settings>,
  given: unknown,
): Settings {
  const { data, error } = schema.safeParse(given, { error: explain });
  if (error === undefined) return data;
  const lines = error.issues.map(({ path, message }) =>
    path.length === 0 ? message : `${path.join('.')}: ${message}`,
  );
  throw new FatalError(lines.join('; '));
}

function explain(issue: z.core.$ZodRawIssue): string | undefined {
  if (issue.input === undefined) return 'this setting is required';
  if (issue.input === null) return 'it has no value; give it one, or remove the line';
  if (issue.code !== 'unrecognized_keys' || !(issue.inst instanceof z.ZodObject)) return undefined;
  const known = Object.keys(issue.inst.shape);
  const unknown = (key: string): string => {
    if (/[:=]/.test(key)) return `write a colon and a space after "${key.split(/[:=]/)[0]}"`;
    const near = closestSpelling(key, known);
    return `there is no setting "${key}" (${near ? `did you mean "${near}"?` : `use ${known.join(', ')}`})`;
  };
  return issue.keys.map(unknown).join('; ');
}

const quantity = (unit: 'ms' | 'bytes'): z.ZodType<number> =>
  z.preprocess(
    (given) => (typeof given === 'string' ? (parseQuantity(given, unit) ?? given) : given),
    z.int(`use ${exampleQuantitiesOf(unit)}`).positive(),
  );

/** A setting such as `30s`, parsed to milliseconds. */
export const durationSetting: z.ZodType<number> = quantity('ms');
/** A setting such as `64MiB`, parsed to bytes. */
export const sizeSetting: z.ZodType<number> = quantity('bytes');
export function wholeNumberSetting(min: number): z.ZodType<number> {
  const advice = `use a whole number from ${min}`;
  return z.preprocess(
    (given) => (typeof given === 'string' ? (parseNumber(given) ?? given) : given),
    z.int(advice).min(min, advice),
  );
}
export const countSetting: z.ZodType<number> = wholeNumberSetting(1);
/** A duration for a timer, which would fire at once if it were longer. */
export const timeoutSetting: z.ZodType<number> = durationSetting.refine(
  (ms) => ms < 2 ** 31,
  'use at most 24d',
);
export const booleanSetting: z.ZodType<boolean> = z.union(
  [z.boolean(), z.stringbool()],
  'use true or false',
);
export const topicNameSetting: z.ZodType<string> = z
  .string()
  .refine(isTopicName, 'use up to 249 letters, digits, ".", "_" and "-"');

export const oneOrMoreSetting = <Item>(item: z.ZodType<Item>): z.ZodType<Item[]> =>
  z.preprocess((given) => (given === undefined ? given : [given].flat()), z.array(item).min(1));
