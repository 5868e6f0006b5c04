/**
 * Chooses the JSON that is stored for a key in a topic without canonical keys. Partitions depend on
 * every detail of it, so it must not change. It only runs the user's schema as a whole, so it also
 * works for libraries whose internals are unknown.
 */
import type { Json } from '../exact-json.ts';
import type { Node } from './node.ts';
import { INVALID } from './parts/part.ts';
import type { Part } from './parts/part.ts';
import { checkValue, isRecord } from './payload.ts';
import { project } from './project.ts';
import { same } from './same.ts';

/** Returns JSON that fits `root` and parses to `output`, or `INVALID` if a computed default would be lost. */
export function asSent(whole: Part, root: Node, value: unknown, output: unknown): unknown {
  if (same(value, output)) return value;
  const pruned = (form: unknown): Json => project(root, form as Json, { defaults: false });
  const forms = [
    () => output,
    () => pruned(filled(value, output, true)),
    () => pruned(filled(value, output)),
    () => pruned(value),
  ];
  for (const form of forms) {
    const stored = form();
    if (!checkValue(root, stored) && same(whole.run(stored), output)) return stored;
  }
  return checkValue(root, value) || same(value, pruned(filled(value, output))) ? value : INVALID;
}

/** Adds to the input what only the output has. With `cleaned`, strings are taken from the output too. */
export function filled(input: unknown, output: unknown, cleaned = false): unknown {
  if (cleaned && typeof input === 'string' && typeof output === 'string') return output;
  if (input === undefined || input === output) return output;
  if (Array.isArray(input) && Array.isArray(output))
    return input.map((item, index) => filled(item, output[index], cleaned));
  if (!isRecord(input) || !isRecord(output)) return input;
  return Object.fromEntries(
    Object.keys({ ...input, ...output }).map((name) => [
      name,
      filled(input[name], output[name], cleaned),
    ]),
  );
}
