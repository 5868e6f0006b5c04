/** The grammar of MQTT's topic names and filters (MQTT 5, sections 4.7 and 4.8). */

export const MQTT_LEVELS_MAX = 256;

export const isMqttName = (text: string): boolean => !/[+#]/.test(text) && fits(text);

export const isMqttFilter = (text: string): boolean =>
  !/[^/][+#]|\+[^/]|#./s.test(text) && fits(text);

/** Parses a filter, or a shared subscription `$share/GROUP/filter`. Returns undefined if it is invalid. */
export function parseMqttSubscription(
  text: string,
): { readonly group: string | undefined; readonly filter: string } | undefined {
  const [, group, filter = text] = /^\$share\/([^/+#]+)\/(.*)$/s.exec(text) ?? [];
  const lacksGroup = group === undefined && text.startsWith('$share/');
  return !lacksGroup && isMqttFilter(filter) ? { group, filter } : undefined;
}

/** Whether an MQTT topic filter covers another filter or a topic name. For example, `a/#` covers `a/+` and `a/b`. */
export function mqttFilterCovers(filter: string, other: string): boolean {
  if (hides(filter, other)) return false;
  const levels = filter.split('/');
  const others = other.split('/');
  for (const [at, level] of levels.entries()) {
    if (level === '#') return true;
    const its = others[at];
    if (its === undefined || its === '#' || (level !== '+' && level !== its)) return false;
  }
  return levels.length === others.length;
}

/** Whether any MQTT topic name matches both filters. For example, `a/+` and `+/b` both match `a/b`. */
export function mqttFiltersOverlap(one: string, other: string): boolean {
  if (hides(one, other) || hides(other, one)) return false;
  const ones = one.split('/');
  const others = other.split('/');
  for (let at = 0; at < Math.max(ones.length, others.length); at++) {
    const pair = [ones[at], others[at]];
    if (pair.includes('#')) return true;
    if (pair.includes(undefined) || (pair[0] !== pair[1] && !pair.includes('+'))) return false;
  }
  return true;
}

/** A wildcard in the first level does not match a name that starts with `$`. */
const hides = (filter: string, other: string): boolean =>
  other.startsWith('$') && /^[+#]/.test(filter);

const fits = (text: string): boolean =>
  text !== '' &&
  !text.includes('\0') &&
  (text.length < MQTT_LEVELS_MAX || text.split('/').length <= MQTT_LEVELS_MAX);
