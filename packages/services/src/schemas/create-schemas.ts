/** The schema registry of a broker, and its checks of payloads. */
import type { NodeComponent } from '@relevo/node/component';
import { schemaViolationsRpcRoute } from '@relevo/node/peers/violation-calls';
import { ParsedSchemaCache } from './parsed-schemas.ts';
import { RecordSchemaValidator } from './schema-validator.ts';
import { SchemaRegistryWriter } from './schema-changes.ts';
import type { SchemaRegistryWriterDeps } from './schema-changes.ts';
import { SchemaService } from './schema-service.ts';
import { SchemaViolationCounter } from './schema-violation-counter.ts';
import type { SchemaViolationCounterDeps } from './schema-violation-counter.ts';

export interface SchemaServices {
  readonly schemas: SchemaService;
  readonly schemaChanges: SchemaRegistryWriter;
  readonly violations: SchemaViolationCounter;
}

export function createSchemaServices(
  given: Omit<SchemaRegistryWriterDeps, 'schemas' | 'parsed'> & SchemaViolationCounterDeps,
): SchemaServices & {
  readonly payloadChecks: RecordSchemaValidator;
  readonly component: NodeComponent;
} {
  const deps = { ...given, parsed: new ParsedSchemaCache() };
  const schemas = new SchemaService(deps);
  const violations = new SchemaViolationCounter(deps);
  return {
    schemas,
    violations,
    schemaChanges: new SchemaRegistryWriter({ ...deps, schemas }),
    payloadChecks: new RecordSchemaValidator({ ...deps, violations }),
    component: {
      name: 'schemas',
      routes: () => [schemaViolationsRpcRoute((id) => violations.local(id))],
    },
  };
}
