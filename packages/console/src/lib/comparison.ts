import { isJson } from './values.ts';

const QUOTED = String.raw`"(?:[^"\\]|\\.)*"|'[^']*'`;
const COMPARISON = new RegExp(String.raw`^(${QUOTED}|[^=]*?)\s*(?:==?\s*(.*))?$`, 's');
const ALL_QUOTED = new RegExp(`^(?:${QUOTED})$`, 's');

/** Parses `name` or `name=value` as people write it: also with `==`, with spaces, and with quotes around either side. */
export function parseComparison(typed: string): { name: string; value: string | undefined } {
  const [, name = '', value] = COMPARISON.exec(typed.trim()) ?? [];
  return { name: unquoted(name), value: value && unquoted(value) };
}

function unquoted(text: string): string {
  if (!ALL_QUOTED.test(text)) return text;
  // Text such as "C:\data" is not JSON, so its backslash is meant as it is written.
  return isJson(text) ? String(JSON.parse(text)) : text.slice(1, -1);
}
