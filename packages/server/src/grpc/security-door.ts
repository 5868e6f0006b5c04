/** Handlers for the gRPC service `Security`, which manages users, ACLs, roles and quotas. */
import { route } from '@relevo/base/ports';
import type { Route } from '@relevo/base/ports';
import { SecurityService as methods, passwordHash } from '@relevo/rpc/gen/client/security';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import type { SecurityServices } from '@relevo/services/security/create-security';
import { SECURITY_CHANGES_MAX } from '@relevo/services/security/security-admin';
import type { SecuritySection } from '@relevo/services/security/security-admin';
import {
  aclRecord,
  checkAclCanMatch,
  roleMemberRecord,
  passwordRecord,
  quotaRecord,
} from '@relevo/services/security/security-records';
import { grpcCaller } from './grpc-caller.ts';

export const securityRoutes = ({ securityAdmin, passwords }: SecurityServices): Route[] => [
  route(methods.describeSecurity, async ({ users, acls, roles, quotas }, context) => {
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
  route(methods.alterSecurity, async ({ changeId, setQuotas, ...others }, context) => {
    const count = Object.values(others).reduce((sum, { length }) => sum + length, 0);
    checkRequestEntryCount('changes', count + setQuotas.length, SECURITY_CHANGES_MAX);
    const parts: SecuritySection[] =
      setQuotas.length === 0 ? ['acls'] : count === 0 ? ['quotas'] : ['acls', 'quotas'];
    await securityAdmin.alter(
      grpcCaller(context),
      parts,
      (state) => {
        others.addAcls.forEach(checkAclCanMatch);
        return [
          ...securityAdmin.deletionOf(others.deleteUsers, state),
          ...others.removeAcls.map((acl) => aclRecord(acl, true)),
          ...others.removeMembers.map((member) => roleMemberRecord(member, true)),
          ...others.setPasswords.map((password) => passwordRecord(passwords, password)),
          ...others.addAcls.map((acl) => aclRecord(acl, false)),
          ...others.addMembers.map((member) => roleMemberRecord(member, false)),
          ...setQuotas.map((quota) => quotaRecord(quota, quota.name, quota.rate)),
        ];
      },
      changeId,
    );
    return {};
  }),
  route(methods.listDeadLetterRights, async (_, context) => ({
    queues: await securityAdmin.deadLetterRights(grpcCaller(context)),
  })),
  route(methods.checkRights, async (request, context) => ({
    ...(await securityAdmin.check(grpcCaller(context), request)),
    mode: securityAdmin.mode,
  })),
];
