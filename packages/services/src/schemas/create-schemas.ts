/** The schema registry of a broker, and its checks of payloads. */
import type { Component } from '@relevo/node/component';
import { violationsRoute } from '@relevo/node/peers/violation-calls';
import { ParsedSchemas } from './parsed-schemas.ts';
import { PayloadChecks } from './payload-checks.ts';
import { SchemaChanges } from './schema-changes.ts';
import type { SchemaChangesDeps } from './schema-changes.ts';
import { Schemas } from './schemas.ts';
import { Violations } from './violations.ts';
import type { ViolationsDeps } from './violations.ts';

export interface SchemaServices {
  readonly schemas: Schemas;
  readonly schemaChanges: SchemaChanges;
  readonly violations: Violations;
}

export function createSchemas(
  given: Omit<SchemaChangesDeps, 'schemas' | 'parsed'> & ViolationsDeps,
): SchemaServices & { readonly payloadChecks: PayloadChecks; readonly component: Component } {
  const deps = { ...given, parsed: new ParsedSchemas() };
  const schemas = new Schemas(deps);
  const violations = new Violations(deps);
  return {
    schemas,
    violations,
    schemaChanges: new SchemaChanges({ ...deps, schemas }),
    payloadChecks: new PayloadChecks({ ...deps, violations }),
    component: { name: 'schemas', routes: () => [violationsRoute((id) => violations.local(id))] },
  };
}
