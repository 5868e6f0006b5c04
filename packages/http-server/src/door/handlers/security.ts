import { defined } from '@relevo/base/assert';
import { ANONYMOUS_USER_NAME } from '@relevo/base/rights';
import { shellOption } from '@relevo/base/shell-words';
import { VERSION } from '@relevo/base/version';
import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { SECURITY_ROUTES } from '@relevo/http-api/routes/security';
import { saslMechanismsOf, listenerSecurityOf } from '@relevo/node/config/listener-security';
import { userNameOfPrincipal } from '@relevo/services/core/caller';
import type { UnauthenticatedClient } from '@relevo/services/security/authenticator';
import {
  buildAclMetadataRecord,
  roleMemberRecord,
} from '@relevo/services/security/security-records';
import type { RouteHandlers, HttpApiServerDeps } from '../call.ts';
import { brokerUrls } from '../sites.ts';

export function securityHttpRouteHandlers(
  deps: HttpApiServerDeps,
): RouteHandlers<typeof SECURITY_ROUTES> {
  const { config, logins, securityAdmin, topics } = deps;
  return {
    describeSession: async (_, { caller, applicant, login }) => ({
      logins: loginsFor(deps, applicant),
      session: login && {
        user: userNameOfPrincipal(caller.principal),
        aclMode: securityAdmin.mode,
        clusterId: config['cluster.id'],
        version: VERSION,
        broker: config['node.id'],
        brokers: brokerUrls(deps),
        stale: stalenessOf(deps),
        commandOptions: commandOptionsFor(deps, userNameOfPrincipal(caller.principal)),
      },
    }),
    createSession: async (_, { login }) =>
      logins.newTicket(defined(login, 'the login of a route that is not open')),
    deleteSession: (_, { caller, login }) =>
      securityAdmin.logOut(caller, defined(login, 'the login of a route that is not open')),
    checkRights: async ({ rights }, { caller }) => ({
      allowed: rights.map(({ action, type, name }) =>
        topics.hasRight(caller, action, type, type === 'cluster' ? '' : name),
      ),
    }),
    describeSecurity: async (_, { caller }) => ({
      users: [
        ...new Set(
          [...(await securityAdmin.describe(caller, 'credentials')).values()].map(
            ({ user }) => user,
          ),
        ),
      ].sort(),
      rules: [...(await securityAdmin.describe(caller, 'acls')).values()],
      members: [...(await securityAdmin.describe(caller, 'roleMembers')).values()],
    }),
    alterRights: ({ addRules, removeRules, addMembers, removeMembers }, { caller }) =>
      securityAdmin.alter(caller, ['acls'], () => [
        ...removeRules.map((rule) => buildAclMetadataRecord(rule, true)),
        ...removeMembers.map((member) => roleMemberRecord(member, true)),
        ...addRules.map((rule) => buildAclMetadataRecord(rule, false)),
        ...addMembers.map((member) => roleMemberRecord(member, false)),
      ]),
    createUser: ({ user, password }, { caller }) =>
      securityAdmin.setPassword(caller, user, password, { createOnly: true }),
    setPassword: ({ user, password }, { caller }) =>
      securityAdmin.setPassword(caller, user, password),
    deleteUser: ({ user }, { caller }) =>
      securityAdmin.alter(caller, ['credentials'], (state) =>
        securityAdmin.deletionOf([user], state),
      ),
  };
}

function stalenessOf(deps: HttpApiServerDeps): { ageMs?: number } | undefined {
  const staleForMs = deps.staleForMs();
  if (staleForMs === undefined) return undefined;
  return Number.isFinite(staleForMs) ? { ageMs: Math.round(staleForMs) } : {};
}

/** The connection options of the command line for this broker. They hold no secret. */
function commandOptionsFor({ config }: HttpApiServerDeps, user: string): string {
  const listeners = config['advertised.grpc'];
  const forClients = listeners.find((one) => one.listener !== config['inter.broker.listener.name']);
  const { listener, address } = defined(forClients ?? listeners[0], 'a gRPC listener');
  const { hasTls, login } = listenerSecurityOf(config, listener);
  // Where tokens are accepted, the user may have no password.
  const hasPassword =
    login === 'sasl' &&
    user !== ANONYMOUS_USER_NAME &&
    !saslMechanismsOf(config).includes('OAUTHBEARER');
  return [
    shellOption('bootstrap', address),
    ...(hasTls ? ['--tls'] : []),
    ...(hasPassword ? [shellOption('user', user)] : []),
  ].join(' ');
}

function loginsFor(
  { logins }: HttpApiServerDeps,
  applicant: UnauthenticatedClient,
): HttpRouteOutput<'describeSession'>['logins'] {
  if (applicant.security.login === 'certificate') return ['certificate'];
  const mechanisms = logins.acceptsSecrets(applicant) ? logins.mechanisms(applicant) : [];
  return [...new Set(mechanisms.map((name) => (name === 'OAUTHBEARER' ? 'token' : 'password')))];
}
