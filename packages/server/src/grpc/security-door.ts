/** Handlers for the gRPC service `Security`, which manages users, ACLs, roles and quotas. */
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import { SecurityService as methods, passwordHash } from '@relevo/rpc/gen/client/security';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import type { SecurityServices } from '@relevo/services/security/create-security';
import { SECURITY_CHANGES_MAX } from '@relevo/services/security/security-admin';
import type { SecurityStateKey } from '@relevo/services/security/security-admin';
import {
  buildAclMetadataRecord,
  roleMemberRecord,
  buildPasswordMetadataRecord,
  buildQuotaMetadataRecord,
} from '@relevo/services/security/security-records';
import { grpcCaller } from './grpc-caller.ts';

export const securityGrpcRoutes = ({ securityAdmin, passwords }: SecurityServices): RpcRoute[] => [
  createRpcRoute(methods.describeSecurity, async ({ users, acls, roles, quotas }, context) => {
    const caller = grpcCaller(context);
    const credentials = users
      ? [...(await securityAdmin.describe(caller, 'credentials')).values()]
      : [];
    return {
      passwords: credentials.map(({ user, mechanism, iterations }) =>
        passwordHash({ user, mechanism, iterations }),
      ),
      acls: acls ? [...(await securityAdmin.describe(caller, 'acls')).values()] : [],
      members: roles ? [...(await securityAdmin.describe(caller, 'roleMembers')).values()] : [],
      quotas: quotas ? [...(await securityAdmin.describe(caller, 'quotas')).values()] : [],
    };
  }),
  createRpcRoute(
    methods.alterSecurity,
    async ({ changeId, createOnly, setQuotas, ...others }, context) => {
      const count = Object.values(others).reduce((sum, { length }) => sum + length, 0);
      checkRequestEntryCount('changes', count + setQuotas.length, SECURITY_CHANGES_MAX);
      const parts: SecurityStateKey[] =
        setQuotas.length === 0 ? ['acls'] : count === 0 ? ['quotas'] : ['acls', 'quotas'];
      await securityAdmin.alter(
        grpcCaller(context),
        parts,
        (state) => [
          ...securityAdmin.deletionOf(others.deleteUsers, state),
          ...others.removeAcls.map((acl) => buildAclMetadataRecord(acl, true)),
          ...others.removeMembers.map((member) => roleMemberRecord(member, true)),
          ...others.setPasswords.map((password) =>
            buildPasswordMetadataRecord(passwords, password),
          ),
          ...others.addAcls.map((acl) => buildAclMetadataRecord(acl, false)),
          ...others.addMembers.map((member) => roleMemberRecord(member, false)),
          ...setQuotas.map((quota) => buildQuotaMetadataRecord(quota, quota.name, quota.rate)),
        ],
        changeId,
        { createOnly },
      );
      return {};
    },
  ),
  createRpcRoute(methods.listDeadLetterRights, async (_, context) => ({
    queues: await securityAdmin.deadLetterRights(grpcCaller(context)),
  })),
  createRpcRoute(methods.checkRights, async (request, context) => ({
    ...(await securityAdmin.check(grpcCaller(context), request)),
    mode: securityAdmin.mode,
  })),
];
