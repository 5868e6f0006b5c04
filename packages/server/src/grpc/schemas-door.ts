/** Handlers for the gRPC service `Schemas`, the schema registry. */
import { createRpcRoute } from '@relevo/base/ports';
import type { NodeComponent } from '@relevo/node/component';
import { SchemasService as methods } from '@relevo/rpc/gen/client/schemas';
import type { SchemaServices } from '@relevo/services/schemas/create-schemas';
import { grpcCaller as caller } from './grpc-caller.ts';

export const schemaRegistryGrpcComponent = ({
  schemas,
  schemaChanges: changes,
  violations,
}: SchemaServices): NodeComponent => ({
  name: 'schemas over gRPC',
  routes: () => [
    createRpcRoute(methods.listSubjects, (query, call) =>
      schemas.listSubjects(caller(call), query),
    ),
    createRpcRoute(methods.getSchema, (query, call) => schemas.getSchema(caller(call), query)),
    createRpcRoute(methods.lookUpSchema, async (schema, call) =>
      schemas.lookUpSchema(caller(call), await schemas.qualifyByTopicContext(schema)),
    ),
    createRpcRoute(methods.checkSchema, async (schema, call) =>
      schemas.checkSchema(caller(call), await schemas.qualifyByTopicContext(schema)),
    ),
    createRpcRoute(methods.getSubjectSettings, (query, call) =>
      schemas.getSubjectSettings(caller(call), query),
    ),
    createRpcRoute(methods.registerSchema, async (schema, call) =>
      changes.registerSchema(caller(call), await schemas.qualifyByTopicContext(schema)),
    ),
    createRpcRoute(methods.deleteVersions, (query, call) =>
      changes.deleteVersions(caller(call), query),
    ),
    createRpcRoute(methods.alterSubjectSettings, (change, call) =>
      changes.alterSubjectSettings(caller(call), change),
    ),
    createRpcRoute(methods.listViolations, (query, call) => violations.list(caller(call), query)),
  ],
});
