/** Finds out why clients or other nodes would refuse a node that uses certain TLS files. */
import type { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { isIP } from 'node:net';
import { duplexPair } from 'node:stream';
import { TLSSocket, connect } from 'node:tls';
import { errorMessageOf } from '@relevo/base/errors';
import {
  certificateValidUntilMs,
  isCertificateChainSignedBy,
  certificateValidFromMs,
  certificateSubject,
} from './tls-files.ts';
import type { TlsMaterial, TlsSettings } from './tls-files.ts';

const SERVER_AUTH = '1.3.6.1.5.5.7.3.1';
const CLIENT_AUTH = '1.3.6.1.5.5.7.3.2';

/** Returns why peers would refuse the new TLS files, most useful first. `working` has the files now in use. */
export async function tlsFileProblems(
  material: TlsMaterial,
  working: TlsMaterial,
  { files, hosts, nodeSubjects }: TlsSettings,
): Promise<ReadonlyMap<string, string>> {
  const { leaf, chain, authorities } = material;
  const problems = new Map<string, string>();
  const add = (check: string, problem: string): void =>
    void problems.set(check, `the certificate in ${files.certificate} ${problem}`);
  // Test the certificate in a handshake. That reports only one error, so on failure check each
  // likely cause separately. Otherwise a known problem could hide a newly introduced one.
  const error = await handshakeError(material);
  if (error !== undefined) {
    for (const link of chain) {
      const name = `(${certificateSubject(link)})`;
      if (certificateValidUntilMs(link) <= Date.now())
        add('end', `${name} expired on ${link.validTo}`);
      if (certificateValidFromMs(link) > Date.now())
        add('start', `${name} is not valid before ${link.validFrom}`);
    }
    const omitted = omittedIssuer(chain, working.chain);
    if (omitted !== undefined)
      add('chain', `lacks its intermediate CA: append ${certificateSubject(omitted)}`);
    if (authorities.length > 0 && !isCertificateChainSignedBy(chain, authorities))
      add(
        'issuer',
        `is not signed by a CA in ${files.ca}: add its CA there, or append its intermediate CAs to it`,
      );
  }
  if (!allows(leaf, SERVER_AUTH)) add('server', 'lacks the extended key usage serverAuth');
  if (error !== undefined) add('handshake', `fails in a handshake: ${error}`);
  const missing = hosts.filter((host) => !isFor(leaf, host));
  for (const host of missing) add(`host ${host}`, `does not name the host ${host}`);
  // Refuse a certificate that covers neither an advertised host nor a host of the current
  // certificate. The latter is enough, because clients may connect by a load balancer's name.
  if (missing.length === hosts.length && !keepsAHost(leaf, working.leaf))
    add('hosts', `names none of the hosts ${hostsOf(working.leaf).join(', ')}`);
  if (nodeSubjects.length === 0) return problems;
  if (!allows(leaf, CLIENT_AUTH))
    add('client', 'lacks the extended key usage clientAuth, which cluster.node.subjects needs');
  if (!nodeSubjects.includes(certificateSubject(leaf)))
    add(
      'subject',
      `has the subject ${certificateSubject(leaf)}, which is not in cluster.node.subjects`,
    );
  return problems;
}

/** Tests the certificate with an in-memory TLS handshake of this node with itself. Returns the error, if any. */
async function handshakeError({ context }: TlsMaterial): Promise<string | undefined> {
  const [near, far] = duplexPair();
  const client = connect({
    socket: near,
    secureContext: context,
    rejectUnauthorized: true,
    checkServerIdentity: () => undefined,
  });
  const server = new TLSSocket(far, { isServer: true, secureContext: context });
  server.on('error', (error: Error) => client.destroy(error));
  try {
    await once(client, 'secureConnect');
    return undefined;
  } catch (error) {
    return errorMessageOf(error);
  } finally {
    client.destroy();
    server.destroy();
  }
}

/** Finds an intermediate CA that `chain` needs but lacks, by looking in `known`. Root CAs are ignored. */
const omittedIssuer = (
  chain: readonly X509Certificate[],
  known: readonly X509Certificate[],
): X509Certificate | undefined =>
  known.find(
    ({ subject, issuer }) =>
      subject !== issuer &&
      chain.some((link) => link.issuer === subject) &&
      !chain.some((link) => link.subject === subject),
  );

/** Whether a certificate allows an extended key usage (Node.js calls them `keyUsage`). Listing none allows all. */
const allows = ({ keyUsage }: Partial<X509Certificate>, usage: string): boolean =>
  keyUsage?.includes(usage) ?? true;

const isFor = (leaf: X509Certificate, host: string): boolean =>
  isIP(host) === 0 ? leaf.checkHost(host) !== undefined : leaf.checkIP(host) !== undefined;

const hostsOf = ({ subjectAltName = '' }: X509Certificate): string[] =>
  subjectAltName.match(/(?<=DNS:|IP Address:)[^,]+/g) ?? [];

/** Whether a new certificate shares a host name with the old one, allowing for wildcards in either. */
const keepsAHost = (leaf: X509Certificate, before: X509Certificate): boolean =>
  hostsOf(before).length === 0 ||
  hostsOf(before).some((host) => isFor(leaf, host)) ||
  hostsOf(leaf).some((host) => isFor(before, host));
