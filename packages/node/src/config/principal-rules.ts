/**
 * Kafka's `ssl.principal.mapping.rules` (KIP-371). The first rule whose pattern matches the whole subject counts.
 *
 *     rules   rule { "," rule }
 *     rule    "DEFAULT" | "RULE:" pattern "/" replacement "/" [ "L" | "U" ]
 */

/** Maps the subject of a certificate to a user name, or to undefined if no rule matches. */
export type PrincipalMapper = (subject: string) => string | undefined;

const RULE = /\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)\/((?:\\.|[^\\/])*)\/([LU]?))\s*(?:,|$)/gy;

/**
 * Parses `ssl.principal.mapping.rules` into a mapping function. Returns undefined if the text is
 * malformed.
 */
export function parsePrincipalMappingRules(text: string): PrincipalMapper | undefined {
  const matches = [...text.matchAll(RULE)];
  if (matches.map(([whole]) => whole).join('') !== text) return undefined;
  try {
    const rules = matches.map(([, pattern = '.*', replacement = '$&', casing]) => ({
      pattern: new RegExp(`^(?:${pattern})$`, 's'),
      replacement: replacement.replaceAll(/\\(.)/g, '$1'),
      casing,
    }));
    return (subject) => {
      const rule = rules.find(({ pattern }) => pattern.test(subject));
      const name = rule && subject.replace(rule.pattern, rule.replacement);
      if (rule?.casing === 'L') return name?.toLowerCase();
      return rule?.casing === 'U' ? name?.toUpperCase() : name;
    };
  } catch {
    return undefined;
  }
}
