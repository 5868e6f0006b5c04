/** The metadata and the rules of a schema, which Confluent calls its data contract. They are JSON texts, and empty if absent. */
import { errorMessageOf } from '@relevo/base/errors';
import { invalidSchemaError } from '@relevo/controller/schemas/registry-error';

/**
 * The metadata property that lets the same schema text be registered as several versions of a
 * subject, each with its own id.
 */
const VERSION = 'confluent:version';

/** Normalizes a JSON object by sorting its keys and dropping nulls, so that different clients' JSON compares equal. */
export function jsonWithSortedKeysAndNoNulls(field: string, json: string): string {
  if (json === '') return '';
  const sorted = (_: string, value: unknown): unknown =>
    typeof value !== 'object' || value === null || Array.isArray(value)
      ? (value ?? undefined)
      : Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
  if (!json.trimStart().startsWith('{')) throw invalidSchemaError(`its ${field} is no JSON object`);
  try {
    return JSON.stringify(JSON.parse(json), sorted);
  } catch (error) {
    throw invalidSchemaError(`its ${field} is no JSON object: ${errorMessageOf(error)}`);
  }
}

/**
 * Whether two JSON texts of schema metadata or rules are equivalent. Client quirks are ignored: the
 * empty lists that Terraform sends, and the `disabled: false` that the Java client adds to rules.
 */
export function isEquivalentSchemaMetadataJson(offered: string, stored: string): boolean {
  if (offered === stored) return true;
  const hasVersion = offered.includes(VERSION);
  const essential = (key: string, value: unknown): unknown => {
    const isEmpty = typeof value === 'object' && Object.keys(value ?? {}).length === 0;
    return isEmpty || (key === 'disabled' && value === false) || (key === VERSION && !hasVersion)
      ? undefined
      : value;
  };
  const essence = (json: string): string => JSON.stringify(JSON.parse(json || '{}', essential));
  return essence(offered) === essence(stored);
}

/** Updates `confluent:version` in a schema's metadata. With `isRequired`, also adds the property if it is absent. */
export function withConfluentVersion(
  metadata: string,
  version: number,
  isRequired: boolean,
): string {
  const all = JSON.parse(metadata || '{}') as { readonly properties?: object };
  const properties = { ...all.properties };
  if (!isRequired && !(VERSION in properties)) return metadata;
  return jsonWithSortedKeysAndNoNulls(
    'metadata',
    JSON.stringify({ ...all, properties: { ...properties, [VERSION]: String(version) } }),
  );
}
