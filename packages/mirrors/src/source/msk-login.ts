/**
 * The SASL mechanism AWS_MSK_IAM, which logs in with one signed JSON message. Whoever receives that
 * message can reuse it for 15 minutes. So a broker signs with its own AWS credentials only for
 * hosts that its configuration lists, and whose certificate comes from a system CA.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { parseHostPort } from '@relevo/base/host-port';
import { unadjustedMachineClock } from '@relevo/base/ports';
import type { MirrorSource } from '@relevo/rpc/gen/client/mirrors';
import type { SourceConnection, MirrorSourceIoPorts } from './connection.ts';

export const MSK_IAM_SASL_MECHANISM = 'AWS_MSK_IAM';
const REGION_IN_HOST = /\.([a-z]+(?:-[a-z]+)+-\d+)\.(?:amazonaws\.com(?:\.cn)?|api\.aws)$/;

const hostOf = ({ address }: SourceConnection): string =>
  parseHostPort(address)?.host.toLowerCase() ?? '';

/**
 * Throws if the login would use this broker's own AWS credentials for an untrusted host: one that
 * is not in `mirror.aws.identity.hosts`, or whose certificate is not checked against system CAs.
 */
export function checkHostTrustedWithAwsIdentity(
  connection: SourceConnection,
  { mechanism, username, tls }: MirrorSource,
  { awsIdentityHosts = [] }: MirrorSourceIoPorts,
): void {
  if (mechanism !== MSK_IAM_SASL_MECHANISM || username !== '') return;
  const host = hostOf(connection);
  const refusal = "gets no login with the brokers' own AWS identity";
  if (
    !awsIdentityHosts.some((one) =>
      one.startsWith('*.') ? host.endsWith(one.slice(1)) : host === one,
    )
  )
    throw connection.error(
      `${refusal}: list its host in their setting mirror.aws.identity.hosts, or give an access key as sasl.username and sasl.password`,
    );
  if (tls?.ca !== '' || tls.skipsHostCheck)
    throw connection.error(
      `${refusal}: use SASL_SSL with the check of host names, and without a trust store`,
    );
}

export async function mskIamLoginMessage(
  connection: SourceConnection,
  { username, password, awsSessionToken: sessionToken, awsRegion }: MirrorSource,
  { sourceLogins, clock }: MirrorSourceIoPorts,
): Promise<string> {
  const host = hostOf(connection);
  const region = awsRegion || REGION_IN_HOST.exec(host)?.[1];
  if (region === undefined) throw connection.error('has no region in its name: set aws.region');
  if (sourceLogins === undefined)
    throw connection.error('needs a login that this broker cannot sign');
  const keys =
    username === ''
      ? undefined
      : { accessKeyId: username, secretAccessKey: password, sessionToken };
  const signed = await sourceLogins
    .signForMsk({ host, region, keys, wallMs: unadjustedMachineClock(clock).wallMs() })
    .catch((error: unknown) => {
      throw connection.error(`needs an AWS identity, but ${errorMessageOf(error)}`);
    });
  const fields = Object.entries(signed).map(([name, value]) => [name.toLowerCase(), value]);
  return JSON.stringify({
    version: '2020_10_22',
    host,
    'user-agent': 'relevo',
    ...Object.fromEntries(fields),
  });
}
