/** CreateAcls: adds ACLs. Adding one that already exists is not an error. */
import { aclFromKafkaBinding } from '@relevo/kafka-protocol/acl-bindings';
import { CreateAclsApi } from '@relevo/kafka-protocol/gen/apis';
import { createAclsResponse } from '@relevo/kafka-protocol/gen/create-acls-response';
import { buildAclMetadataRecord } from '@relevo/services/security/security-records';
import { checkAclsEnabled } from '../acl-mode.ts';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import type { KafkaApi } from '../api.ts';
import { defineSecurityChangeApi } from '../security-changes.ts';

export const kafkaCreateAclsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineSecurityChangeApi(deps, {
    ...CreateAclsApi,
    part: 'acls',
    entriesOf: ({ creations }) => creations,
    recordsOf: (creation) => {
      checkAclsEnabled(deps.securityAdmin);
      return [buildAclMetadataRecord(aclFromKafkaBinding(creation), false)];
    },
    responseOf: (results) => createAclsResponse({ results }),
  });
