/**
 * Encodes, decodes and redacts the definitions of mirrors. They contain credentials, which must not
 * appear in a response or an unencrypted restore point.
 */
import type { ClusterImage } from '@relevo/controller/image';
import type { MirrorEntry } from '@relevo/controller/parts/mirrors';
import { MirrorDefinitionCodec } from '@relevo/rpc/gen/client/mirrors';
import type { MirrorDefinition, MirrorTls } from '@relevo/rpc/gen/client/mirrors';

export const decodeMirrorDefinition = ({ definition }: MirrorEntry): MirrorDefinition =>
  MirrorDefinitionCodec.decode(definition);

export const encodeMirrorDefinition = (definition: MirrorDefinition): Uint8Array =>
  Uint8Array.from(MirrorDefinitionCodec.encode(definition));

export const redactedMirrorDefinition = ({
  source,
  registry,
  options,
}: MirrorDefinition): MirrorDefinition => ({
  source: source && {
    ...withoutKey(source, source.password + source.awsSessionToken),
    password: '',
    awsSessionToken: '',
    tokenCa: certificatesIn(source.tokenCa),
  },
  registry: registry && { ...withoutKey(registry, registry.authorization), authorization: '' },
  options,
});

export const redactedMirrors = ({ mirrors }: ClusterImage): ClusterImage['mirrors'] =>
  new Map(
    [...mirrors].map(([name, one]) => [
      name,
      {
        ...one,
        definition: encodeMirrorDefinition(redactedMirrorDefinition(decodeMirrorDefinition(one))),
      },
    ]),
  );

interface Endpoint {
  readonly tls: MirrorTls | undefined;
  readonly isRedacted: boolean;
}

function withoutKey<Given extends Endpoint>(endpoint: Given, secret: string): Given {
  const { tls } = endpoint;
  return {
    ...endpoint,
    tls: tls && {
      ...tls,
      ca: certificatesIn(tls.ca),
      certificate: certificatesIn(tls.certificate),
      key: '',
    },
    isRedacted: endpoint.isRedacted || secret !== '' || (tls?.key ?? '') !== '',
  };
}

/** Keeps only the certificates of a PEM text, which often contains the private key too. */
const certificatesIn = (pem: string): string =>
  pem.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----\s*/g)?.join('') ?? '';
