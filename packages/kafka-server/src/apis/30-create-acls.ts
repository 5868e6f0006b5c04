/** CreateAcls: adds ACLs. Adding one that already exists is not an error. */
import { aclFromKafkaBinding } from '@relevo/kafka-protocol/acl-bindings';
import { CreateAclsApi } from '@relevo/kafka-protocol/gen/apis';
import { createAclsResponse } from '@relevo/kafka-protocol/gen/create-acls-response';
import { aclRecord } from '@relevo/services/security/security-records';
import { checkAclsEnabled } from '../acl-mode.ts';
import type { ApiDeps } from '../api-deps.ts';
import type { KafkaApi } from '../api.ts';
import { securityChanges } from '../security-changes.ts';

export const createAcls = (deps: ApiDeps): KafkaApi =>
  securityChanges(deps, {
    ...CreateAclsApi,
    part: 'acls',
    entriesOf: ({ creations }) => creations,
    recordsOf: (creation) => {
      checkAclsEnabled(deps.securityAdmin);
      return [aclRecord(aclFromKafkaBinding(creation), false)];
    },
    responseOf: (results) => createAclsResponse({ results }),
  });
