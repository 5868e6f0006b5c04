/** Escapes control characters in untrusted text, so that it is safe to print to a terminal. */

/** Matches control characters such as ESC, line breaks, and Unicode's bidirectional text controls. */
const CONTROL = /[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu;
const SHORT: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

/** Replaces control characters, except those in `kept`, with JSON escapes such as `\u001b`. */
export const escapeControlCharacters = (text: string, kept = ''): string =>
  text.replaceAll(CONTROL, (control) =>
    kept.includes(control)
      ? control
      : (SHORT[control] ?? `\\u${control.charCodeAt(0).toString(16).padStart(4, '0')}`),
  );

/** Returns a deep copy of arrays and plain objects, with the control characters in all strings escaped. */
export function escapeControlCharactersDeep<Value>(value: Value): Value;
export function escapeControlCharactersDeep(value: unknown): unknown {
  if (typeof value === 'string') return escapeControlCharacters(value);
  if (Array.isArray(value)) return value.map(escapeControlCharactersDeep);
  if (typeof value !== 'object' || value === null) return value;
  if (Object.getPrototypeOf(value) !== Object.prototype) return value;
  return Object.fromEntries(Object.entries(value).map(escapeControlCharactersDeep));
}
